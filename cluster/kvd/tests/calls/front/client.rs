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

/// A mock server that gives this answer to each POST, and reports on `/health` that it is healthy.
/// Returns its address and a count of its POSTs. Without an answer, it hangs.
fn pretend(answer: Option<&'static str>) -> (SocketAddr, Arc<AtomicUsize>) {
    pretend_with("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}", answer)
}

/// [`pretend`] with this answer to `/health`.
fn pretend_with(
    health: &'static str,
    answer: Option<&'static str>,
) -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, posts) = (listener.local_addr().unwrap(), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&posts);
    labrt::spawn(move || {
        let mut kept = Vec::new();
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut request = [0; 4096];
            while let Some(answer) = answer
                && let Ok(read @ 1..) = stream.read(&mut request)
            {
                let is_post = request[..read].starts_with(b"POST");
                counted.fetch_add(usize::from(is_post), Ordering::AcqRel);
                stream.write_all(if is_post { answer } else { health }.as_bytes()).unwrap();
            }
            kept.push(stream);
        }
    });
    (address, posts)
}

fn client(servers: &[SocketAddr]) -> Client {
    Client::new(servers.iter().map(SocketAddr::to_string).collect(), Duration::from_secs(5))
}

/// The first server hangs, the second one has no leader. The third one gets the write, once.
#[test]
fn a_client_finds_the_server_that_serves() {
    let server = Server::start(Limits::default());
    let (hangs, _) = pretend(None);
    let (lost, posts) = pretend(Some(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 30\r\n\r\n\
         {\"error\": \"kvd: nobody leads\"}",
    ));
    let mut client = client(&[hangs, lost, server.address]);
    client.call("/v3/kv/put", &json!({ "key": base64("k"), "value": base64("v") })).unwrap();
    assert_eq!(client.server(), server.address.to_string());
    assert_eq!(posts.load(Ordering::Acquire), 1);
}

#[test]
fn a_client_uses_a_server_with_a_full_disk_and_reports_other_reasons() {
    let get = |health| {
        let read = Some("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}");
        let servers = [pretend_with(health, read).0, pretend_with(health, read).0];
        client(&servers).call("/v3/kv/range", &json!({}))
    };
    get("HTTP/1.1 503 x\r\nContent-Length: 30\r\n\r\n{\"reason\": \"the disk is full\"}").unwrap();
    let lost = "HTTP/1.1 503 x\r\nContent-Length: 31\r\n\r\n{\"reason\": \"no leader answers\"}";
    let text = get(lost).unwrap_err().to_string();
    assert!(text.ends_with("is not ready: no leader answers"), "{text}");
}

#[test]
fn a_client_sends_no_write_to_a_second_cluster() {
    let no_leader = "HTTP/1.1 503 x\r\nContent-Length: 22\r\n\r\n{\"cluster\": {\"id\": 7}}";
    let (first, other) = (pretend_with(no_leader, Some("")).0, Server::start(Limits::default()));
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
    let ((first, posts), (second, others)) = (pretend(Some(timeout)), pretend(Some(timeout)));
    let mut client = client(&[first, second]);
    let put = client.call("/v3/kv/put", &json!({ "key": base64("k") }));
    assert!(matches!(&put, Err(Error::Unknown(text)) if text.contains("timed out")), "{put:?}");
    assert_eq!([posts, others].map(|count| count.load(Ordering::Acquire)), [1, 0]);
}

/// The user needs to know which server failed, because another one may be fine.
#[test]
fn errors_name_the_server() {
    let (answers, _) = pretend(Some("HTTP/1.1 500 x\r\nContent-Length: 3\r\n\r\nodd"));
    let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    for (server, expected) in [(answers, "odd"), (closed, "refused")] {
        let error = client(&[server]).call("/v3/kv/range", &json!({})).unwrap_err().to_string();
        assert!(error.contains(&format!("{server}: ")) && error.contains(expected), "{error}");
    }
}

/// Servers written in Go send long responses in chunks.
#[test]
fn chunked_responses_are_read() {
    let (address, _) = pretend(Some(
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
         a\r\n{\"kvs\": [{\r\n12\r\n\"value\": \"YmFy\"}]}\r\n0\r\n\r\n",
    ));
    let mut client = client(&[address]);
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
