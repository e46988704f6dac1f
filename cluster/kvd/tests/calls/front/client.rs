//! The client of `kv`, with servers that hang, have no leader, or do not know an outcome.

use std::assert_matches;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kvd::client::bench::{self, Load};
use kvd::client::{Client, Error, base64, bytes};
use kvd::front::Limits;
use serde_json::json;

use super::Server;

/// A successful response with an empty JSON object.
const EMPTY_OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}";

fn response(status: &str, body: &str) -> String {
    format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

fn unavailable(body: &str) -> String {
    response("503 Service Unavailable", body)
}

/// An HTTP server with fixed responses. In contrast, [`Server`] is a real kvd.
struct Mock {
    address: SocketAddr,
    /// The number of calls that it has received, not counting health checks.
    posts: Arc<AtomicUsize>,
}

impl Mock {
    /// A server that reports that it is healthy, and gives this answer to each POST.
    fn healthy(answer: &str) -> Mock {
        Mock::start(EMPTY_OK, answer)
    }

    /// A server that accepts connections, and never answers.
    fn hanging() -> Mock {
        let mut open_streams = Vec::new();
        let address = listen(move |stream| open_streams.push(stream));
        Mock { address, posts: Arc::default() }
    }

    /// A server that answers `/health` with `health`, and each POST with `answer`.
    fn start(health: &str, answer: &str) -> Mock {
        let health = health.to_owned();
        let answer = answer.to_owned();
        let posts = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&posts);
        let address = listen(move |stream| respond(stream, &health, &answer, &counter));
        Mock { address, posts }
    }

    fn post_count(&self) -> usize {
        self.posts.load(Ordering::Acquire)
    }
}

/// Listens on a free port, and passes one connection after the other to `serve`.
fn listen(mut serve: impl FnMut(TcpStream) + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    labrt::spawn(move || {
        for stream in listener.incoming() {
            serve(stream.unwrap());
        }
    });
    address
}

/// Answers requests until the client leaves. They are so small that each arrives in one read.
fn respond(mut stream: TcpStream, health: &str, answer: &str, posts: &AtomicUsize) {
    let mut request = [0; 4096];
    while let Ok(length @ 1..) = stream.read(&mut request) {
        if request[..length].starts_with(b"POST") {
            posts.fetch_add(1, Ordering::AcqRel);
            stream.write_all(answer.as_bytes()).unwrap();
        } else {
            stream.write_all(health.as_bytes()).unwrap();
        }
    }
}

/// A client that tries these servers in order.
fn client_of(servers: &[SocketAddr]) -> Client {
    Client::new(servers.iter().map(SocketAddr::to_string).collect(), Duration::from_secs(5))
}

/// The first server hangs, the second one has no leader. The third one gets the write, once.
#[test]
fn a_client_finds_the_server_that_serves() {
    let server = Server::start(Limits::default());
    let hanging = Mock::hanging();
    let leaderless = Mock::healthy(&unavailable(r#"{"error": "kvd: nobody leads"}"#));

    let mut client = client_of(&[hanging.address, leaderless.address, server.address]);
    client.call("/v3/kv/put", &json!({ "key": base64("k"), "value": base64("v") })).unwrap();

    assert_eq!(client.server(), server.address.to_string());
    assert_eq!(leaderless.post_count(), 1);
}

#[test]
fn a_client_uses_a_server_with_a_full_disk_and_reports_other_reasons() {
    // The client checks a server's health only if it has another one to turn to.
    let read_with_health = |health: &str| {
        let first = Mock::start(health, EMPTY_OK);
        let second = Mock::start(health, EMPTY_OK);
        client_of(&[first.address, second.address]).call("/v3/kv/range", &json!({}))
    };

    let disk_full = unavailable(r#"{"reason": "the disk is full"}"#);
    read_with_health(&disk_full).unwrap();

    let no_leader = unavailable(r#"{"reason": "no leader answers"}"#);
    let text = read_with_health(&no_leader).unwrap_err().to_string();
    assert!(text.ends_with("is not ready: no leader answers"), "{text}");
}

#[test]
fn a_client_sends_no_write_to_a_second_cluster() {
    // The first server is not ready, but names its cluster, to which the second does not belong.
    let first = Mock::start(&unavailable(r#"{"cluster": {"id": 7}}"#), "").address;
    let other = Server::start(Limits::default());

    let put = client_of(&[first, other.address]).call("/v3/kv/put", &json!({ "key": base64("k") }));
    let is_refused =
        matches!(&put, Err(Error::Unavailable(why)) if why.contains("another cluster"));
    assert!(is_refused, "{put:?}");
}

/// etcd returns status 503 even for a write that may still take effect.
#[test]
fn a_write_with_an_unknown_outcome_is_not_repeated() {
    let timed_out = unavailable(r#"{"error": "etcdserver: request timed out"}"#);
    let first = Mock::healthy(&timed_out);
    let second = Mock::healthy(&timed_out);

    let mut client = client_of(&[first.address, second.address]);
    let put = client.call("/v3/kv/put", &json!({ "key": base64("k") }));
    assert_matches!(put, Err(Error::Unknown(text)) if text.contains("timed out"));
    assert_eq!(first.post_count(), 1);
    assert_eq!(second.post_count(), 0);
}

/// The user needs to know which server failed, because another one may be fine.
#[test]
fn errors_name_the_server() {
    let failing = Mock::healthy(&response("500 Internal Server Error", "odd")).address;
    let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let redis = Mock::healthy("-ERR unknown command\r\n").address;
    for (server, expected) in [(failing, "odd"), (closed, "refused"), (redis, "not HTTP")] {
        let error = client_of(&[server]).call("/v3/kv/range", &json!({})).unwrap_err().to_string();
        assert!(error.contains(&format!("{server}: ")) && error.contains(expected), "{error}");
    }
}

/// Servers written in Go send long responses in chunks.
#[test]
fn chunked_responses_are_read() {
    let server = Mock::healthy(
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
         a;x=y\r\n{\"kvs\": [{\r\n12\r\n\"value\": \"YmFy\"}]}\r\n0\r\nTrailer: z\r\n\r\n",
    );

    // The second call shows that the first one has consumed its whole response.
    let mut client = client_of(&[server.address]);
    for _ in 0..2 {
        let answer = client.call("/v3/kv/range", &json!({ "key": base64("k") })).unwrap();
        assert_eq!(bytes(&answer["kvs"][0]["value"]), b"bar");
    }
}

/// Commands of `kv` that print the keys `a` and `ab`.
const PRINTING_KEYS: [&[&str]; 2] =
    [&["get", "--prefix", "a"], &["txn", "--then", "get a", "--then", "get ab"]];

/// Stores the keys `a` and `ab`, and runs `kv` with this standard output.
fn run_kv(arguments: &[&str], stdout: impl Into<Stdio>) -> Output {
    let server = Server::start(Limits::default());
    server.ask("MSET a 1 ab 2\r\nQUIT\r\n");
    let mut kv = Command::new(rig::program("kv"));
    kv.args(["--servers", &server.address.to_string()]).args(arguments);
    kv.stdout(stdout).output().unwrap()
}

/// As in `kv status | head -n 0`.
#[test]
fn a_reader_may_close_the_pipe() {
    for arguments in PRINTING_KEYS.into_iter().chain([&["status"][..]]) {
        let (_, writer) = std::io::pipe().unwrap();
        let output = run_kv(arguments, writer);
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    }
}

/// The output is so short that it fails only when it is flushed.
#[test]
#[cfg(target_os = "linux")]
fn output_that_cannot_be_written_is_an_error() {
    for arguments in PRINTING_KEYS {
        let full_disk = std::fs::File::options().write(true).open("/dev/full").unwrap();
        let output = run_kv(arguments, full_disk);
        assert_eq!(output.status.code(), Some(2), "{output:?}");
    }
}

/// Each write to a datagram socket arrives by itself.
#[test]
fn keys_are_not_printed_line_by_line() {
    for arguments in PRINTING_KEYS {
        let (reader, writer) = UnixDatagram::pair().unwrap();
        assert!(run_kv(arguments, OwnedFd::from(writer)).status.success());

        let mut first_write = [0; 100];
        reader.set_nonblocking(true).unwrap();
        let length = reader.recv(&mut first_write).unwrap();
        assert!(first_write[..length].ends_with(b"a\t1\nab\t2\n"), "{arguments:?}");
    }
}

#[test]
fn a_benchmark_leaves_the_keys_as_they_were() {
    let server = Server::start(Limits::default());
    server.ask("SET bench/0 mine\r\nQUIT\r\n");

    for reads in [false, true] {
        let servers = vec![server.address.to_string()];
        let time = Duration::from_millis(200);
        let load = Load { servers, clients: 2, time, reads, value_bytes: 16, credentials: None };
        let measured = bench::run(&load);
        assert!(measured.to_string().ends_with(" 0 errors"), "{measured}");
        assert_eq!(server.ask("DBSIZE\r\nGET bench/0\r\nQUIT\r\n"), ":1\r\n$4\r\nmine\r\n+OK\r\n");
    }
}
