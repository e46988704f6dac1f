//! The front end's limits for connections, for the size and duration of requests, and for memory.
//!
//! Each test lowers one of the [`Limits`], of which `patience` is the timeout for a slow client.
//! `server.ask` sends raw bytes on a new connection, and returns all that arrives until it closes.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use kvd::front::Limits;

use super::{Server, until_closed};
use crate::http2;
use crate::redis::{exchange, exchange_raw};

/// Redis' command SET for a value of this many bytes.
fn set_command(key: &str, value_bytes: usize) -> String {
    let value = "x".repeat(value_bytes);
    format!("*3\r\n$3\r\nSET\r\n${}\r\n{key}\r\n${value_bytes}\r\n{value}\r\n", key.len())
}

/// The frames that begin an HTTP/2 connection and read the key `k` over gRPC.
fn grpc_read_of_k() -> Vec<u8> {
    http2::calls("KV/Range", &http2::field(http2::KEY_TAG, b"k"), 1)
}

// ---- Connections ----

#[test]
fn connections_are_limited() {
    let server = Server::start(Limits { connections: 3, ..Limits::default() });
    let mut admitted: Vec<TcpStream> = (0..3).map(|_| server.connect()).collect();

    let mut refused = server.send(b"PING\r\n");
    let answer = until_closed(&mut refused);
    assert_eq!(answer, "-ERR max number of clients reached\r\n");

    // Monitoring is still possible. Its connections are closed after the answer.
    let page = server.ask("GET /metrics HTTP/1.1\r\n\r\n");
    assert!(page.starts_with("HTTP/1.1 200") && page.contains("kvd_clients 4"), "{page}");
    let put = "POST /v3/kv/put HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}";
    assert!(server.ask(put).starts_with("HTTP/1.1 503"));

    // A client that leaves frees its place.
    admitted.pop();
    rig::wait_until("a free place", Duration::from_secs(20), || server.serves());
}

/// However many silent connections are open, a connection that identifies itself is accepted: it
/// may come from a server.
#[test]
fn silent_connections_are_closed_in_favour_of_new_ones() {
    rig::in_own_process(|| {
        let server = Server::start(Limits { connections: 150, ..Limits::default() });
        // These exceed the limit and the 100 spare connections beyond it.
        let mut silent: Vec<TcpStream> = (0..400).map(|_| server.connect()).collect();

        // These bytes begin the protocol between servers, which then waits for a hello.
        let mut peer = server.send(wire::MAGIC);
        let began = labrt::now();
        assert_eq!(until_closed(&mut peer), "", "wire closes the connection if no hello arrives");
        assert!(began.elapsed() > Duration::from_secs(1), "the peer was refused immediately");
        assert_eq!(until_closed(&mut silent[0]), "", "the oldest connection has made way");
    });
}

/// Otherwise the connections of machines that lost their power would stay for ever.
#[test]
#[cfg(target_os = "linux")]
fn silent_clients_get_tcp_keepalive_probes() {
    let server = Server::start(Limits::default());
    let mut stream = server.connect();
    exchange(&mut stream, "PING", "+PONG");

    // The timer counts down from 300 s, and a busy machine may have used up some of that.
    let time_left = keepalive_timer(server.address.port(), stream.local_addr().unwrap().port());
    let expected = Duration::from_secs(280)..=Duration::from_secs(300);
    assert!(time_left.is_some_and(|time| expected.contains(&time)), "{time_left:?}");
}

/// The time until a socket's next keepalive probe, according to the kernel's table of connections.
/// Returns `None` if that timer is not running.
#[cfg(target_os = "linux")]
fn keepalive_timer(local_port: u16, remote_port: u16) -> Option<Duration> {
    // The table shows a timer as `KIND:TICKS`, and all numbers in hexadecimal.
    const KEEPALIVE_KIND: &str = "02:";
    const TICK: Duration = Duration::from_millis(10);

    let has_port = |address: &str, port: u16| address.ends_with(&format!(":{port:04X}"));
    for line in std::fs::read_to_string("/proc/net/tcp").unwrap().lines() {
        let columns: Vec<&str> = line.split_whitespace().collect();
        if let [_slot, local, remote, _state, _queues, timer, ..] = columns[..]
            && has_port(local, local_port)
            && has_port(remote, remote_port)
        {
            let ticks = timer.strip_prefix(KEEPALIVE_KIND)?;
            return Some(TICK * u32::from_str_radix(ticks, 16).unwrap());
        }
    }
    panic!("the kernel does not list the connection");
}

// ---- Slow clients ----

/// A request must be complete in time, even if its bytes arrive steadily. Idle clients may stay
/// connected.
#[test]
fn a_slow_request_closes_its_connection() {
    let timeout = Duration::from_millis(600);
    let server = Server::start(Limits { patience: timeout, ..Limits::default() });
    let mut idle = server.connect();
    let mut slow = server.connect();

    let began = labrt::now();
    while slow.write_all(b"*").is_ok() {
        assert!(began.elapsed() < Duration::from_secs(10), "the slow client was not disconnected");
        labrt::sleep(Duration::from_millis(100));
    }
    assert!(began.elapsed() >= timeout);

    exchange(&mut idle, "PING", "+PONG");
}

/// The client never opens its HTTP/2 window, so its answers would otherwise hold their memory
/// forever.
#[test]
fn a_grpc_client_that_does_not_read_is_disconnected() {
    let server = Server::start(Limits { patience: Duration::from_secs(1), ..Limits::default() });
    // The value is larger than the initial window of 64 KiB.
    assert_eq!(server.ask(set_command("k", 99_999) + "QUIT\r\n"), "+OK\r\n+OK\r\n");

    let mut stream = server.send(grpc_read_of_k());
    assert_eq!(http2::read_answers(stream.try_clone().unwrap(), 1), [http2::Answer::Message]);
    until_closed(&mut stream);
}

/// The answer takes several times the timeout, but it keeps moving.
#[test]
fn a_grpc_client_that_reads_slowly_gets_its_answer() {
    let server = Server::start(Limits { patience: Duration::from_secs(1), ..Limits::default() });
    assert_eq!(server.ask(set_command("k", 999_999) + "QUIT\r\n"), "+OK\r\n+OK\r\n");

    // Send the call, and then accept 20 kB every 50 ms, so that the answer takes over 2 s.
    let mut stream = server.connect();
    let mut next_frames = grpc_read_of_k();
    let copy = stream.try_clone().unwrap();
    let sizes = labrt::spawn(move || http2::read_sizes(copy, 1));
    while !sizes.is_finished() && stream.write_all(&next_frames).is_ok() {
        next_frames = http2::open_windows(20_000, 1);
        labrt::sleep(Duration::from_millis(50));
    }
    assert!(sizes.join().unwrap()[0] > 999_999);
}

// ---- The size of requests ----

/// The client gets the reason, even if it is still sending when the server has decided.
#[test]
fn a_request_that_is_too_long_is_refused() {
    let server = Server::start(Limits { request_bytes: 100_000, ..Limits::default() });
    let large = "x".repeat(3_000_000);
    let reason = "-ERR Protocol error: invalid bulk length: a command has at most 100000 bytes\r\n";

    // Repeat, because it depends on timing whether a reset would destroy the answer.
    for _ in 0..5 {
        assert_eq!(server.ask(set_command("k", large.len())), reason);

        // Each word of this command is within the limit, but not all of them together.
        let parts = format!("*99\r\n{}", format!("$3000\r\n{}\r\n", &large[..3000]).repeat(98));
        assert!(server.ask(parts).contains("it has more than 100000 bytes"));

        let put = format!("POST /v3/kv/put HTTP/1.1\r\nContent-Length: 3000000\r\n\r\n{large}");
        let answer = server.ask(put);
        assert!(answer.starts_with("HTTP/1.1 413") && answer.contains("more than"), "{answer}");
    }
    assert!(server.serves());
}

/// These requests are complete when the server first sees that they are too long.
#[test]
fn a_request_that_is_slightly_too_long_is_refused() {
    let server = Server::start(Limits { request_bytes: 40_000, ..Limits::default() });
    let set = set_command("k", 40_000) + "QUIT\r\n";
    assert!(server.ask(set).contains("it has more than 40000 bytes"));

    // In HTTP, 32 KiB of the limit are for the head, which leaves 7,232 bytes for the body.
    let head = format!("GET /livez HTTP/1.0\r\nLong: {}\r\n\r\n", "x".repeat(33_000));
    assert!(server.ask(head).starts_with("HTTP/1.1 431"));
    let chunked = "GET /livez HTTP/1.1\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n";
    let trailer = format!("{chunked}0\r\nLong: {}\r\n\r\n", "x".repeat(8000));
    assert!(server.ask(trailer).starts_with("HTTP/1.1 413"));
}

// ---- The memory budget ----

/// The memory budget fits only one of these requests at a time, so the others wait.
#[test]
fn large_requests_take_turns() {
    let server = Server::start(Limits { buffered_bytes: 2 << 20, ..Limits::default() });
    let value = format!("$1000000\r\n{}\r\n", "x".repeat(1_000_000));
    let reads = |key| format!("GET {key}\r\nMULTI\r\nGET {key}\r\nEXEC\r\nQUIT\r\n");
    let clients = (0..6).map(|key| {
        let mut stream = server.connect();
        let commands = set_command(&key.to_string(), 1_000_000) + &reads(key);
        labrt::spawn(move || {
            stream.write_all(commands.as_bytes()).unwrap();
            until_closed(&mut stream)
        })
    });

    for client in clients.collect::<Vec<_>>() {
        let answer = client.join().unwrap();
        let expected = format!("+OK\r\n{value}+OK\r\n+QUEUED\r\n*1\r\n{value}+OK\r\n");
        assert!(answer == expected, "{answer:.200}");
    }
}

/// Unfinished requests use up the budget. Monitoring works, and other requests get the reason.
#[test]
fn a_request_beyond_the_memory_budget_is_refused() {
    let server = Server::start(Limits { buffered_bytes: 8000, ..Limits::default() });
    let set = set_command("k", 5000);

    // These two clients will lose a transaction with their connection, so they must not be told
    // to simply send the command again.
    let mut in_multi = server.connect();
    exchange(&mut in_multi, "MULTI", "+OK");
    let mut watching = server.connect();
    exchange(&mut watching, "WATCH k", "+OK");

    // Use up the budget with a request that is never completed.
    let _stalled = server.send(&set[..4000]);
    assert!(server.ask("GET /readyz HTTP/1.0\r\n\r\n").starts_with("HTTP/1.1 200"));

    // Send all requests before reading any answer, so that they wait at the same time.
    let padded_body = format!("{:5000}", "{}");
    let put = format!("POST /v3/kv/put HTTP/1.1\r\nContent-Length: 5000\r\n\r\n{padded_body}");
    let redis = server.send(&set);
    let http = server.send(put);
    in_multi.write_all(set.as_bytes()).unwrap();
    watching.write_all(set.as_bytes()).unwrap();

    assert_refused_for_memory(redis, "-TRYAGAIN");
    assert_refused_for_memory(http, "HTTP/1.1 503");
    assert_refused_for_memory(in_multi, "-EXECABORT");
    assert_refused_for_memory(watching, "-EXECABORT");
}

#[track_caller]
fn assert_refused_for_memory(mut stream: TcpStream, error_kind: &str) {
    let answer = until_closed(&mut stream);
    assert!(answer.starts_with(error_kind) && answer.contains("is used up"), "{answer}");
}

/// Many clients request much data and do not read it. The answers in memory must stay below the
/// limit.
#[test]
fn answers_that_nobody_reads_are_limited() {
    rig::in_own_process(|| {
        let buffered_bytes = 20 << 20;
        let limits =
            Limits { buffered_bytes, patience: Duration::from_secs(2), ..Limits::default() };
        let server = Server::start(limits);
        let mut stream = server.connect();
        exchange_raw(&mut stream, &set_command("big", 1_000_000), "+OK\r\n");

        // 100 clients with 7 MB each. The operating system buffers a part of this.
        let mut greedy: Vec<TcpStream> = (0..100).map(|_| server.connect()).collect();
        for stream in &mut greedy {
            let _ = stream.write_all(format!("MGET{}\r\n", " big".repeat(7)).as_bytes());
        }
        assert!(server.serves());

        // Two connections stay: that of the writer, and the one that asks for the count. A busy
        // machine needs some time for 700 MB of answers.
        let timeout = Duration::from_mins(1);
        rig::wait_until("the greedy clients are disconnected", timeout, || {
            server.client_count() <= 2
        });

        for stream in &mut greedy {
            let mut answer = Vec::new();
            let _ = stream.read_to_end(&mut answer); // some connections are reset
            assert!(
                answer.len() < 7_000_000,
                "the client got its whole answer instead of being disconnected"
            );
        }
        assert!(server.serves());
    });
}
