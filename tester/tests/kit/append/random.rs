//! Compares the checker of Append histories with a search over all orders, on random histories.
//!
//! The checker prunes its search by looking ahead to the result of the last Get, which must not
//! change any verdict. All histories use one key: `append(1, 10..15, "a")` is an Append by client 1
//! that is called at 10 ns and returns at 15 ns. For a Get, the text is what it has returned.

use std::assert_matches;

use kvapi::Error;
use labrt::Instant;
use tester::kv::{Answer, Legality, Op, Request, judge_append_history};

use super::{append, get, put};

/// The values that are written. Some are a prefix of another, so a result can be ambiguous.
const WORDS: [&str; 5] = ["a", "b", "ab", "aa", ""];

/// The time between the effects of two writes, in nanoseconds.
const EFFECT_INTERVAL: u64 = 100;

/// How far a call may extend on either side of its effect, which is past two other effects.
const MAX_SLACK: u64 = 250;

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
            assert_matches!(verdict, Legality::Illegal(_), "{number}: {ops:?}");
            if shape == Shape::PutAppendsGet {
                illegal_with_look_ahead += 1;
            }
        }
    }

    // Both verdicts must be common, or the comparison would prove little.
    assert!(legal > 1500, "only {legal} are legal");
    assert!(illegal_with_look_ahead > 500, "only {illegal_with_look_ahead} are illegal");
}

// ---- the search over all orders ----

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

    // An operation can come first only if no other one has ended before its call.
    for (index, first) in ops.iter().enumerate().filter(|(_, op)| op.call <= earliest_end) {
        let rest = [&ops[..index], &ops[index + 1..]].concat();
        if value_after(first, value).is_some_and(|value| has_legal_order(&rest, &value)) {
            return true;
        }
    }
    false
}

// ---- random histories ----

/// The kinds of histories that the [`Generator`] makes.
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
        // There are at most four writers, so their numbers are below those of the readers.
        const FIRST_READER: i64 = 10;
        const LAST_READER: i64 = 20;
        /// A time by which all other calls have returned.
        const END: u64 = 1000;

        let mut ops = Vec::new();
        let mut value = String::new();
        let write_count = 2 + self.below(3);
        for number in 0..write_count {
            let writer = number as i64;
            let effect = EFFECT_INTERVAL * (number + 1);
            let write = self.write_around(effect, writer, shape);
            value = value_after(&write, &value).expect("a write is always possible");
            ops.push(write);

            // Half of the writes are read by a Get that begins just after their effect.
            if self.one_in(2) {
                let call = effect + 2;
                let end = call + 1 + self.below(2 * EFFECT_INTERVAL);
                ops.push(get(FIRST_READER + writer, call..end, &value));
            }
        }

        if shape == Shape::PutAppendsGet || self.one_in(2) {
            ops.push(get(LAST_READER, END..END + 1, &value));
        }
        ops
    }

    /// A write whose call begins before the time `effect`, and returns after it, if at all. The
    /// exception is an opening Put, which takes the times 0 and 1 so that it precedes all Appends.
    fn write_around(&mut self, effect: u64, client: i64, shape: Shape) -> Op {
        let call = (effect - 1).saturating_sub(self.below(MAX_SLACK));
        let end = effect + 1 + self.below(MAX_SLACK);
        let word = WORDS[self.below(WORDS.len() as u64) as usize];
        let write = match shape {
            Shape::PutAppendsGet if client == 0 => put(client, 0..1, word),
            Shape::Any if self.one_in(3) => put(client, call..end, word),
            _ => append(client, call.max(2)..end, word),
        };

        // One write in twelve never returns, and one returns `ErrMaybe`.
        let returned = match (shape, self.below(12)) {
            (Shape::Any, 0) => None,
            (Shape::Any, 1) => Some((Instant::from_nanos(end), Answer::Failed(Error::Maybe))),
            _ => write.returned,
        };
        Op { returned, ..write }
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
