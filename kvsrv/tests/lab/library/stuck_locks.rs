//! The report of a stuck lock shows what happened before the retries, and a slow lock gets none.
//!
//! The tests make the Gets and Puts of a faulty lock by hand.

use std::time::Duration;

use kvapi::{Clerk, Error, Version};
use labrt::Instant;
use tester::kv::{KvHarness, TestClerk};
use tester::verdicts::Backend;
use tester::{TestOptions, fatal};

use super::{assert_in_order, full_report};
use crate::harness::logged_lock::{LoggedClerk, Method, latest_calls};
use crate::harness::{Network, set_up};

const KEY: &str = "l";
/// More rounds than fit into the time limit.
const ENDLESS: usize = 1000;
const SHORT_PAUSE: Duration = Duration::from_millis(200);

/// A clerk that loses the reply to every successful Put.
struct UncertainClerk(TestClerk);

impl Clerk for UncertainClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        self.0.get_until(deadline, key)
    }

    fn put_until(&self, _: Instant, key: &str, value: &str, version: Version) -> Result<(), Error> {
        self.0.put(key, value, version)?;
        Err(Error::Maybe)
    }
}

fn start() -> KvHarness {
    set_up("Test: the report of a lock", Network::Reliable)
}

/// The clerk of a new lock object, whose `acquire` has just been called.
fn begin_acquire(harness: &KvHarness) -> LoggedClerk {
    let clerk = harness.make_clerk();
    let logged = LoggedClerk::new(UncertainClerk(clerk.clone()), clerk.client(), KEY);
    logged.begin_call(Method::Acquire);
    logged
}

/// The same, after `acquire` has made this Put and returned.
fn acquire(harness: &KvHarness, holder: &str, version: u64) -> LoggedClerk {
    let clerk = begin_acquire(harness);
    let _ = clerk.put(KEY, holder, Version::new(version));
    clerk.end_call(None);
    clerk
}

fn poll(clerks: &[&LoggedClerk], rounds: usize, pause: Duration) {
    for _ in 0..rounds {
        labrt::sleep(pause);
        for clerk in clerks {
            let _ = clerk.get(KEY);
        }
    }
}

/// With the long pause, the lock has made too few attempts to count as stuck before the time limit.
#[test]
fn a_lock_that_waits_for_itself_is_shown_with_its_uncertain_put() {
    for (pause, repeats) in [(SHORT_PAUSE, "(50 times"), (Duration::from_secs(7), "(18 times")] {
        let report = full_report("waits_for_itself", move || {
            let harness = start();
            let winner = begin_acquire(&harness);
            let bystander = begin_acquire(&harness);
            let _ = winner.put(KEY, "a", Version::ZERO);
            poll(&[&winner, &bystander], ENDLESS, pause);
        });

        assert_in_order(
            &report,
            &[
                "the lock is stuck: `acquire`",
                "waits for itself?",
                "in clerk 0's `acquire`, Put(l, \"a\", version 0) → ErrMaybe",
                "in clerk 0's `acquire`, Get(l) → \"a\" at version 1",
                repeats,
            ],
        );
    }
}

#[test]
fn a_release_that_never_ends_is_shown_with_its_uncertain_put() {
    let report = full_report("endless_release", || {
        let harness = start();
        let first = acquire(&harness, "a", 0);
        first.begin_call(Method::Release);
        let _ = first.put(KEY, "", Version::new(1));
        acquire(&harness, "b", 2);
        poll(&[&first], ENDLESS, SHORT_PAUSE);
    });

    assert_in_order(
        &report,
        &[
            "the lock is stuck: `release`",
            "may have freed the lock",
            "Put(l, \"\", version 1) → ErrMaybe",
            "clerk 1's `acquire` returns",
            "Get(l) → \"b\" at version 3 (50 times",
        ],
    );
}

#[test]
fn a_release_that_frees_nothing_is_shown_before_the_stuck_acquire() {
    let report = full_report("idle_release", || {
        let harness = start();
        let first = acquire(&harness, "a", 0);
        first.begin_call(Method::Release);
        first.end_call(None);
        poll(&[&begin_acquire(&harness)], ENDLESS, SHORT_PAUSE);
    });

    assert_in_order(&report, &["`release` returns Ok, without a Get or Put", "(50 times"]);
    assert!(!report.contains("hint:"), "{report}");
}

#[test]
fn a_lock_may_wait_for_a_holder_and_for_a_slow_rival() {
    let report = full_report("patient_lock", || {
        let harness = start();
        let holder = acquire(&harness, "a", 0);
        let eager = begin_acquire(&harness);
        let slow = begin_acquire(&harness);
        poll(&[&eager, &slow], 100, SHORT_PAUSE);

        // A lock may serve its clients in order, so one may have to wait while another pauses.
        holder.begin_call(Method::Release);
        holder.end_call(None);
        poll(&[&eager], 100, SHORT_PAUSE);
        poll(&[&slow], 10, Duration::from_secs(3));
        fatal!("the end");
    });
    assert!(!report.contains("the lock is stuck"), "{report}");
}

#[test]
fn a_lock_that_recovers_after_many_retries_passes() {
    let run = tester::verdicts::run(Backend::Sim, 1, &TestOptions::default(), || {
        let harness = start();
        let clerk = begin_acquire(&harness);
        let _ = clerk.put(KEY, "a", Version::ZERO);
        poll(&[&clerk], 100, SHORT_PAUSE);
        clerk.end_call(None);
    });
    assert!(run.verdict.is_pass(), "{}", run.verdict.report());
}

#[test]
fn a_second_holder_whose_put_was_rejected_gets_a_hint() {
    let report = full_report("second_holder", || {
        let harness = start();
        acquire(&harness, "a", 0);
        acquire(&harness, "a", 0);
        fatal!("two holders");
    });
    assert_in_order(&report, &["has acquired the lock without writing it"]);
}

#[test]
fn a_story_has_the_last_operations_of_the_last_calls() {
    let report = full_report("latest_calls", || {
        let harness = start();
        for _ in 0..5 {
            let clerk = begin_acquire(&harness);
            for version in 1..=40 {
                let _ = clerk.put(KEY, "a", Version::new(version));
            }
            clerk.end_call(Some("NotAcquired"));
        }
        latest_calls(KEY).fatal("the end");
    });

    assert_in_order(&report, &["clerk 1's", "after Put(l, \"a\", version 37)", "clerk 4's"]);
    assert!(!report.contains("clerk 0's"), "{report}");
}
