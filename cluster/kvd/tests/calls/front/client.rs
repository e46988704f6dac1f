//! The client of `kv`, with servers that hang, have no leader, or do not know an outcome.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kvd::client::{Client, Error, base64, bytes};
use kvd::front::Limits;
use serde_json::json;

use super::Server;

/// A successful response with an empty JSON object.
const EMPTY_OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}";

/// An HTTP server with fixed responses.
struct Mock {
    address: SocketAddr,
    posts: Arc<AtomicUsize>,
}

impl Mock {
    /// A server that reports that it is healthy, and gives this answer to each POST.
    fn healthy(answer: &'static str) -> Mock {
        Mock::start(EMPTY_OK, Some(answer))
    }

    /// A server that accepts connections, and never answers.
    fn hanging() -> Mock {
        Mock::start(EMPTY_OK, None)
    }

    /// Answers `/health` with `health`, and each POST with `answer`. Without an answer, it hangs.
    fn start(health: &'static str, answer: Option<&'static str>) -> Mock {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let posts = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&posts);
        labrt::spawn(move || {
            let mut open_streams = Vec::new();
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                let mut request = [0; 4096];
                while let Some(answer) = answer
                    && let Ok(read @ 1..) = stream.read(&mut request)
                {
                    let response = if request[..read].starts_with(b"POST") {
                        counted.fetch_add(1, Ordering::AcqRel);
                        answer
                    } else {
                        health
                    };
                    stream.write_all(response.as_bytes()).unwrap();
                }
                open_streams.push(stream);
            }
        });
        Mock { address, posts }
    }

    fn post_count(&self) -> usize {
        self.posts.load(Ordering::Acquire)
    }
}

fn client(servers: &[SocketAddr]) -> Client {
    Client::new(servers.iter().map(SocketAddr::to_string).collect(), Duration::from_secs(5))
}

/// The first server hangs, the second one has no leader. The third one gets the write, once.
#[test]
fn a_client_finds_the_server_that_serves() {
    let server = Server::start(Limits::default());
    let hanging = Mock::hanging();
    let leaderless = Mock::healthy(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 30\r\n\r\n\
         {\"error\": \"kvd: nobody leads\"}",
    );

    let mut client = client(&[hanging.address, leaderless.address, server.address]);
    client.call("/v3/kv/put", &json!({ "key": base64("k"), "value": base64("v") })).unwrap();

    assert_eq!(client.server(), server.address.to_string());
    assert_eq!(leaderless.post_count(), 1);
}

#[test]
fn a_client_uses_a_server_with_a_full_disk_and_reports_other_reasons() {
    // The client checks a server's health only if it has another one to turn to.
    let read_with_health = |health| {
        let first = Mock::start(health, Some(EMPTY_OK));
        let second = Mock::start(health, Some(EMPTY_OK));
        client(&[first.address, second.address]).call("/v3/kv/range", &json!({}))
    };

    read_with_health(
        "HTTP/1.1 503 x\r\nContent-Length: 30\r\n\r\n{\"reason\": \"the disk is full\"}",
    )
    .unwrap();

    let lost = "HTTP/1.1 503 x\r\nContent-Length: 31\r\n\r\n{\"reason\": \"no leader answers\"}";
    let text = read_with_health(lost).unwrap_err().to_string();
    assert!(text.ends_with("is not ready: no leader answers"), "{text}");
}

#[test]
fn a_client_sends_no_write_to_a_second_cluster() {
    let no_leader = "HTTP/1.1 503 x\r\nContent-Length: 22\r\n\r\n{\"cluster\": {\"id\": 7}}";
    let first = Mock::start(no_leader, Some("")).address;
    let other = Server::start(Limits::default());

    let put = client(&[first, other.address]).call("/v3/kv/put", &json!({ "key": base64("k") }));
    let is_refused =
        matches!(&put, Err(Error::Unavailable(why)) if why.contains("another cluster"));
    assert!(is_refused, "{put:?}");
}

/// etcd returns status 503 even for a write that may still take effect.
#[test]
fn a_write_with_an_unknown_outcome_is_not_repeated() {
    let timeout = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 42\r\n\r\n\
                   {\"error\": \"etcdserver: request timed out\"}";
    let first = Mock::healthy(timeout);
    let second = Mock::healthy(timeout);

    let mut client = client(&[first.address, second.address]);
    let put = client.call("/v3/kv/put", &json!({ "key": base64("k") }));
    assert!(matches!(&put, Err(Error::Unknown(text)) if text.contains("timed out")), "{put:?}");
    assert_eq!(first.post_count(), 1);
    assert_eq!(second.post_count(), 0);
}

/// The user needs to know which server failed, because another one may be fine.
#[test]
fn errors_name_the_server() {
    let failing = Mock::healthy("HTTP/1.1 500 x\r\nContent-Length: 3\r\n\r\nodd").address;
    let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    for (server, expected) in [(failing, "odd"), (closed, "refused")] {
        let error = client(&[server]).call("/v3/kv/range", &json!({})).unwrap_err().to_string();
        assert!(error.contains(&format!("{server}: ")) && error.contains(expected), "{error}");
    }
}

/// Servers written in Go send long responses in chunks.
#[test]
fn chunked_responses_are_read() {
    let server = Mock::healthy(
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
         a\r\n{\"kvs\": [{\r\n12\r\n\"value\": \"YmFy\"}]}\r\n0\r\n\r\n",
    );

    // The second call shows that the first one has consumed its whole response.
    let mut client = client(&[server.address]);
    for _ in 0..2 {
        let answer = client.call("/v3/kv/range", &json!({ "key": base64("k") })).unwrap();
        assert_eq!(bytes(&answer["kvs"][0]["value"]), b"bar");
    }
}

/// As in `kv status | head -n 0`.
#[test]
fn a_reader_may_close_the_pipe() {
    let server = Server::start(Limits::default());
    let mut kv = Command::new(env!("CARGO_BIN_EXE_kv"))
        .args(["--servers", &server.address.to_string(), "status"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    drop(kv.stdout.take());
    let output = kv.wait_with_output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
}
