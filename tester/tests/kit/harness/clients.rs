//! The harness fails a test whose clients wait too long, or get errors without a fault.
//!
//! `start_groups(n)` starts a harness with `n` groups of three servers, which keep a counter for
//! each key. The limit on waiting applies while a *nemesis* executes a schedule, so the tests start
//! one without faults. `Dawdle(n)` is a request that takes `n` seconds to execute.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use labrt::future::block_on;
use rsm::exactly_once::{CallError, Requester as _};
use service_tester::TestClerk;

use super::{Counts, Dawdle, Increment, faultless_schedule, start_groups};
use crate::support::{assert_fails, assert_passes};

/// Waits for a key of group 0, and then sends a slow request to group 1.
fn wait_and_call(wait: Duration, request: Dawdle) {
    let harness = start_groups(2);
    let nemesis = harness.nemesis(&faultless_schedule());
    let clerks = harness.clerks();

    // Nobody writes key 1, so this waits until its timeout, which is no fault of the service.
    assert!(clerks[0].wait_within(wait, 1).is_err());
    clerks[1].request(request).unwrap();
    nemesis.finish();
    harness.end();
}

#[test]
fn a_wait_of_ten_seconds_passes() {
    assert_passes(|| wait_and_call(Duration::from_secs(10), Dawdle(1)));
}

#[test]
fn a_call_of_ten_seconds_fails_the_test() {
    let expected = "waiting time exceeded in G1: a call of client 1 to group 1 has waited";
    assert_fails(expected, || wait_and_call(Duration::from_secs(1), Dawdle(10)));
}

/// Passes a clerk that reaches no server to `use_clerk`, while the limit on waiting applies.
fn with_disconnected_clerk(use_clerk: fn(&TestClerk<Counts>)) {
    let harness = start_groups(1);
    let nemesis = harness.nemesis(&faultless_schedule());
    let clerk = harness.clerk();
    clerk.client().disconnect_all();

    use_clerk(&clerk);
    nemesis.finish();
}

#[test]
fn async_calls_and_queries_are_timed_too() {
    const TOO_LONG: Duration = Duration::from_secs(10);

    assert_fails("a call of client 0 to group 0 has waited", || {
        with_disconnected_clerk(|clerk| {
            let _ = block_on(clerk.request_async_within(TOO_LONG, Increment(1)));
        });
    });
    assert_fails("a query of client 0 to group 0 has waited", || {
        with_disconnected_clerk(|clerk| {
            let _ = block_on(clerk.query_async_within(TOO_LONG, 1));
        });
    });
}

/// A *flaky* clerk lets a few calls time out on purpose. Some of those requests still arrive later,
/// and others are lost.
#[test]
fn a_flaky_clerk_times_out_only_during_faults_and_its_requests_arrive_late() {
    const CALLS: u64 = 500;

    assert_passes(|| {
        let harness = start_groups(1);
        let clerk = &harness.flaky_clerks()[0];

        // Each of the three phases increments a key of its own.
        let increments =
            |key| (0..CALLS).map(|_| clerk.request(Increment(key))).collect::<Vec<_>>();
        assert!(increments(0).iter().all(Result::is_ok));

        // While a nemesis runs, 1 to 6 percent of the calls time out.
        let nemesis = harness.nemesis(&faultless_schedule());
        let errors: Vec<_> = increments(1).into_iter().filter_map(Result::err).collect();
        assert!((5..30).contains(&errors.len()), "{errors:?}");
        assert!(errors.iter().all(|error| *error == CallError::TimedOut), "{errors:?}");

        // The count still grows after the last call, but never reaches the number of calls.
        let early = harness.clerk().query(1).unwrap();
        nemesis.finish();
        let late = clerk.query(1).unwrap();
        assert!(early < late, "no request is late: {early:?}");
        assert!(late < Some(CALLS), "no request is lost");

        assert!(increments(2).iter().all(Result::is_ok));
        harness.end();
    });
}

#[test]
fn a_repeated_operation_runs_until_the_end_and_may_fail_during_faults() {
    assert_passes(|| {
        let harness = start_groups(1);
        let errors = Arc::new(AtomicU64::new(0));
        harness.repeat({
            let errors = Arc::clone(&errors);
            move |clerks| {
                let reply = clerks[0].request(Increment(1));
                if reply.is_err() {
                    errors.fetch_add(1, Ordering::SeqCst);
                }
                reply
            }
        });
        harness.nemesis(&faultless_schedule()).finish();
        harness.end();

        let count = harness.clerk().query(1).unwrap();
        assert!(errors.load(Ordering::SeqCst) > 1 && count > Some(50), "{errors:?}, {count:?}");

        // After `end`, the operation is no longer repeated.
        labrt::sleep(Duration::from_secs(2));
        assert_eq!(harness.clerk().query(1), Ok(count));
    });
}

#[test]
fn a_repeated_operation_may_not_fail_without_a_fault() {
    assert_fails("the repeated operation fails without a fault: \"broken\"", || {
        start_groups(1).repeat(|_| Err::<(), _>("broken"));
        labrt::sleep(Duration::from_secs(1));
    });
}

#[test]
fn a_client_that_never_finishes_fails_the_test() {
    assert_fails("a client is still waiting for a reply", || {
        let harness = start_groups(1);
        harness.run(&faultless_schedule(), || {
            let clerk = harness.clerk();
            move || _ = clerk.wait(1)
        });
    });
}
