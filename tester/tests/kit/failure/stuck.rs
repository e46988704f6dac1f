//! The report of a run whose retries are too many to trace shows how it got stuck.
//!
//! Made-up messages and events stand in for the retries, because they use up the report's budget
//! at a fraction of the cost.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use labrt::events::{self, Fault};
use tester::safety::{Finding, Findings};

use super::{listed_file, read};
use crate::service::{Delivery, Flaw, kv_cluster, kv_harness};
use crate::support::{assert_contains, run_test};

const SECOND: Duration = Duration::from_secs(1);

/// A run with this many messages cannot be traced at all.
const TOO_MANY_MESSAGES: usize = 120_000;

fn send_messages(count: usize) {
    for _ in 0..count {
        labrt::sim::message("retry", &[]);
    }
}

/// A Get hangs from second 1 until its timeout. `add_load` runs in the middle of that minute.
fn hang_in_get(add_load: fn()) {
    let harness = kv_harness(kv_cluster(Delivery::Reliable, Flaw::None));
    let clerk = harness.make_clerk();
    labrt::sleep(SECOND);
    harness.cluster().group(0).shutdown();
    labrt::after(30 * SECOND, add_load);
    let _ = harness.get(&clerk, "k");
}

#[test]
fn a_run_that_is_too_long_to_trace_shows_the_first_attempt_and_counts_the_retries() {
    let judgement = run_test("stuck_get", || hang_in_get(|| send_messages(TOO_MANY_MESSAGES)));

    let report = &judgement.text;
    assert_contains(report, "how the run got stuck:");
    assert_contains(report, "1.0000 s  clerk 0 sends S0 Get");
    assert_contains(report, "it never arrives; its next ");
    assert_contains(report, "out of budget: the log covers only 0.0 to 3.0 s");
    assert_contains(&read(&listed_file(&judgement, "log")), "clerk 0: get(k)");
}

#[test]
fn a_trace_that_has_lost_the_onset_still_tells_the_end() {
    let judgement = run_test("stuck_get_with_end", || {
        hang_in_get(|| {
            // These leave a budget of 10,000 events.
            send_messages(100_000);
            for _ in 0..10_000 {
                events::emit(|| Fault::DropsReply);
            }
        });
    });

    let (onset, end) = judgement.text.split_once("the last events before the failure:").unwrap();
    assert_contains(onset, "clerk 0 has called S0, and got");
    assert_contains(onset, "1.0000 s  clerk 0 sends S0 Get");
    assert_contains(end, "out of budget: the log covers only 0.0 to 3.0 s");
}

/// Without any operation in a history, a server stops at second 10, and the test waits in `hang`.
fn report_of_hang(name: &'static str, hang: fn()) -> String {
    let judgement = run_test(name, move || {
        let cluster = kv_cluster(Delivery::Reliable, Flaw::None);
        labrt::sleep(10 * SECOND);
        cluster.group(0).shutdown();
        labrt::after(30 * SECOND, || send_messages(TOO_MANY_MESSAGES));
        hang();
    });
    judgement.text
}

#[test]
fn a_run_without_a_history_is_traced_until_the_test_began_to_wait() {
    let report = report_of_hang("stuck_waiting", || {
        labrt::sleep(SECOND);
        labrt::sleep(1000 * SECOND);
    });

    assert_contains(&report, "how the run got stuck:");
    assert_contains(&report, "out of budget: the log covers only 0.0 to 13.0 s");
}

#[test]
fn a_test_that_polls_in_vain_is_traced_until_its_last_fault() {
    let report = report_of_hang("stuck_polling", || {
        loop {
            labrt::sleep(SECOND);
        }
    });

    assert_contains(&report, "how the run got stuck:");
    assert_contains(&report, "out of budget: the log covers only 0.0 to 12.0 s");
}

/// Fails at second 60 with a finding that is stuck since second 1. Its retries come at `load_at`.
fn fail_with_finding(load_at: Duration) {
    labrt::after(load_at, || send_messages(TOO_MANY_MESSAGES));
    labrt::after(SECOND, || events::emit(|| Fault::DropsReply));
    labrt::sleep(60 * SECOND);

    let finding = Finding::new("a call returns", "it hangs")
        .stuck_since(SECOND)
        .step(SECOND / 2, ["client-0"], "the cause")
        .step(60 * SECOND, ["client-0"], "it still waits");
    Findings::of_run().fail(finding)
}

#[test]
fn the_log_ends_sooner_if_the_first_retries_cost_too_much() {
    let report = run_test("stuck_with_many", || fail_with_finding(2 * SECOND)).text;

    let (traced, untraced) = report.split_once("the log ends here").expect(&report);
    assert_contains(traced, "0.5000 s  the cause");
    assert_contains(untraced, "60.0000 s  it still waits");
    assert_contains(untraced, "out of budget: the log covers only 0.0 to 1.1 s");
}

#[test]
fn a_finding_keeps_its_steps_if_not_even_the_onset_can_be_traced() {
    let report = run_test("stuck_late", || fail_with_finding(SECOND / 2)).text;

    assert_contains(&report, "0.5000 s  the cause");
    assert_contains(&report, "out of budget: the run is too long to repeat");
}

#[test]
fn an_onset_that_does_not_repeat_gets_no_story() {
    let runs = AtomicU64::new(0);
    let judgement = run_test("stuck_differently", move || {
        labrt::sleep(Duration::from_millis(runs.fetch_add(1, Ordering::SeqCst)));
        fail_with_finding(30 * SECOND);
    });

    assert_contains(&judgement.text, "NOT REPEATABLE");
    assert!(!judgement.text.contains("the cause"), "{}", judgement.text);
}
