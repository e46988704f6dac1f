//! Compares the command with a search over all orders, on files in which calls fail and time out,
//! clients go on, and times touch.
//!
//! Two times *touch* if a call is made at the instant of a return. Those operations count as
//! concurrent, unless they belong to the same client.
//!
//! Each [`Object`] is an independent implementation of one model. Its state, arguments and answers
//! are JSON values, and it starts as null.

mod objects;

use std::collections::BTreeMap;

use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus as Rng;
use serde_json::{Value, json};

use crate::support::{case_count, porcupine, write_file};
use objects::{OBJECTS, Object};

// ---- random histories ----

/// How a call ended for its client.
#[derive(Clone, Copy, PartialEq)]
enum Outcome {
    Answered,
    /// The call may take effect at any later time, or never.
    TimedOut,
    /// The call has no effect.
    Failed,
}

use Outcome::{Answered, Failed, TimedOut};

/// The outcomes, in the proportions in which they are drawn.
const OUTCOMES: [Outcome; 8] =
    [Answered, Answered, Answered, Answered, Answered, TimedOut, TimedOut, Failed];
/// How long after its timeout a generated call may still take effect.
const MAX_LATENESS: u64 = 4;
/// Effects are ordered by a clock that is this much finer than the times in the file.
const TICKS_PER_UNIT: u64 = 100;

/// One line of a file.
struct Call {
    client: i64,
    op: &'static str,
    value: Value,
    start: u64,
    /// When the client got its answer, or stopped waiting for it.
    end: u64,
    outcome: Outcome,
    answer: Value,
}

/// Two to eight calls of up to three clients, without answers.
fn random_calls(object: &Object, rng: &mut Rng) -> Vec<Call> {
    let mut idle_from = vec![0_u64; rng.random_range(1..=3)];
    let mut calls = Vec::new();
    for unique in 1..=rng.random_range(2..=8) {
        // Three in four calls are made at the instant at which the client's last one ended.
        let client = rng.random_range(0..idle_from.len());
        let start = idle_from[client] + u64::from(rng.random_range(0..4_u64) == 3);
        let end = start + rng.random_range(1..=2);
        idle_from[client] = end;

        let (op, value) = (object.random_call)(rng, unique);
        let outcome = *OUTCOMES.choose(rng).unwrap();
        calls.push(Call {
            client: client as i64,
            op,
            value,
            start,
            end,
            outcome,
            answer: Value::Null,
        });
    }
    calls
}

/// A history in random order, of which two answers may be those of other states.
fn random_history(object: &Object, rng: &mut Rng) -> Vec<Call> {
    // Execute each call at a random instant.
    let mut calls = random_calls(object, rng);
    calls.sort_by_cached_key(|call| {
        let latest = if call.outcome == TimedOut { call.end + MAX_LATENESS } else { call.end };
        rng.random_range(TICKS_PER_UNIT * call.start..TICKS_PER_UNIT * latest)
    });
    let mut states = vec![Value::Null];
    for call in &mut calls {
        let mut next_state = states.last().unwrap().clone();
        call.answer = (object.execute)(&mut next_state, call);
        let takes_effect = match call.outcome {
            Answered => true,
            TimedOut => rng.random_bool(0.7),
            Failed => false,
        };
        if takes_effect {
            states.push(next_state);
        }
    }

    // Answer two calls from a random state, which often makes the history illegal.
    calls.shuffle(rng);
    for call in calls.iter_mut().take(2) {
        let mut some_state = states.choose(rng).unwrap().clone();
        call.answer = (object.execute)(&mut some_state, call);
    }
    calls
}

// ---- the comparison ----

/// Says whether the first call must be ordered before the second.
type Precedence = fn(&Call, &Call) -> bool;

/// The order that sequential consistency keeps.
fn client_order(one: &Call, other: &Call) -> bool {
    one.outcome == Answered && one.client == other.client && one.end <= other.start
}

/// The order that linearizability keeps.
fn real_time_order(one: &Call, other: &Call) -> bool {
    let returned_before = one.outcome == Answered && one.end < other.start;
    returned_before || client_order(one, other)
}

/// Whether some order of the `remaining` calls explains all their answers, starting in `state`.
fn has_order(object: &Object, remaining: &[&Call], state: &Value, precedes: Precedence) -> bool {
    if remaining.iter().all(|call| call.outcome != Answered) {
        return true;
    }

    remaining.iter().enumerate().any(|(index, call)| {
        if call.outcome == Failed || remaining.iter().any(|other| precedes(other, call)) {
            return false;
        }
        let mut next_state = state.clone();
        let answer = (object.execute)(&mut next_state, call);
        if call.outcome == Answered && answer != call.answer {
            return false;
        }
        let others = [&remaining[..index], &remaining[index + 1..]].concat();
        has_order(object, &others, &next_state, precedes)
    })
}

fn to_json_lines(calls: &[Call]) -> String {
    let line = |call: &Call| {
        let (err, answer) = match call.outcome {
            Answered => ("OK", &call.answer),
            TimedOut => ("Info", &Value::Null),
            Failed => ("Fail", &Value::Null),
        };
        json!({
            "client": call.client, "op": call.op, "value": call.value,
            "out_value": answer, "err": err, "call": call.start, "return": call.end,
        })
    };
    calls.iter().map(|call| line(call).to_string() + "\n").collect()
}

#[test]
fn verdicts_are_those_of_a_search_over_all_orders() {
    compare_with_all_orders(120);
}

/// `PORCUPINE_CASES` sets the number of files: a fortieth of it for each model.
#[test]
#[ignore = "endurance"]
fn verdicts_of_many_more_histories_are_those_of_that_search() {
    compare_with_all_orders(case_count() / 40);
}

/// Writes `cases` files for each object, and checks them in one run of the command.
fn compare_with_all_orders(cases: u64) {
    for object in &OBJECTS {
        let mut files = BTreeMap::new();
        for seed in 0..cases {
            let calls = random_history(object, &mut Rng::seed_from_u64(seed));
            let path =
                write_file(&format!("orders-{seed}-of-{cases}.jsonl"), &to_json_lines(&calls));
            files.insert(path, calls);
        }

        let mut arguments = vec!["check", "--json", "--allow-empty", "--model", object.model];
        arguments.extend(files.keys().map(String::as_str));
        let output = porcupine(&arguments).text;
        assert_eq!(output.lines().count(), files.len(), "{output}");

        let mut illegal = 0;
        for (line, calls) in output.lines().zip(files.values()) {
            let report: Value = serde_json::from_str(line).unwrap();
            assert_report_is_right(object, calls, &report);
            illegal += u64::from(report["verdict"] == "not linearizable");
        }

        // The comparison proves little unless both verdicts are common.
        assert!(
            illegal > cases / 20 && illegal < cases * 9 / 10,
            "{}: {illegal} illegal",
            object.model
        );
    }
}

/// Compares the command's JSON report on one file with the search. For an illegal history, the
/// report also says whether it is sequentially consistent.
fn assert_report_is_right(object: &Object, calls: &[Call], report: &Value) {
    let context = format!("{report}\n{}", to_json_lines(calls));
    let calls: Vec<&Call> = calls.iter().collect();
    if has_order(object, &calls, &Value::Null, real_time_order) {
        assert_eq!(report["verdict"], "linearizable", "{context}");
        return;
    }

    assert_eq!(report["verdict"], "not linearizable", "{context}");

    let is_sequential = has_order(object, &calls, &Value::Null, client_order);
    let expected = if is_sequential { "holds" } else { "violated" };
    assert_eq!(report["weaker"]["sequential"], expected, "{context}");
}
