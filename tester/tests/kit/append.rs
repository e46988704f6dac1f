//! Verdicts on histories of the service with Put, Append and Get.
//!
//! Most histories are written by hand, on one key: `append(1, 10..15, "a")` is an Append by client
//! 1 that is called at time 10 and returns at 15. For a Get, the text is what it has returned.

use std::ops::Range;
use std::time::Duration;

use kvapi::{Error, Version};
use labrt::Instant;
use tester::kv::append::AppendHarness;
use tester::kv::{Answer, Legality, Op, Request, judge_append_history, judge_history};
use tester::lab_test;

use crate::service::{Delivery, Flaw, kv_cluster};
use crate::support::report_of;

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
    assert!(matches!(judge_append_history(&[versioned]), Legality::Undecided(_)));
    assert!(matches!(judge_history(&[append(0, 0..5, "a")]), Legality::Undecided(_)));
}

// ---- random histories, against a search over all orders ----

/// When an operation has certainly ended. `None` if it may take effect at any time, or never.
fn certain_end(op: &Op) -> Option<Instant> {
    match op.returned {
        Some((end, Answer::Text(_) | Answer::Done)) => Some(end),
        _ => None,
    }
}

/// The key's value after `op`, or `None` if `op` is a Get that has not returned `before`.
fn value_after(op: &Op, before: &str) -> Option<String> {
    match (&op.request, &op.returned) {
        (Request::Get { .. }, Some((_, Answer::Text(seen)))) if seen.to_string() == before => {
            Some(before.to_owned())
        }
        (Request::Set { value, .. }, _) => Some(value.clone()),
        (Request::Append { value, .. }, _) => Some(format!("{before}{value}")),
        _ => None,
    }
}

/// Whether some order explains `ops` on a key that holds `value`. It tries every order.
fn has_legal_order(ops: &[&Op], value: &str) -> bool {
    let Some(earliest_end) = ops.iter().filter_map(|op| certain_end(op)).min() else { return true };

    for (index, first) in ops.iter().enumerate().filter(|(_, op)| op.call <= earliest_end) {
        let rest = [&ops[..index], &ops[index + 1..]].concat();
        if value_after(first, value).is_some_and(|value| has_legal_order(&rest, &value)) {
            return true;
        }
    }
    false
}

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    /// A Put, then Appends, then a Get. Only here can the checker look ahead.
    PutAppendsGet,
    /// Any mix of writes, some of which have no certain answer.
    Any,
}

/// Generates small random histories.
struct Generator {
    state: u64,
}

impl Generator {
    /// A number below `bound`, from Knuth's linear congruential generator.
    fn below(&mut self, bound: u64) -> u64 {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) % bound // the low bits are the least random
    }

    fn one_in(&mut self, cases: u64) -> bool {
        self.below(cases) == 0
    }

    /// A history of a correct service. Its writes take effect 100 ns apart, but their calls
    /// overlap. Each operation has a client of its own.
    fn correct_history(&mut self, shape: Shape) -> Vec<Op> {
        // Some values repeat, and some are a prefix of another.
        const WORDS: [&str; 5] = ["a", "b", "ab", "aa", ""];

        const EFFECT_INTERVAL: u64 = 100;
        // A call extends up to this far on either side of its effect, and so past two others.
        const MAX_SLACK: u64 = 250;
        // There are at most four writes, so these numbers are free, and all calls end before this.
        const FIRST_READER: i64 = 10;
        const LAST_READER: i64 = 20;
        const END: u64 = 1000;

        let mut ops = Vec::new();
        let mut value = String::new();
        for number in 0..2 + self.below(3) {
            let client = number as i64;
            let effect = EFFECT_INTERVAL * (number + 1);
            let call = (effect - 1).saturating_sub(self.below(MAX_SLACK));
            let end = effect + 1 + self.below(MAX_SLACK);
            let word = WORDS[self.below(WORDS.len() as u64) as usize];

            // An opening Put takes the times 0 and 1, so that it precedes all Appends.
            let mut write = match shape {
                Shape::PutAppendsGet if number == 0 => put(client, 0..1, word),
                Shape::Any if self.one_in(3) => put(client, call..end, word),
                _ => append(client, call.max(2)..end, word),
            };
            value = value_after(&write, &value).expect("a write is always possible");
            // One write in twelve never returns, and one returns `ErrMaybe`.
            match (shape, self.below(12)) {
                (Shape::Any, 0) => write.returned = None,
                (Shape::Any, 1) => {
                    write.returned = Some((Instant::from_nanos(end), Answer::Failed(Error::Maybe)));
                }
                _ => {}
            }
            ops.push(write);

            if self.one_in(2) {
                ops.push(get(
                    FIRST_READER + client,
                    effect + 2..effect + 3 + self.below(200),
                    &value,
                ));
            }
        }

        if shape == Shape::PutAppendsGet || self.one_in(2) {
            ops.push(get(LAST_READER, END..END + 1, &value));
        }
        ops
    }

    /// Changes the answer of the last Get a little. The history may still be legal afterwards.
    fn alter_last_get(&mut self, ops: &mut [Op]) {
        let last_get = ops.iter_mut().rfind(|op| matches!(op.request, Request::Get { .. }));
        let Some(Op { returned: Some((_, Answer::Text(seen))), .. }) = last_get else { return };

        let mut altered = seen.to_string();
        match self.below(4) {
            0 => altered.push('a'),
            1 => drop(altered.pop()),
            2 => altered = altered.chars().rev().collect(),
            _ => altered = altered.replacen("ab", "ba", 1),
        }
        *seen = altered.as_str().into();
    }
}

/// The checker prunes its search by looking ahead to the result of the last Get. Random histories
/// must get the same verdict from it as when all orders are tried.
#[test]
fn the_look_ahead_changes_no_verdict() {
    let mut generator = Generator { state: 7 };
    let mut legal = 0;
    let mut illegal_with_look_ahead = 0;

    for number in 0..6_000 {
        let shape = if number % 2 == 0 { Shape::PutAppendsGet } else { Shape::Any };
        let mut ops = generator.correct_history(shape);
        if generator.one_in(2) {
            generator.alter_last_get(&mut ops);
        }

        let verdict = judge_append_history(&ops);
        if has_legal_order(&Vec::from_iter(&ops), "") {
            assert_eq!(verdict, Legality::Legal, "{number}: {ops:?}");
            legal += 1;
        } else {
            assert!(matches!(verdict, Legality::Illegal(_)), "{number}: {verdict:?}, {ops:?}");
            if shape == Shape::PutAppendsGet {
                illegal_with_look_ahead += 1;
            }
        }
    }

    // Both verdicts must be common, or the comparison would prove little.
    assert!(legal > 1500, "only {legal} are legal");
    assert!(illegal_with_look_ahead > 500, "only {illegal_with_look_ahead} are illegal");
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
        harness.cluster().cleanup();
    });
}

/// The report of a test that runs `body` on a service that forgets all writes.
fn report_without_cleanup(body: fn(&AppendHarness)) -> String {
    report_of(move || {
        let harness = forgetful_harness();
        body(&harness);
        harness.cluster().end();
        harness.cluster().cleanup();
    })
}

#[test]
fn a_history_is_checked_when_its_test_returns() {
    let report = report_without_cleanup(|harness| {
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "lost");
        harness.check_porcupine();
        harness.get(&clerk, "k");
    });
    assert!(report.contains("history is not linearizable"), "{report}");
}

/// The Get is right, but only the unrecorded Put explains it.
#[test]
fn a_history_that_lacks_a_write_is_not_checked_unasked() {
    let report = report_without_cleanup(|harness| {
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "overwritten");
        clerk.bare().put_until(labrpc::NEVER, "k", "").unwrap();
        harness.get(&clerk, "k");
    });
    assert_eq!(report, "");
}
