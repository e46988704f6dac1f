//! The contract of a call: it ends with its reply, with the server's reason for rejecting it, or
//! with `NoReply`.
//!
//! Each test has one server, with id 1, and a client that is given the timeout for its calls. The
//! server's `Echo` and `EchoText` return their argument, and `Hang` never answers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use labrpc::{CallError, Method};
use wire::Limits;

use super::{
    Echo, EchoText, Hang, client, echoes, local_listener, on_sockets_and_simulated, server,
    test_server, wait_for,
};

/// A method that the test server does not have.
struct Missing;

impl Method for Missing {
    const SERVICE: &'static str = "Test";
    const METHOD: &'static str = "Missing";
    type Args = ();
    type Reply = ();
}

#[test]
fn a_call_gets_its_reply_or_the_servers_reason() {
    on_sockets_and_simulated(|| {
        let (_server, address) = server(Limits::default());
        let client = client(address, Duration::from_secs(5));
        let end = client.end(1);
        assert_eq!(end.call::<Echo>(&b"hello".to_vec()), Ok(b"hello".to_vec()));

        let Err(CallError::Remote(reason)) = end.call::<Missing>(&()) else { panic!("it exists") };
        assert!(
            reason.contains(r#"no method "Missing", only ["Echo", "EchoText", "Hang"]"#),
            "{reason}"
        );
        assert_eq!(
            client.end(9).call::<Echo>(&Vec::new()),
            Err(CallError::NoReply),
            "no such server"
        );
    });
}

/// A request beyond the server's limit is not handled, and its caller need not wait for a deadline.
#[test]
fn a_request_beyond_the_servers_limit_fails_immediately() {
    on_sockets_and_simulated(|| {
        let (listener, address) = local_listener();
        let mut options = wire::Options::new("test", 1, [(1, address.to_string())].into());
        options.limits.handled_calls = 1;
        let server = wire::Endpoint::start(options).unwrap();
        server.serve(test_server());
        server.listen_on(listener).unwrap();

        let client = client(address, Duration::from_secs(20));
        let end = client.end(1);
        wait_for("a reply", || echoes(&end, 1));

        // The first call takes the only place for ever, so the second is rejected.
        end.call_then::<Hang>(&(), drop);
        assert_eq!(end.call::<Echo>(&vec![2]), Err(CallError::NoReply));
        assert_eq!(client.peers()[0].expired, 0);
    });
}

/// A text of numbered blocks, in which chunks in the wrong order would be noticed.
fn numbered_text(bytes: usize) -> String {
    const BLOCK_BYTES: usize = 1000;
    const WIDTH: usize = 10;

    let block = |number| format!("{number:WIDTH$}").repeat(BLOCK_BYTES / WIDTH);
    (0..bytes / BLOCK_BYTES).map(block).collect()
}

/// Short calls finish while a long message is in flight, in both directions.
#[test]
fn a_large_message_does_not_hold_up_short_ones() {
    on_sockets_and_simulated(|| {
        let (_server, address) = server(Limits::default());
        let client = client(address, Duration::from_secs(20));
        let end = client.end(1);

        // Real sockets are so fast that only a huge message stays in flight for long enough.
        let large = numbered_text(if labrt::is_simulated() { 3_000_000 } else { 100_000_000 });
        let (sender, large_outcome) = labrt::channel::bounded(1);
        let expected = large.clone();
        end.call_then::<EchoText>(&large, move |reply| {
            let _ = sender.send(reply == Ok(expected));
        });

        // If short calls had to wait for the large one, hardly any would return before it.
        let mut short_calls = 0;
        let is_same = loop {
            if let Ok(is_same) = large_outcome.try_recv() {
                break is_same;
            }
            assert_eq!(end.call::<Echo>(&vec![1]), Ok(vec![1]));
            short_calls += 1;
            assert!(short_calls < 10_000_000, "the large call never returned");
        };
        assert!(is_same, "the echo differs from the request");
        assert!(short_calls > 10, "only {short_calls} short calls returned meanwhile");
    });
}

/// A call fails at its deadline, even if the handler keeps the responder forever.
#[test]
fn an_unanswered_call_times_out() {
    on_sockets_and_simulated(|| {
        let (_server, address) = server(Limits::default());
        let timeout = Duration::from_millis(300);
        let client = client(address, timeout);
        wait_for("a connection", || client.peers()[0].connected);

        let began = labrt::now();
        assert_eq!(client.end(1).call::<Hang>(&()), Err(CallError::NoReply));
        assert!(began.elapsed() >= timeout);
        assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
        assert_eq!(client.peers()[0].expired, 1);
    });
}

/// Starts a new server 1 at `address`, once its predecessor has released the port.
fn restart_server(address: SocketAddr) -> wire::Endpoint {
    let members = [(1, address.to_string())].into();
    let server = wire::Endpoint::start(wire::Options::new("test", 1, members)).unwrap();
    server.serve(test_server());

    let mut listener = None;
    wait_for("the port", || {
        listener = labrt::net::Listener::bind(&[address]).ok();
        listener.is_some()
    });
    server.listen_on(listener.unwrap()).unwrap();
    server
}

/// When the server is back, the client connects again. Calls in between fail with `NoReply`.
#[test]
fn a_lost_connection_is_reopened() {
    on_sockets_and_simulated(|| {
        let (first, address) = server(Limits::default());
        let client = client(address, Duration::from_secs(2));
        let end = client.end(1);
        assert_eq!(end.call::<Echo>(&vec![1]), Ok(vec![1]));

        // The server stops while a call is open. That call fails, and so does the next.
        let failures = Arc::new(AtomicU32::new(0));
        end.call_then::<Hang>(&(), {
            let failures = Arc::clone(&failures);
            move |reply| {
                assert_eq!(reply, Err(CallError::NoReply));
                failures.fetch_add(1, Ordering::Relaxed);
            }
        });
        drop(first);
        wait_for("the call to fail", || failures.load(Ordering::Relaxed) == 1);
        assert_eq!(end.call::<Echo>(&vec![2]), Err(CallError::NoReply));

        let _second = restart_server(address);
        wait_for("a reply", || echoes(&end, 3));
    });
}
