//! The counters of a network, with which the lab tests limit a solution's RPCs and bytes. Names
//! such as `TestCounts` refer to the course's tests in Go, from which the numbers and bounds come.
//!
//! A [`Fixture`] is a network with one test server, and an *end* is a client's connection to it.
//! `on_both_backends` runs a test on real threads, and under several seeds in the simulator.

use labrpc::Server;

use crate::junk::{Fixture, MakeText, TextLength, record_number};
use crate::on_both_backends;

/// The name of the server, which is a number in the course's tests.
const SERVER: i32 = 99;

/// TestCounts: the number of requests that reached a server.
#[test]
fn each_request_is_counted() {
    on_both_backends(|| {
        let fixture = Fixture::new(SERVER);
        let end = fixture.end("end");
        for number in 0..17 {
            assert_eq!(record_number(&end, number).unwrap(), format!("handler2-{number}"));
        }

        assert_eq!(fixture.network.count(SERVER), Ok(17));
        assert_eq!(fixture.network.total_count(), 17);
    });
}

/// TestBytes: arguments and replies need about one byte for each letter.
#[test]
fn arguments_and_replies_count_as_bytes() {
    on_both_backends(|| {
        let fixture = Fixture::new(SERVER);
        let end = fixture.end("end");

        // Long arguments: 17 × 284 = 4828 letters, and some bytes for the encoding.
        let text = "abcd".repeat(284 / 4);
        for _ in 0..17 {
            assert_eq!(end.call::<TextLength>(&text).unwrap(), 284);
        }
        let for_arguments = fixture.network.total_bytes();
        assert!(
            (4828..=6000).contains(&for_arguments),
            "{for_arguments} bytes for 17 times 284 letters"
        );

        // Long replies: 17 × 107 = 1819 letters.
        for _ in 0..17 {
            assert_eq!(end.call::<MakeText>(&107).unwrap().len(), 107);
        }
        let for_replies = fixture.network.total_bytes() - for_arguments;
        assert!(
            (1800..=2500).contains(&for_replies),
            "{for_replies} bytes for 17 times 107 letters"
        );
    });
}

/// A request counts in the total even if there is no server. A server counts only the requests that
/// have reached it, and a new server starts at 0.
#[test]
fn unreachable_requests_count_in_the_total_only() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let end = fixture.disabled_end("end");

        // This request reaches no server.
        let _ = record_number(&end, 1);
        assert_eq!(fixture.network.total_count(), 1);
        assert_eq!(fixture.network.count("server"), Ok(0));
        let request_bytes = fixture.network.total_bytes();
        assert!(request_bytes > 0, "the arguments count");

        // This one does.
        fixture.network.enable("end", true).unwrap();
        record_number(&end, 2).unwrap();
        assert_eq!(fixture.network.count("server"), Ok(1));
        assert!(fixture.network.total_bytes() > 2 * request_bytes, "the reply counts, too");

        // The server restarts.
        fixture.network.add_server("server", Server::new().add(fixture.junk.service()));
        assert_eq!(fixture.network.count("server"), Ok(0));
        record_number(&end, 3).unwrap();
        assert_eq!(fixture.network.total_count(), 3);
        assert_eq!(fixture.network.count("server"), Ok(1));
    });
}
