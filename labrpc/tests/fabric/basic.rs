//! One caller and one server on a reliable network. Names such as `TestBasic` refer to the course's
//! tests in Go. The server's `record_number` stores its argument and replies `handler2-<number>`.
//!
//! A [`Fixture`] is a network with one test server, and an *end* is a client's connection to it.
//! `on_both_backends` runs a test on real threads, and under several seeds in the simulator.

use std::collections::BTreeSet;
use std::time::Duration;

use labrpc::CallError;

use crate::junk::{Fixture, JunkArgs, ParseNumber, TakeBoxed, TakeByValue, record_number};
use crate::{in_simulator, ms, on_both_backends, thread_slack};

/// TestBasic: two methods of one service.
#[test]
fn each_method_reaches_its_handler() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");
        assert_eq!(record_number(&end, 111).unwrap(), "handler2-111");
        assert_eq!(end.call::<ParseNumber>(&"9099".into()).unwrap(), 9099);
    });
}

/// TestTypes: arguments behind a pointer, and by value.
#[test]
fn arguments_may_be_boxed() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");
        assert_eq!(end.call::<TakeBoxed>(&Box::default()).unwrap().x, "pointer");
        assert_eq!(end.call::<TakeByValue>(&JunkArgs::default()).unwrap().x, "no pointer");
    });
}

/// TestDisconnect: requests of an end reach no server until the end is enabled.
#[test]
fn a_disabled_end_reaches_no_server() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let end = fixture.disabled_end("end");

        let start = labrt::now();
        assert_eq!(record_number(&end, 111), Err(CallError::NoReply));
        assert!(start.elapsed() < ms(100) + thread_slack(), "took {:?}", start.elapsed());

        fixture.network.enable("end", true).unwrap();
        assert_eq!(end.call::<ParseNumber>(&"9099".into()).unwrap(), 9099);
        assert_eq!(fixture.junk.recorded_numbers(), [], "the first call must not have run");
    });
}

/// A reliable simulated call takes 0.1 to 0.5 ms in each direction, and the time varies.
#[test]
fn a_simulated_call_takes_time() {
    in_simulator(|| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");

        let mut times = BTreeSet::new();
        for number in 0..100 {
            let start = labrt::now();
            record_number(&end, number).unwrap();
            let took = start.elapsed();
            assert!(took >= 2 * micros(100) && took <= 2 * micros(500), "took {took:?}");
            times.insert(took);
        }

        // The round trips must spread over their range, on both sides of its middle at 600 µs.
        assert!(times.len() > 50, "{} different times", times.len());
        assert!(*times.first().unwrap() < micros(500) && *times.last().unwrap() > micros(700));
    });
}

/// TestBenchmark: many calls, one after another. There is no time limit, but every reply must be
/// correct.
#[test]
fn many_calls_in_a_row_succeed() {
    let make_calls = |count: i32| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");
        let start = labrt::now();
        for _ in 0..count {
            assert_eq!(record_number(&end, 111).unwrap(), "handler2-111");
        }
        println!("{:?} for {count} calls", start.elapsed());
    };

    // Threads get fewer calls, because they are slower than the simulator.
    make_calls(10_000);
    labrt::sim::run(labrt::sim::Config::new(1), move || make_calls(100_000)).result.unwrap();
}

fn micros(micros: u64) -> Duration {
    Duration::from_micros(micros)
}
