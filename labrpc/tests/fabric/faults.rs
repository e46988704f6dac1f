//! Faults of single links and servers, which the course does not have.
//!
//! `record_number` stores its argument at the server, so a test can tell whether a failed call was
//! executed. Bounds on random counts lie at least four standard deviations from the expected value.
//!
//! A [`Fixture`] is a network with one test server, and an *end* is a client's connection to it.
//! `on_both_backends` runs a test on real threads, and under several seeds in the simulator.

use std::time::Duration;

use labrpc::{CallError, ClientEnd, LinkFaults, Method, Server, Service};
use labrt::{now, spawn};

use crate::junk::{Fixture, SlowNegate, junk_method, record_number};
use crate::{happens_within, in_simulator, ms, on_both_backends, thread_slack};

/// The longest time that a call over a cut link waits before it fails.
const MAX_FAILURE_DELAY: Duration = Duration::from_millis(100);

/// Without faults, a simulated request and its reply take up to 0.5 ms each.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(1);

/// Enough time for a duplicate, which arrives up to 26 ms after its original.
const TIME_FOR_DUPLICATE: Duration = Duration::from_millis(30);

/// A test server, and an end named `end` whose link to it has these faults.
fn faulty_link(faults: LinkFaults) -> (Fixture, ClientEnd) {
    let fixture = Fixture::new("server");
    let end = fixture.end("end");
    fixture.network.set_link("end", faults).unwrap();
    (fixture, end)
}

// ---- cut links ---------------------------------------------------------------------------------

/// Requests are cut: no handler runs, other ends are not affected, and after the cut everything
/// works again.
#[test]
fn a_cut_of_requests_runs_no_handler() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let cut = fixture.end("cut");
        let intact = fixture.end("intact");
        let faults = LinkFaults { cut_requests: true, ..LinkFaults::default() };
        fixture.network.set_link("cut", faults).unwrap();

        let start = now();
        assert_eq!(record_number(&cut, 1), Err(CallError::NoReply));
        assert!(
            start.elapsed() <= MAX_FAILURE_DELAY + thread_slack(),
            "took {:?}",
            start.elapsed()
        );
        assert!(record_number(&intact, 2).is_ok());

        fixture.network.set_link("cut", LinkFaults::default()).unwrap();
        assert!(record_number(&cut, 3).is_ok());
        assert_eq!(fixture.junk.recorded_numbers(), [2, 3]);
    });
}

/// Replies are cut: handlers run, but callers get no reply.
#[test]
fn a_cut_of_replies_hides_that_the_handler_ran() {
    on_both_backends(|| {
        let (fixture, end) = faulty_link(LinkFaults { cut_replies: true, ..LinkFaults::default() });

        let start = now();
        assert_eq!(record_number(&end, 1), Err(CallError::NoReply));
        let limit = MAX_ROUND_TRIP + MAX_FAILURE_DELAY + thread_slack();
        assert!(start.elapsed() <= limit, "took {:?}", start.elapsed());
        assert_eq!(
            (fixture.junk.recorded_numbers(), fixture.network.count("server")),
            (vec![1], Ok(1))
        );
    });
}

/// A cut of requests does not affect calls in flight: their replies arrive.
#[test]
fn a_cut_of_requests_lets_replies_pass() {
    in_simulator(|| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");
        let call = spawn(move || end.call::<SlowNegate>(&1));
        labrt::sleep(ms(50));

        let faults = LinkFaults { cut_requests: true, ..LinkFaults::default() };
        fixture.network.set_link("end", faults).unwrap();
        assert_eq!(call.join().unwrap(), Ok(-1));
    });
}

// ---- damaged, lost and duplicated messages -----------------------------------------------------

/// The receiver drops a damaged message. No handler gets a wrong argument, and no caller gets a
/// wrong reply.
#[test]
fn corrupted_messages_are_rejected() {
    on_both_backends(|| {
        let (_fixture, end) = faulty_link(LinkFaults { corrupt: 0.3, ..LinkFaults::default() });

        let mut lost = 0;
        for number in 0..100 {
            match record_number(&end, number) {
                Err(CallError::NoReply) => lost += 1,
                answer => assert_eq!(answer, Ok(format!("handler2-{number}"))),
            }
        }
        // Both messages of a call survive with a probability of 0.7², which is about a half.
        assert!((20..80).contains(&lost), "{lost} of 100 calls failed");
    });
}

/// This runs only under fixed seeds, because two flips of the same bit leave a message as it
/// was.
#[test]
fn a_corrupted_request_runs_no_handler() {
    in_simulator(|| {
        let (fixture, end) = faulty_link(LinkFaults { corrupt: 1.0, ..LinkFaults::default() });
        assert_eq!(record_number(&end, 1), Err(CallError::NoReply));
        assert_eq!(fixture.junk.recorded_numbers().len(), 0);
    });
}

/// Each message is lost with the given probability.
#[test]
fn requests_and_replies_are_lost_independently() {
    on_both_backends(|| {
        let (fixture, end) = faulty_link(LinkFaults { loss: 0.5, ..LinkFaults::default() });

        let succeeded = (0..400).filter(|number| record_number(&end, *number).is_ok()).count();
        let ran = fixture.junk.recorded_numbers().len();
        assert!((60..=140).contains(&succeeded), "{succeeded} of 400 succeeded, 100 expected");
        assert!((150..=250).contains(&ran), "{ran} of 400 ran, 200 expected");

        let faults = LinkFaults { loss: 1.0, ..LinkFaults::default() };
        fixture.network.set_link("end", faults).unwrap();
        assert!((0..20).all(|number| record_number(&end, number).is_err()));
        assert_eq!(fixture.junk.recorded_numbers().len(), ran);
    });
}

/// A request is duplicated: the handler runs twice, the caller gets one reply, and the total counts
/// one request.
#[test]
fn a_duplicated_request_runs_twice() {
    on_both_backends(|| {
        let (fixture, end) = faulty_link(LinkFaults { duplicate: 1.0, ..LinkFaults::default() });
        for number in 0..10 {
            assert_eq!(record_number(&end, number).unwrap(), format!("handler2-{number}"));
        }

        happens_within(TIME_FOR_DUPLICATE, || fixture.junk.recorded_numbers().len() >= 20);
        let mut log = fixture.junk.recorded_numbers();
        log.sort_unstable();
        assert_eq!(log, (0..10).flat_map(|number| [number, number]).collect::<Vec<_>>());
        assert_eq!((fixture.network.count("server"), fixture.network.total_count()), (Ok(20), 10));
    });
}

/// A copy can arrive although the original was lost, and the reply to it can be lost, too.
#[test]
fn a_duplicate_survives_the_loss_of_its_original() {
    in_simulator(|| {
        let (fixture, end) =
            faulty_link(LinkFaults { duplicate: 1.0, loss: 0.5, ..LinkFaults::default() });

        let succeeded = (0..400).filter(|number| record_number(&end, *number).is_ok()).count();
        assert!((150..=250).contains(&succeeded), "{succeeded} of 400 succeeded, 200 expected");

        // Wait for the last copies. All copies arrive, and half of the originals.
        labrt::sleep(TIME_FOR_DUPLICATE);
        let ran = fixture.junk.recorded_numbers().len();
        assert!((540..=660).contains(&ran), "400 calls ran {ran} times, 600 expected");
    });
}

// ---- delays ------------------------------------------------------------------------------------

/// Checks that a call takes the `expected` time, and at most 1 ms more for the usual latency.
#[track_caller]
fn check_round_trip(end: &ClientEnd, expected: Duration) {
    let start = now();
    record_number(end, 1).unwrap();
    let took = start.elapsed();
    assert!(took >= expected, "took {took:?}, less than {expected:?}");
    assert!(took <= expected + MAX_ROUND_TRIP + thread_slack(), "took {took:?}, not {expected:?}");
}

/// Additional latency in both directions, and a slow server, which affects all of its ends.
#[test]
fn delays_of_link_and_server_add_up() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let far = fixture.end("far");
        let near = fixture.end("near");

        let faults = LinkFaults { latency: ms(30), ..LinkFaults::default() };
        fixture.network.set_link("far", faults).unwrap();
        check_round_trip(&far, 2 * ms(30));
        check_round_trip(&near, Duration::ZERO);

        fixture.network.set_server_delay("server", ms(20));
        check_round_trip(&far, 2 * ms(30 + 20));
        check_round_trip(&near, 2 * ms(20));

        fixture.network.set_server_delay("server", Duration::ZERO);
        check_round_trip(&near, Duration::ZERO);

        fixture.network.set_latency(ms(5)..=ms(5));
        check_round_trip(&near, 2 * ms(5));
    });
}

/// A request that is delayed for long reaches the handler after its caller has given up.
#[test]
fn a_request_can_arrive_after_its_timeout() {
    on_both_backends(|| {
        let faults = LinkFaults {
            long_delay: 1.0,
            held_up: ms(400)..=ms(500),
            patience: Some(ms(100)),
            ..LinkFaults::default()
        };
        let (fixture, end) = faulty_link(faults);

        let start = now();
        let reply = record_number(&end, 1);
        let handled = fixture.junk.recorded_numbers();
        let took = start.elapsed();
        assert!(took >= ms(100) && took <= ms(100) + thread_slack(), "took {took:?}");
        // A thread that has stalled until the request's arrival may find it answered.
        if took < ms(400) {
            assert_eq!((reply, handled), (Err(CallError::NoReply), vec![]));
        }

        happens_within(ms(450), || !fixture.junk.recorded_numbers().is_empty());
        assert_eq!(fixture.junk.recorded_numbers(), [1]);
    });
}

/// Impossible probabilities, empty ranges and the longest durations must cause no panic.
#[test]
fn settings_out_of_range_are_tolerated() {
    in_simulator(|| {
        let faults = LinkFaults {
            loss: -1.0,
            duplicate: f64::NAN,
            long_delay: 7.0,
            held_up: ms(20)..=ms(10),
            latency: ms(1),
            ..LinkFaults::default()
        };
        let (fixture, end) = faulty_link(faults);
        fixture.network.set_latency(ms(3)..=ms(2));

        // An empty range counts as its start, and only the request is held up.
        let start = now();
        assert_eq!(record_number(&end, 1).unwrap(), "handler2-1");
        assert_eq!(start.elapsed(), ms(3 + 1 + 20) + ms(3 + 1));

        // Messages take forever, and the time limit ends the call.
        let faults = LinkFaults {
            latency: Duration::MAX,
            long_delay: 1.0,
            held_up: Duration::ZERO..=Duration::MAX,
            duplicate: 1.0,
            patience: Some(ms(10)),
            ..LinkFaults::default()
        };
        fixture.network.set_link("end", faults).unwrap();
        fixture.network.set_server_delay("server", Duration::MAX);
        fixture.network.set_latency(Duration::ZERO..=Duration::MAX);
        fixture.network.set_reliable(false);
        assert_eq!(record_number(&end, 1), Err(CallError::NoReply));
    });
}

// ---- bandwidth ---------------------------------------------------------------------------------

junk_method!(Echo = "Echo": String => String);

/// Makes concurrent calls with texts of these sizes, and returns the milliseconds that each took.
fn echo_millis(end: &ClientEnd, sizes: &[usize]) -> Vec<u128> {
    let mut calls = Vec::new();
    for &bytes in sizes {
        let end = end.clone();
        let start = now();
        calls.push(spawn(move || {
            end.call::<Echo>(&"x".repeat(bytes)).unwrap();
            start.elapsed().as_millis()
        }));
    }
    calls.into_iter().map(|call| call.join().unwrap()).collect()
}

/// A megabyte takes a second in either direction. A short message waits for one chunk of a long
/// one, and a long one for all of it.
#[test]
fn a_link_with_a_bandwidth_is_shared() {
    const MEGABYTE: usize = 1_000_000;
    in_simulator(|| {
        let fixture = Fixture::new("server");
        let echo = Service::new("JunkServer").method::<Echo>(|text| text);
        fixture.network.add_server("server", Server::new().add(echo));
        fixture.network.set_latency(Duration::ZERO..=Duration::ZERO);
        let end = fixture.end("end");
        let node = labrt::Node::current();

        // A limit applies only to the node for which it was set.
        fixture.network.set_bandwidth("another node", "server", Some(1));
        assert_eq!(echo_millis(&end, &[MEGABYTE]), [0]);
        fixture.network.set_bandwidth(node.name(), "server", Some(MEGABYTE as u64));
        assert_eq!(echo_millis(&end, &[MEGABYTE]), [2000]);

        // A chunk of 64 KiB takes 66 ms.
        let both = echo_millis(&end, &[MEGABYTE, 1]);
        assert!(both[0] == 2000 && both[1] <= 66, "{both:?}");

        // Of two long requests, the second waits a second for the first.
        assert_eq!(echo_millis(&end, &[MEGABYTE; 2]).iter().sum::<u128>(), 2000 + 3000);

        fixture.network.set_bandwidth(node.name(), "server", None);
        assert_eq!(echo_millis(&end, &[MEGABYTE]), [0]);
    });
}
