//! Compares the command with a search over all orders, on files in which calls fail and time out,
//! clients go on, and times touch.
//!
//! Two times *touch* if a call is made at the instant of a return. Those operations count as
//! concurrent, unless they belong to the same client. Hand-written cases follow at the end.

use std::collections::BTreeMap;

use porcupine::formats::{Format, Notes, Records, Rules, history_with_notes};
use porcupine::models::Register;
use porcupine::{Options, Verdict, check_operations};
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus as Rng;
use serde_json::{Value, json};

use crate::support::{case_count, check, check_with, porcupine, write_file};

// ---- reference objects ----

/// An object, written without the models of the crate. Its state is a value in JSON.
struct Object {
    /// The value of `--model`.
    model: &'static str,
    /// A random call: its name and its argument. It gets a number that no other call has.
    random_call: fn(&mut Rng, i64) -> (&'static str, Value),
    /// The next state and the answer, for a state, a name, an argument and a client.
    step: fn(&Value, &str, &Value, i64) -> (Value, Value),
}

impl Object {
    /// Returns the next state and the answer.
    fn execute(&self, state: &Value, call: &Call) -> (Value, Value) {
        (self.step)(state, call.op, &call.value, call.client)
    }
}

/// Every object starts as null, which counts as 0 here, and as empty in [`as_list`].
fn as_number(value: &Value) -> i64 {
    value.as_i64().unwrap_or(0)
}

fn as_list(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_default()
}

/// The step of a register, or of one key of a store.
fn step_cell(state: &Value, op: &str, value: &Value, _client: i64) -> (Value, Value) {
    match op {
        "read" | "get" => (state.clone(), state.clone()),
        "delete" => (Value::Null, json!(!state.is_null())),
        "cas" if value[0] == *state => (value[1].clone(), json!(true)),
        "cas" => (state.clone(), json!(false)),
        _ => (value.clone(), Value::Null),
    }
}

/// A transaction of one to three steps on two keys. `write` is the name of its updates.
fn random_transaction(rng: &mut Rng, unique: i64, write: &str) -> (&'static str, Value) {
    let mut steps = Vec::new();
    for index in 0..=unique % 3 {
        let is_read = rng.random_bool(0.5);
        let key = ["a", "b"][rng.random_range(0..2)];
        let value = 10 * unique + index;
        steps.push(if is_read { json!(["r", key, null]) } else { json!([write, key, value]) });
    }
    ("txn", steps.into())
}

/// Executes steps of the form `[function, key, value]`, and fills in the results of the reads.
fn step_transaction(state: &Value, _op: &str, steps: &Value, _client: i64) -> (Value, Value) {
    let mut state = state.clone();
    let mut steps = as_list(steps);
    for step in &mut steps {
        let held = &mut state[step[1].as_str().unwrap()];
        match step[0].as_str().unwrap() {
            "r" => step[2] = held.clone(),
            "w" => *held = step[2].clone(),
            _ => *held = [as_list(held), vec![step[2].clone()]].concat().into(),
        }
    }
    (state, steps.into())
}

const OBJECTS: [Object; 7] = [
    Object {
        model: "register",
        random_call: |rng, new| {
            let calls =
                [("read", Value::Null), ("write", json!(new)), ("cas", json!([new - 1, new]))];
            calls.choose(rng).unwrap().clone()
        },
        step: step_cell,
    },
    Object {
        model: "kv",
        random_call: |rng, new| {
            // Every other compare-and-set expects the key to be absent.
            let cas = json!([(new % 2 == 0).then_some(new - 1), new]);
            let calls =
                [("get", Value::Null), ("put", json!(new)), ("delete", Value::Null), ("cas", cas)];
            calls.choose(rng).unwrap().clone()
        },
        step: step_cell,
    },
    Object {
        model: "lock",
        random_call: |rng, _| (["acquire", "release"][rng.random_range(0..2)], Value::Null),
        step: |holder, op, _, client| match op {
            "acquire" if holder.is_null() => (json!(client), json!(true)),
            "release" if *holder == client => (Value::Null, json!(true)),
            _ => (holder.clone(), json!(false)),
        },
    },
    Object {
        model: "counter",
        random_call: |rng, _| match rng.random_range(0..5) {
            0 | 1 => ("read", Value::Null),
            kind => (if kind == 2 { "add-and-get" } else { "add" }, json!(rng.random_range(-1..4))),
        },
        step: |sum, op, amount, _| {
            let sum = json!(as_number(sum) + as_number(amount));
            (sum.clone(), if op == "add" { Value::Null } else { sum })
        },
    },
    Object {
        model: "queue",
        random_call: |rng, new| {
            if rng.random_bool(0.5) { ("enqueue", json!(new)) } else { ("dequeue", Value::Null) }
        },
        step: |queue, op, value, _| match op {
            "enqueue" => ([as_list(queue), vec![value.clone()]].concat().into(), Value::Null),
            _ => (as_list(queue).into_iter().skip(1).collect(), queue[0].clone()),
        },
    },
    Object {
        model: "list-append",
        random_call: |rng, new| random_transaction(rng, new, "append"),
        step: step_transaction,
    },
    Object {
        model: "multi-register",
        random_call: |rng, new| random_transaction(rng, new, "w"),
        step: step_transaction,
    },
];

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
    call: u64,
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
        let call = idle_from[client] + u64::from(rng.random_range(0..4_u64) == 3);
        let end = call + rng.random_range(1..=2);
        idle_from[client] = end;

        let (op, value) = (object.random_call)(rng, unique);
        let outcome = *OUTCOMES.choose(rng).unwrap();
        calls.push(Call {
            client: client as i64,
            op,
            value,
            call,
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
        rng.random_range(TICKS_PER_UNIT * call.call..TICKS_PER_UNIT * latest)
    });
    let mut states = vec![Value::Null];
    for call in &mut calls {
        let (next_state, answer) = object.execute(states.last().unwrap(), call);
        call.answer = answer;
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
        (_, call.answer) = object.execute(states.choose(rng).unwrap(), call);
    }
    calls
}

// ---- the comparison ----

/// Says whether the first call must be ordered before the second.
type Precedence = fn(&Call, &Call) -> bool;

/// The order that sequential consistency keeps.
fn client_order(one: &Call, other: &Call) -> bool {
    one.outcome == Answered && one.client == other.client && one.end <= other.call
}

/// The order that linearizability keeps.
fn real_time_order(one: &Call, other: &Call) -> bool {
    let returned_before = one.outcome == Answered && one.end < other.call;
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
        let (next_state, answer) = object.execute(state, call);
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
            "out_value": answer, "err": err, "call": call.call, "return": call.end,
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
            let context = format!("{line}\n{}", to_json_lines(calls));
            let calls: Vec<&Call> = calls.iter().collect();
            if has_order(object, &calls, &Value::Null, real_time_order) {
                assert_eq!(report["verdict"], "linearizable", "{context}");
                continue;
            }

            illegal += 1;
            assert_eq!(report["verdict"], "not linearizable", "{context}");

            let is_sequential = has_order(object, &calls, &Value::Null, client_order);
            let expected = if is_sequential { "holds" } else { "violated" };
            assert_eq!(report["weaker"]["sequential"], expected, "{context}");
        }

        // The comparison proves little unless both verdicts are common.
        assert!(
            illegal > cases / 20 && illegal < cases * 9 / 10,
            "{}: {illegal} illegal",
            object.model
        );
    }
}

// ---- hand-written cases ----

#[test]
fn a_process_keeps_its_lock_after_a_timeout() {
    let text = "1 :invoke :acquire nil\n1 :info :acquire nil\n\
                1 :invoke :release nil\n1 :ok :release nil\n";
    check_with(text, &["--model", "lock"]).passes().prints("linearizable (2 operations");

    let stolen = text.replace("1 :invoke :rel", "2 :invoke :rel").replace("1 :ok", "2 :ok");
    check_with(&stolen, &["--model", "lock"])
        .finds_violation()
        .prints("client 2's release for 2: ok");
}

/// Only the calls after a timeout get the new number. The write thus stays ordered after the read
/// that returned at the instant of its call, so that read cannot have seen it.
#[test]
fn a_client_of_the_library_goes_on_under_a_new_number() {
    let lines = r#"{"client":4,"op":"read","out_value":1,"call":7,"return":8}
{"client":4,"op":"write","value":1,"err":"Info","call":3,"return":6}
{"client":4,"op":"read","out_value":1,"call":2,"return":3}"#;
    let records = Records::read(lines.as_bytes(), Format::JsonLines).unwrap();
    let model = Register::new();
    let mut notes = Notes::default();
    let read = history_with_notes(&model, &records, &Rules::default(), &mut notes).unwrap();
    assert_eq!(Vec::from_iter(read.operations.iter().map(|operation| operation.client)), [5, 4, 4]);
    assert_eq!(notes.client_of(5), 4);

    let report = check_operations(&model, &read.operations, &Options::default()).unwrap();
    assert_eq!(report.verdict(), Verdict::Illegal);
}

#[test]
fn only_a_call_that_ended_may_be_followed_by_another() {
    let lines = r#"{"client":1,"op":"write","value":1,"call":5}
{"client":1,"op":"read","out_value":1,"call":6,"return":9}"#;
    check(lines).rejects("line 2: the client calls while its call of line 1 is open");

    let at_once = lines.replace("\"call\":5", "\"err\":\"Info\",\"call\":6");
    check(&at_once).passes().prints("linearizable (2 operations");
}

#[test]
fn fencing_tokens_may_have_gaps() {
    let text = "1 :invoke :acquire nil\n1 :ok :acquire 17\n\
                1 :invoke :release 17\n1 :ok :release 17\n\
                2 :invoke :acquire nil\n2 :ok :acquire 23\n";
    check(text).passes().prints("linearizable (3 operations of lease-with-gaps");
    check_with(text, &["--model", "lease"]).rejects("the tokens have gaps");
    for model in ["lease", "lease-with-gaps"] {
        check_with(&text.replace("23", "16"), &["--model", model])
            .finds_violation()
            .prints("NOT linearizable");
    }

    let expired = text.replace("1 :invoke :release 17\n1 :ok :release 17\n", "");
    check(&expired).passes().prints("linearizable (2 operations of lease-with-gaps");

    let stale_renewal = format!("{text}1 :invoke :renew 17\n1 :ok :renew 17\n");
    check(&stale_renewal).finds_violation().prints("client 1's renew 17: ok (line 7)");
}
