//! When a clerk retries, and which answers a retry does not make uncertain.
//!
//! These tests use the strict harness. It compares the result of each Put with the replies that the
//! clerk has received, and fails the test if the result follows from none of them.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use labrpc::LinkFaults;
use labrt::Instant;
use tester::kv::check_result;
use tester::safety::violation;
use tester::{Group, TestOptions, assert_eq, fatal, lab_test};

use super::any_workload::EARLY_MARGIN;
use crate::harness::{Network, set_up_strict};

const KEY: &str = "k";

/// Only `ErrVersion` becomes `ErrMaybe` after a retry. Catches: a clerk that does the same with
/// `ErrNoKey`, or with a success.
#[test]
fn a_missing_key_is_reported_after_a_retry_2() {
    // With these numbers, the network makes the clerk retry several Puts of each kind.
    const FAILING_PUTS: u64 = 40;
    const SUCCEEDING_PUTS: u64 = 60;

    lab_test!(|| {
        let harness = set_up_strict("Puts of a missing key", Network::Unreliable);
        let clerk = harness.make_clerk();

        // Keys are never deleted, so no copy of a Put can have changed a key that is still missing.
        for _ in 0..FAILING_PUTS {
            let result = harness.put_json(&clerk, KEY, &0, Version::new(1));
            check_result("a Put at version 1 of a missing key", result, Err(Error::NoKey));
        }

        // `ErrMaybe` is right after a lost reply, but not after a lost request. Only the harness
        // knows which it was, so the check is left to it.
        for version in 0..SUCCEEDING_PUTS {
            let _ = harness.put_json(&clerk, KEY, &version, Version::new(version));
        }
        harness.cleanup();
    });
}

/// The network reports a request as lost if its reply has not come after this time.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// With this latency, each request reaches the server, but its reply is too late.
const LATENCY: Duration = Duration::from_millis(300);
/// The time from a call to its deadline.
const CALL_TIME: Duration = Duration::from_secs(10);
/// A clerk that pauses for the guide's 100 ms sends 16 requests in that time. This bound allows
/// twice that pause.
const MIN_REQUESTS: u64 = 14;

/// Every request fails, and the server counts the retries. Catches: a pause that keeps growing.
#[test]
fn a_clerk_pauses_only_briefly_2() {
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::verdicts::require_simulator("time a clerk's pauses");
        let harness = set_up_strict("many retries in a row", Network::Reliable);
        let clerk = harness.make_clerk();
        let servers = harness.cluster().group(0);
        clerk.client().set_links(&LinkFaults {
            latency: LATENCY,
            patience: Some(REQUEST_TIMEOUT),
            ..LinkFaults::default()
        });

        check_retries(&servers, "Get", |deadline| clerk.get_until(deadline, KEY).map(drop));
        check_retries(&servers, "Put", |deadline| {
            clerk.put_until(deadline, KEY, "v", Version::ZERO)
        });
        harness.cleanup();
    });
}

/// Makes a call that must time out, and checks how many requests it has sent to the only server.
pub fn check_retries(
    servers: &Group,
    method: &str,
    call: impl FnOnce(Instant) -> Result<(), Error>,
) {
    let count_before = servers.rpc_count(0);
    let called_at = labrt::now();
    let result = call(called_at + CALL_TIME);
    let elapsed = called_at.elapsed();
    if result.is_ok() {
        violation!("a {method} that gets no reply gave OK, expected ErrTimedOut");
    }
    assert_eq!(result, Err(Error::TimedOut), "a {method} that gets no reply");

    // The last request may still be on its way.
    labrt::sleep(REQUEST_TIMEOUT);
    let sent = servers.rpc_count(0) - count_before;
    if sent >= MIN_REQUESTS {
        return;
    }

    // The count says something about the pauses only if the call has used all its time.
    if elapsed + EARLY_MARGIN < CALL_TIME {
        fatal!(
            "a {method} was given {} s, but returned ErrTimedOut after {:.1} s and {sent} \
             requests; this breaks the rule \"a clerk retries until its deadline\"\n\
             hint: does the clerk limit its attempts, or give up before a long pause?",
            CALL_TIME.as_secs(),
            elapsed.as_secs_f64()
        );
    }
    fatal!(
        "a {method} has sent only {sent} requests in {} s, although each failed within {} ms; this \
         breaks the rule \"a clerk pauses for at most 100 ms before a retry\"",
        CALL_TIME.as_secs(),
        REQUEST_TIMEOUT.as_millis()
    );
}
