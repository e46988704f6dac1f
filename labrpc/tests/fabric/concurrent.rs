//! Concurrent calls must neither get each other's replies nor delay each other. Names such as
//! `TestConcurrentMany` refer to the course's tests in Go.
//!
//! A [`Fixture`] is a network with one test server, and an *end* is a client's connection to it.
//! `on_both_backends` runs a test on real threads, and under several seeds in the simulator.
//!
//! The server answers `record_number` with `handler2-<number>`. Every call has a number of its own,
//! so a reply that reaches the wrong caller is noticed.

use std::sync::Arc;

use labrt::spawn;

use crate::junk::{Fixture, record_number};
use crate::{happens_within, ms, on_both_backends, thread_slack};

/// The name of the server, which is a number in the course's tests.
const SERVER: i32 = 1000;
const TASKS: i32 = 20;

/// TestConcurrentMany: each task has its own end.
#[test]
fn concurrent_many() {
    const CALLS_PER_TASK: i32 = 10;
    on_both_backends(|| {
        let fixture = Arc::new(Fixture::new(SERVER));

        let mut tasks = Vec::new();
        for caller in 0..TASKS {
            let fixture = Arc::clone(&fixture);
            tasks.push(spawn(move || {
                let end = fixture.end(caller);
                for call in 0..CALLS_PER_TASK {
                    let number = caller * 100 + call;
                    assert_eq!(record_number(&end, number).unwrap(), format!("handler2-{number}"));
                }
            }));
        }
        for task in tasks {
            task.join().unwrap();
        }

        assert_eq!(fixture.network.count(SERVER), Ok((TASKS * CALLS_PER_TASK) as u64));
    });
}

/// TestConcurrentOne: all tasks share one end.
#[test]
fn concurrent_one() {
    on_both_backends(|| {
        let fixture = Fixture::new(SERVER);
        let end = fixture.end("end");

        let mut tasks = Vec::new();
        for number in 100..100 + TASKS {
            let end = end.clone();
            tasks.push(spawn(move || {
                assert_eq!(record_number(&end, number).unwrap(), format!("handler2-{number}"));
            }));
        }
        for task in tasks {
            task.join().unwrap();
        }

        assert_eq!(fixture.junk.recorded_numbers().len(), TASKS as usize);
        assert_eq!(fixture.network.count(SERVER), Ok(TASKS as u64));
    });
}

/// TestRegression1: calls on a disabled end neither delay later calls nor are delivered later.
#[test]
fn calls_on_a_disabled_end_leave_no_trace() {
    on_both_backends(|| {
        let fixture = Fixture::new(SERVER);
        let end = fixture.disabled_end("end");

        let mut tasks = Vec::new();
        for number in 100..100 + TASKS {
            let end = end.clone();
            tasks.push(spawn(move || record_number(&end, number).is_ok()));
        }
        happens_within(ms(100), || fixture.network.total_count() == TASKS as u64);

        // Once the end is enabled, a call succeeds within the course's limit of 30 ms.
        let start = labrt::now();
        fixture.network.enable("end", true).unwrap();
        assert_eq!(record_number(&end, 99).unwrap(), "handler2-99");
        assert!(start.elapsed() <= ms(30) + thread_slack(), "took {:?}", start.elapsed());

        // Even after the earlier calls have returned, none of them has reached the server.
        for task in tasks {
            task.join().unwrap();
        }
        assert_eq!(fixture.junk.recorded_numbers().len(), 1);
        assert_eq!(fixture.network.count(SERVER), Ok(1));
    });
}
