//! What the harness makes of a call that returns `ErrTimedOut`.
//!
//! The test fails whether the call has used up its time or gives up early, because the history
//! tolerates an operation without an answer.

use std::time::Duration;

use kvapi::{Clerk, Error, Version};
use labrt::Instant;
use tester::kv::KvHarness;

use crate::service::{Delivery, Flaw, kv_cluster};
use crate::support::{assert_contains, simulate_without_pauses};

/// A clerk that sends nothing, and gives up `time_left` before its deadline.
struct IdleClerk {
    time_left: Duration,
}

impl IdleClerk {
    fn give_up(&self, deadline: Instant) -> Error {
        labrt::sleep(deadline - labrt::now() - self.time_left);
        Error::TimedOut
    }
}

impl Clerk for IdleClerk {
    fn get_until(&self, deadline: Instant, _: &str) -> Result<(String, Version), Error> {
        Err(self.give_up(deadline))
    }

    fn put_until(&self, deadline: Instant, _: &str, _: &str, _: Version) -> Result<(), Error> {
        Err(self.give_up(deadline))
    }
}

/// The report of a test that ignores the result of its only Get, whose clerk gives up this early.
fn report_of_timeout(time_left: Duration) -> String {
    let outcome = simulate_without_pauses(move || {
        let cluster = kv_cluster(Delivery::Reliable, Flaw::None);
        let random_keys = false;
        let harness = KvHarness::new(cluster, move |_, _| IdleClerk { time_left }, random_keys);
        let _ = harness.get(&harness.make_clerk(), "k");
    });
    outcome.verdict.report().to_owned()
}

#[test]
fn a_call_that_times_out_fails_the_test_whenever_it_returns() {
    for millis in [0, 1, 200] {
        assert_contains(&report_of_timeout(Duration::from_millis(millis)), "has had no answer");
    }
    for millis in [201, 59_000] {
        assert_contains(&report_of_timeout(Duration::from_millis(millis)), "before its deadline");
    }
}
