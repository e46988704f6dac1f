//! The report of a stuck service finds the cause, however long ago it was.
//!
//! The harness keeps a journal of all calls for that. An *operator* is a background task that
//! `Harness::repeat` runs. Its clerks are *flaky*: they let some calls time out on purpose.

use std::time::Duration;

use rsm::exactly_once::{CallError, Service};
use rsm::queries::Queries;
use serde::{Deserialize, Serialize};
use service_tester::Harness;
use tester::nemesis::{self, Schedule};

use crate::support::run_test;

/// The two requests of a [`Lock`].
const ACQUIRE: bool = true;
const RELEASE: bool = false;

/// A lock. A query returns whether it is held.
#[derive(Default, Serialize, Deserialize)]
struct Lock(bool);

impl rsm::StateMachine for Lock {
    type Request = bool;
    type Reply = ();

    fn do_op(&mut self, is_held: bool) {
        self.0 = is_held;
    }
}

impl Service for Lock {
    const NAME: &'static str = "Lock";
}

impl Queries for Lock {
    type Query = ();
    type Answer = bool;

    fn query(&self, (): &()) -> Option<bool> {
        Some(self.0)
    }
}

/// A schedule of 3 s, with one client, one operation and one random fault.
fn short_schedule() -> Schedule {
    let mut limits = nemesis::Limits::default();
    limits.servers = vec![3];
    limits.crowds = false;
    limits.duration_ms = 3000..=3000;
    limits.clients = 1..=1;
    limits.operations = 1..=1;
    limits.faults = 1..=1;
    nemesis::schedule(&limits)
}

/// The operator gives up after its first timeout of a release, and a client waits for the lock.
#[test]
fn the_report_of_a_stuck_service_shows_the_injected_timeout_that_was_ignored() {
    let body = || {
        // The clerks must still be flaky after the operator's pause of 4 s.
        let schedule = Schedule { duration_ms: 6000, ..short_schedule() };
        let harness = Harness::with_queries(&schedule, |_| Lock::default());
        let steady = harness.clerk();

        let mut has_given_up = false;
        harness.repeat(move |flaky| {
            if has_given_up {
                return Ok(());
            }
            steady.call(ACQUIRE)?;
            if flaky[0].call(RELEASE).is_ok() {
                return Ok(());
            }

            // Leave the lock held, even if a delayed copy of the release arrives.
            has_given_up = true;
            labrt::sleep(Duration::from_secs(4));
            steady.call(ACQUIRE)?;

            // Provoke another timeout, too many calls after the last change to be shown as its
            // neighbour.
            for _ in 0..4 {
                steady.query(())?;
            }
            while flaky[0].query(()).is_ok() {}
            Ok::<(), CallError>(())
        });
        let idle_client = || ();
        harness.run(&schedule, || idle_client);

        // Much later, a client waits for the lock in vain.
        labrt::sleep(Duration::from_secs(5));
        let clerk = harness.clerk();
        nemesis::within(Duration::from_secs(6), "it is held", || {
            clerk.query(()) == Ok(Some(false))
        });
    };

    let report = run_test("stuck_lock", body).text;
    for expected in [
        "in the last 5 s, the test has called only these",
        "not counting the timeouts of flaky clerks",
        "operator 1 to G0: false → TimedOut, from a flaky clerk",
        "operator 1 to G0: query () → TimedOut, from a flaky clerk",
        "operator 1 to G0: true → ()\n             * G0 would now answer query () with true",
    ] {
        assert!(report.contains(expected), "{expected}\n{report}");
    }

    // The log, like the story, calls both clerks of the operator by its name.
    let log = report.lines().find_map(|line| line.strip_prefix("  log: ")).unwrap();
    let log = std::fs::read_to_string(log).unwrap();
    assert!(log.contains("delayed copy") && log.matches("operator 1").count() > 1, "{report}");
}

/// Two clerks wait for the lock to be taken. The first to begin its operation is the last to call.
#[test]
fn the_calls_in_a_report_are_those_of_the_clerk_in_its_first_line() {
    let body = || {
        let harness = Harness::with_queries(&short_schedule(), |_| Lock::default());
        let history = tester::History::new(harness.cluster(), crate::history::Slow);
        for pause in [2, 0].map(Duration::from_secs) {
            let history = history.clone();
            let client = history.new_client();
            let clerk = harness.clerk();
            tester::spawn(move || {
                history.record(client, (), |()| {
                    labrt::sleep(pause);
                    while clerk.query(())? != Some(true) {
                        labrt::sleep(Duration::from_millis(200));
                    }
                    Ok::<(), CallError>(())
                })
            });
            labrt::sleep(Duration::from_millis(100));
        }
        nemesis::within(Duration::from_secs(9), "it is free", || false);
    };

    let report = run_test("two_waiters", body).text;
    assert!(report.contains("it is free; clerk 0 has waited since"), "{report}");
    assert!(report.contains("in the last 5 s, clerk 0 has called only these"), "{report}");
}
