//! Verdicts on histories of the service with Put, Append and Get.
//!
//! Most histories are written by hand, on one key: `append(1, 10..15, "a")` is an Append by client
//! 1 that is called at time 10 and returns at 15. For a Get, the text is what it has returned.

mod random;

use std::assert_matches;
use std::ops::Range;
use std::time::Duration;

use kvapi::{Error, Version};
use labrt::Instant;
use tester::kv::append::AppendHarness;
use tester::kv::{Answer, Legality, Op, Request, judge_append_history, judge_history};
use tester::lab_test;

use crate::service::{Delivery, Flaw, kv_cluster};
use crate::support::{assert_contains, report_of};

fn op(client: i64, time: Range<u64>, request: Request, answer: Answer) -> Op {
    let returned = Some((Instant::from_nanos(time.end), answer));
    Op { client, request, call: Instant::from_nanos(time.start), returned }
}

fn get(client: i64, time: Range<u64>, value: &str) -> Op {
    op(client, time, Request::Get { key: "k".into() }, Answer::Text(value.into()))
}

fn put(client: i64, time: Range<u64>, value: &str) -> Op {
    op(client, time, Request::Set { key: "k".into(), value: value.into() }, Answer::Done)
}

fn append(client: i64, time: Range<u64>, value: &str) -> Op {
    op(client, time, Request::Append { key: "k".into(), value: value.into() }, Answer::Done)
}

fn is_illegal(ops: &[Op]) -> bool {
    matches!(judge_append_history(ops), Legality::Illegal(_))
}

// ---- hand-written histories ----

#[test]
fn sequential_operations_take_effect_once_and_in_order() {
    let history = [
        get(0, 0..5, ""),
        append(0, 10..15, "a"),
        append(0, 20..25, "b"),
        get(0, 30..35, "ab"),
        put(0, 40..45, "c"),
        get(0, 50..55, "c"),
    ];
    assert_eq!(judge_append_history(&history), Legality::Legal);

    let ending_in = |value| [&history[..5], &[get(0, 50..55, value)]].concat();
    assert!(is_illegal(&ending_in("abc")));
    assert!(is_illegal(&ending_in("cc")));
    assert!(is_illegal(&[append(0, 0..5, "a"), get(0, 10..15, "aa")]), "executed twice");
    assert!(is_illegal(&[append(0, 0..5, "a"), get(0, 10..15, "")]), "stale");
}

/// Fifty concurrent writers and one Get at the end. The Get shows the order of the writes, so the
/// verdict comes at once.
#[test]
fn many_overlapping_appends_are_judged_by_the_last_get() {
    const READER: i64 = 99;
    let mut writes = vec![put(READER, 0..5, "")];
    writes.extend((0..50).map(|client| append(client, 10..100, &format!("<{client}>"))));
    let ending_in = |value: &str| [&writes[..], &[get(READER, 110..115, value)]].concat();

    let reversed: String = (0..50).rev().map(|client| format!("<{client}>")).collect();
    assert_eq!(judge_append_history(&ending_in(&reversed)), Legality::Legal);
    assert!(is_illegal(&ending_in(&reversed.replace("<7>", "<7><7>"))), "one executed twice");
    assert!(is_illegal(&ending_in(&reversed.replace("<7>", ""))), "one lost");

    // An Append that has ended before the others began cannot come last.
    let mut history = ending_in(&reversed);
    history[1] = append(0, 6..9, "<0>");
    assert!(is_illegal(&history), "order against real time");
}

/// A write with an unknown result may have been executed once, at any time, or not at all.
#[test]
fn an_uncertain_append_may_or_may_not_be_there() {
    let uncertain = |seen| {
        let mut unknown = append(0, 0..5, "a");
        unknown.returned = Some((Instant::from_nanos(5), Answer::Failed(Error::Maybe)));
        [unknown, append(0, 10..15, "b"), get(0, 20..25, seen)]
    };

    for seen in ["ab", "b", "ba"] {
        assert_eq!(judge_append_history(&uncertain(seen)), Legality::Legal, "{seen}");
    }
    assert!(is_illegal(&uncertain("aba")));
    assert!(is_illegal(&uncertain("a")));
}

/// Each checker returns "undecided" for operations that its service does not have.
#[test]
fn the_other_services_operations_are_undecided() {
    let request = Request::Put { key: "k".into(), value: "v".into(), version: Version::ZERO };
    let versioned = op(0, 0..5, request, Answer::Done);
    assert_eq!(judge_history(std::slice::from_ref(&versioned)), Legality::Legal);
    assert_matches!(judge_append_history(&[versioned]), Legality::Undecided(_));
    assert_matches!(judge_history(&[append(0, 0..5, "a")]), Legality::Undecided(_));
}

// ---- histories that the harness records ----

/// A clerk that answers at once, and remembers nothing.
struct Forgetful;

impl kvapi::append::Clerk for Forgetful {
    fn get_until(&self, _: Instant, _key: &str) -> Result<String, Error> {
        Ok(String::new())
    }

    fn put_until(&self, _: Instant, _key: &str, _value: &str) -> Result<(), Error> {
        Ok(())
    }

    fn append_until(&self, _: Instant, _key: &str, _value: &str) -> Result<(), Error> {
        Ok(())
    }
}

fn forgetful_harness() -> AppendHarness {
    AppendHarness::new(kv_cluster(Delivery::Reliable, Flaw::None), |_, _| Forgetful)
}

/// If the clock stands still, a nanosecond is added to the next time stamp. Otherwise successive
/// operations would count as overlapping. For example, a Get that began after the end of a Put, at
/// the same virtual time, must find its value.
#[test]
fn stamps_keep_the_order_of_what_happened_at_one_time() {
    let stale = |gap: u64| [put(0, 10..20, "new"), get(1, 20 + gap..30, "")];
    assert_eq!(judge_append_history(&stale(0)), Legality::Legal, "they may overlap");
    assert!(is_illegal(&stale(1)), "one after the other");

    // The test harness creates such time stamps, so it detects a service that forgets a write even
    // if no time passes.
    lab_test!(|| {
        let harness = forgetful_harness();
        let writer = harness.make_clerk();
        let reader = harness.make_clerk();

        let begun = labrt::now();
        harness.put(&writer, "k", "new");
        assert_eq!(harness.get(&reader, "k"), "");
        if labrt::is_simulated() {
            assert_eq!(begun.elapsed(), Duration::ZERO);
        }
        assert!(is_illegal(&harness.log().ops()));
        harness.leave_unchecked("k");
    });
}

/// The report of a test that runs `body` on a service that forgets all writes. The test cleans up
/// only the cluster, so it never asks the harness for a final check of the history.
fn report_of_forgetful_service(body: fn(&AppendHarness)) -> String {
    report_of(move || {
        let harness = forgetful_harness();
        body(&harness);
        harness.cluster().end();
        harness.cluster().cleanup();
    })
}

#[test]
fn a_history_is_checked_when_its_test_returns() {
    let report = report_of_forgetful_service(|harness| {
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "lost");
        harness.check_porcupine();
        harness.get(&clerk, "k");
    });
    assert!(report.contains("history is not linearizable"), "{report}");
}

#[test]
fn a_look_at_the_history_does_not_replace_its_check() {
    let report = report_of_forgetful_service(|harness| {
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "lost");
        harness.get(&clerk, "k");
        assert_eq!(harness.log().ops().len(), 2);
    });
    assert_contains(&report, "history is not linearizable");
}

#[test]
fn unrecorded_writes_do_not_prevent_the_check_of_other_keys() {
    let report = report_of_forgetful_service(|harness| {
        let clerk = harness.make_clerk();
        harness.cluster().make_client();
        harness.leave_unchecked("other");
        clerk.bare().put_until(labrpc::NEVER, "other", "").unwrap();
        harness.put(&clerk, "k", "lost");
        harness.get(&clerk, "k");
    });
    assert_contains(&report, "history is not linearizable");
    assert_contains(&report, "call `leave_unchecked`");
}

/// The Get is right, but only the unrecorded Put explains it.
#[test]
fn a_key_with_unrecorded_writes_can_be_left_unchecked() {
    let report = report_of_forgetful_service(|harness| {
        let clerk = harness.make_clerk();
        harness.leave_unchecked("k");
        harness.put(&clerk, "k", "overwritten");
        clerk.bare().put_until(labrpc::NEVER, "k", "").unwrap();
        harness.get(&clerk, "k");
    });
    assert_eq!(report, "");
}
