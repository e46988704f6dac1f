//! The event loop keeps serving while the store is locked, as it is during a snapshot's
//! installation.

use std::time::Duration;

use kvd::front::Limits;
use kvd::router::{Outcome, Reads};
use kvd::store::Txn;

use super::{Server, until_closed};

const LIVEZ: &str = "GET /livez HTTP/1.0\r\n\r\n";

fn post(path: &str, body: &str) -> String {
    format!("POST /v3/{path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

/// A server with one key, at revision 2.
fn server_with_one_key() -> Server {
    let server = Server::start(Limits::default());
    // The first write would otherwise announce the store's version in the background. If that entry
    // waits for the locked store, reads wait for it in rsm, and not in kvd's queue.
    server.service.router.rsm().upgrade().unwrap();
    assert!(server.serves());
    server
}

#[test]
fn questions_about_the_server_are_answered_while_the_store_is_locked() {
    let server = server_with_one_key();
    let metrics = "GET /metrics HTTP/1.0\r\n\r\n";
    assert!(server.ask(metrics).contains("\nkvd_keys 1\n"));

    // Only the revision is promised to include this write.
    assert!(server.serves());
    server.service.router.rsm().with_machine(|_| {
        for (request, expected) in [
            (metrics, "\nkvd_keys 1\n"),
            ("INFO\r\nQUIT\r\n", "db0:keys=1,"),
            (&post("maintenance/status", "{}"), r#""revision":"3""#),
            (&post("cluster/member/list", "{}"), r#""revision":"3""#),
        ] {
            let answer = server.ask(request);
            assert!(answer.contains(expected), "{request}: {answer}");
        }
    });
}

/// The server is the only voter, so nothing but the store delays these requests.
#[test]
fn requests_that_wait_for_the_store_hold_up_nobody_else() {
    let server = server_with_one_key();
    for (request, expected) in [
        ("GET a\r\nQUIT\r\n", "$1\r\n1\r\n"),
        ("SET a 1\r\nQUIT\r\n", "+OK\r\n+OK\r\n"),
        (&post("kv/range", r#"{"key": "YQ=="}"#), r#""value":"MQ==""#),
        ("GET /readyz HTTP/1.0\r\n\r\n", "200 OK"),
    ] {
        let mut waiting = server.service.router.rsm().with_machine(|_| {
            let waiting = server.send(request);
            // The first probe may be served in the same round, before the request.
            for _ in 0..3 {
                assert!(server.ask(LIVEZ).contains("200 OK"), "{request}");
            }
            waiting
        });

        let answer = until_closed(&mut waiting);
        assert!(answer.contains(expected), "{request}: {answer}");
    }
}

/// One read waits for the store, and 4096 wait behind it, for at most a second.
#[test]
fn the_reads_that_wait_for_a_single_voter_are_limited() {
    const READS: usize = 4100;
    let server = server_with_one_key();
    let router = &server.service.router;
    let (sender, successes) = labrt::channel::unbounded();

    router.rsm().with_machine(|_| {
        for _ in 0..READS {
            let sender = sender.clone();
            let then = move |outcomes: Vec<Outcome>| sender.send(outcomes[0].is_ok()).unwrap();
            router.read_together(vec![Reads { txns: vec![Txn::default()], then: Box::new(then) }]);
        }
        // The first read may not have left the queue yet.
        assert!((3..=4).contains(&successes.len()), "{} were refused", successes.len());
        labrt::sleep(Duration::from_millis(1100));
    });

    let executed = successes.iter().take(READS).filter(|has_succeeded| *has_succeeded).count();
    assert!(executed <= 1, "{executed} reads were executed");
}
