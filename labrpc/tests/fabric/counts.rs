//! The counters of a network, with which the lab tests limit a solution's RPCs and bytes. Names
//! such as `TestCounts` refer to the course's tests in Go, from which the numbers and bounds come.

use labrpc::Server;

use crate::junk::{Fixture, MakeText, TextLength, record_number};
use crate::on_both_backends;

/// TestCounts: the number of requests that reached a server. The server's name is a number here.
#[test]
fn counts() {
    on_both_backends(|| {
        let fixture = Fixture::new(99);
        let end = fixture.end("end1-99");
        for number in 0..17 {
            assert_eq!(record_number(&end, number).unwrap(), format!("handler2-{number}"));
        }

        assert_eq!(fixture.network.count(99), Ok(17));
        assert_eq!(fixture.network.total_count(), 17);
    });
}

/// TestBytes: arguments and replies need about one byte for each letter.
#[test]
fn bytes() {
    on_both_backends(|| {
        let fixture = Fixture::new(99);
        let end = fixture.end("end1-99");

        // Long arguments: 17 × 284 = 4828 letters, and some bytes for the encoding.
        let text = "abcd".repeat(71);
        for _ in 0..17 {
            assert_eq!(end.call::<TextLength>(&text).unwrap(), 284);
        }
        let first = fixture.network.total_bytes();
        assert!((4828..=6000).contains(&first), "{first} bytes for 17 times 284 letters");

        // Long replies: 17 × 107 = 1819 letters.
        for _ in 0..17 {
            assert_eq!(end.call::<MakeText>(&107).unwrap().len(), 107);
        }
        let growth = fixture.network.total_bytes() - first;
        assert!((1800..=2500).contains(&growth), "{growth} bytes for 17 times 107 letters");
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
        assert_eq!((fixture.network.total_count(), fixture.network.count("server")), (1, Ok(0)));
        let arguments = fixture.network.total_bytes();
        assert!(arguments > 0, "the arguments count");

        // This one does.
        fixture.network.enable("end", true).unwrap();
        record_number(&end, 2).unwrap();
        assert_eq!(fixture.network.count("server"), Ok(1));
        assert!(fixture.network.total_bytes() > 2 * arguments, "the reply counts, too");

        // The server restarts.
        fixture.network.add_server("server", Server::new().add(fixture.junk.service()));
        assert_eq!(fixture.network.count("server"), Ok(0));
        record_number(&end, 3).unwrap();
        assert_eq!((fixture.network.total_count(), fixture.network.count("server")), (3, Ok(1)));
    });
}
