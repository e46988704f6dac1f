//! The report of a stuck service finds the cause, however long ago it was.
//!
//! The harness keeps a journal of all calls for that. An *operator* is a background task that
//! `Harness::repeat` runs. Its clerks are *flaky*: they let some calls time out on purpose.
//!
//! Each test here reads the report of an inner test. That one fails in `nemesis::within`, which
//! waits a limited time for a condition. Reports show a call as `caller to group: request → reply`.

use std::time::Duration;

use rsm::exactly_once::{CallError, Service};
use rsm::queries::Queries;
use serde::{Deserialize, Serialize};
use service_tester::{Harness, TestClerk};
use tester::nemesis::{self, Schedule};

use super::small_limits;
use crate::support::{assert_contains, run_test};

/// The two requests of a [`Lock`]. A request simply says whether the lock is held from now on.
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
    let mut limits = small_limits();
    limits.duration_ms = 3000..=3000;
    limits.clients = 1..=1;
    limits.operations = 1..=1;
    limits.faults = 1..=1;
    nemesis::schedule(&limits)
}

// ---- a timeout that was ignored ----

/// An operator that acquires and releases the lock. Its bug is that it gives up as soon as a
/// release times out.
struct CarelessOperator {
    /// A clerk that is not flaky, for the calls that must succeed.
    steady: TestClerk<Lock>,
    has_given_up: bool,
}

impl CarelessOperator {
    fn run_round(&mut self, flaky: &TestClerk<Lock>) -> Result<(), CallError> {
        if self.has_given_up {
            return Ok(());
        }

        self.steady.call(ACQUIRE)?;
        if flaky.call(RELEASE).is_err() {
            self.has_given_up = true;
            self.leave_lock_held()?;
            self.provoke_unrelated_timeout(flaky)?;
        }
        Ok(())
    }

    /// A delayed copy of the release may still arrive, so this waits, and then acquires again.
    fn leave_lock_held(&self) -> Result<(), CallError> {
        labrt::sleep(Duration::from_secs(4));
        self.steady.call(ACQUIRE)
    }

    /// The report shows the calls next to the last change of state anyway. This timeout comes
    /// several calls later, so it appears only if the report looks for timeouts.
    fn provoke_unrelated_timeout(&self, flaky: &TestClerk<Lock>) -> Result<(), CallError> {
        for _ in 0..4 {
            self.steady.query(())?;
        }
        while flaky.query(()).is_ok() {}
        Ok(())
    }
}

/// A test that fails because its operator has left the lock held.
fn wait_for_abandoned_lock() {
    // The clerks must still be flaky after the operator's pause of 4 s.
    let schedule = Schedule { duration_ms: 6000, ..short_schedule() };
    let harness = Harness::with_queries(&schedule, |_| Lock::default());
    let mut operator = CarelessOperator { steady: harness.clerk(), has_given_up: false };
    harness.repeat(move |flaky_clerks| operator.run_round(&flaky_clerks[0]));

    let idle_client = || ();
    harness.run(&schedule, || idle_client);

    // Much later, a client waits for the lock in vain.
    labrt::sleep(Duration::from_secs(5));
    let clerk = harness.clerk();
    let is_free = || clerk.query(()) == Ok(Some(false));
    nemesis::within(Duration::from_secs(6), "it is held", is_free);
}

#[test]
fn the_report_of_a_stuck_service_shows_the_injected_timeout_that_was_ignored() {
    let report = run_test("stuck_lock", wait_for_abandoned_lock).text;
    assert_contains(&report, "in the last 5 s, the test has called only these");
    assert_contains(&report, "not counting the timeouts of flaky clerks");

    // The report shows both timeouts, and the last call that has changed the state.
    let timeout = "TimedOut, from a flaky clerk";
    assert_contains(&report, &format!("operator 1 to G0: {RELEASE} → {timeout}"));
    assert_contains(&report, &format!("operator 1 to G0: query () → {timeout}"));
    let effect = "             * G0 would now answer query () with true";
    assert_contains(&report, &format!("operator 1 to G0: {ACQUIRE} → ()\n{effect}"));

    // The log, like the report, calls both clerks of the operator by its name.
    let log_path = report.lines().find_map(|line| line.strip_prefix("  log: ")).unwrap();
    let log = std::fs::read_to_string(log_path).unwrap();
    assert!(log.contains("delayed copy"), "{report}");
    assert!(log.matches("operator 1").count() > 1, "{report}");
}

// ---- several clerks that wait ----

/// Polls until the lock is held, beginning after `delay`.
fn poll_until_held(clerk: &TestClerk<Lock>, delay: Duration) -> Result<(), CallError> {
    labrt::sleep(delay);
    while clerk.query(())? != Some(true) {
        labrt::sleep(Duration::from_millis(200));
    }
    Ok(())
}

/// A test that fails while two clerks wait for the lock to be taken. Clerk 0 is the first to begin
/// its operation, but the last to call the service.
fn wait_with_two_clerks() {
    let harness = Harness::with_queries(&short_schedule(), |_| Lock::default());
    // The history only tells the report who is waiting, so any model will do.
    let history = tester::History::new(harness.cluster(), crate::history::Slow);

    for delay in [Duration::from_secs(2), Duration::ZERO] {
        let history = history.clone();
        let client = history.new_client();
        let clerk = harness.clerk();
        tester::spawn(move || history.record(client, (), |()| poll_until_held(&clerk, delay)));
        labrt::sleep(Duration::from_millis(100));
    }
    nemesis::within(Duration::from_secs(9), "it is free", || false);
}

#[test]
fn the_calls_in_a_report_are_those_of_the_clerk_in_its_first_line() {
    let report = run_test("two_waiters", wait_with_two_clerks).text;
    assert!(report.contains("it is free; clerk 0 has waited since"), "{report}");
    assert!(report.contains("in the last 5 s, clerk 0 has called only these"), "{report}");
}
