//! Compares the command with a search over all orders, on files in which calls fail and time out,
//! clients go on, and times touch.

use std::collections::BTreeMap;

use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus as Rng;
use serde_json::{Value, json};

use crate::formats::expect;
use crate::{file, porcupine};

/// An object, written without the models of the crate. Its state is a value in JSON.
struct Object {
    model: &'static str,
    /// A random call: its name and its argument. It gets a number that no other call has.
    call: fn(&mut Rng, i64) -> (&'static str, Value),
    /// The next state and the answer, for a state, a name, an argument and a client.
    step: fn(&Value, &str, &Value, i64) -> (Value, Value),
}

fn number(value: &Value) -> i64 {
    value.as_i64().unwrap_or(0)
}

fn list(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_default()
}

fn cell(state: &Value, op: &str, value: &Value, _client: i64) -> (Value, Value) {
    match op {
        "read" | "get" => (state.clone(), state.clone()),
        "delete" => (Value::Null, json!(!state.is_null())),
        "cas" if value[0] == *state => (value[1].clone(), json!(true)),
        "cas" => (state.clone(), json!(false)),
        _ => (value.clone(), Value::Null),
    }
}

fn steps(rng: &mut Rng, unique: i64, write: &str) -> (&'static str, Value) {
    let step = |at| match (rng.random_bool(0.5), ["a", "b"][rng.random_range(0..2)]) {
        (true, key) => json!(["r", key, null]),
        (false, key) => json!([write, key, 10 * unique + at]),
    };
    ("txn", (0..1 + unique % 3).map(step).collect())
}

fn transaction(state: &Value, _op: &str, steps: &Value, _client: i64) -> (Value, Value) {
    let (mut state, mut steps) = (state.clone(), list(steps));
    for step in &mut steps {
        let held = &mut state[step[1].as_str().unwrap()];
        match step[0].as_str().unwrap() {
            "r" => step[2] = held.clone(),
            "w" => *held = step[2].clone(),
            _ => *held = [list(held), vec![step[2].clone()]].concat().into(),
        }
    }
    (state, steps.into())
}

const OBJECTS: [Object; 7] = [
    Object {
        model: "register",
        call: |rng, new| {
            let calls =
                [("read", Value::Null), ("write", json!(new)), ("cas", json!([new - 1, new]))];
            calls.choose(rng).unwrap().clone()
        },
        step: cell,
    },
    Object {
        model: "kv",
        call: |rng, new| {
            let cas = json!([(new % 2 == 0).then_some(new - 1), new]);
            let calls =
                [("get", Value::Null), ("put", json!(new)), ("delete", Value::Null), ("cas", cas)];
            calls.choose(rng).unwrap().clone()
        },
        step: cell,
    },
    Object {
        model: "lock",
        call: |rng, _| (["acquire", "release"][rng.random_range(0..2)], Value::Null),
        step: |holder, op, _, client| match op {
            "acquire" if holder.is_null() => (json!(client), json!(true)),
            "release" if *holder == client => (Value::Null, json!(true)),
            _ => (holder.clone(), json!(false)),
        },
    },
    Object {
        model: "counter",
        call: |rng, _| match rng.random_range(0..5) {
            0 | 1 => ("read", Value::Null),
            kind => (if kind == 2 { "add-and-get" } else { "add" }, json!(rng.random_range(-1..4))),
        },
        step: |sum, op, amount, _| {
            let sum = json!(number(sum) + number(amount));
            (sum.clone(), if op == "add" { Value::Null } else { sum })
        },
    },
    Object {
        model: "queue",
        call: |rng, new| {
            if rng.random_bool(0.5) { ("enqueue", json!(new)) } else { ("dequeue", Value::Null) }
        },
        step: |queue, op, value, _| match op {
            "enqueue" => ([list(queue), vec![value.clone()]].concat().into(), Value::Null),
            _ => (list(queue).into_iter().skip(1).collect(), queue[0].clone()),
        },
    },
    Object { model: "list-append", call: |rng, new| steps(rng, new, "append"), step: transaction },
    Object { model: "multi-register", call: |rng, new| steps(rng, new, "w"), step: transaction },
];

struct Call {
    client: i64,
    op: &'static str,
    value: Value,
    call: u64,
    end: u64,
    err: &'static str,
    answer: Value,
}

/// Two to eight calls. One answer may be that of another state.
fn calls(object: &Object, rng: &mut Rng) -> Vec<Call> {
    let mut free = vec![0; rng.random_range(1..=3)];
    let mut calls = Vec::new();
    for unique in 1..=rng.random_range(2..=8) {
        let client = rng.random_range(0..free.len());
        let call = free[client] + rng.random_range(0..4) / 3;
        let end = call + rng.random_range(1..=2);
        free[client] = end;
        let (op, value) = (object.call)(rng, unique);
        let err = *["OK", "OK", "OK", "OK", "OK", "Info", "Info", "Fail"].choose(rng).unwrap();
        calls.push(Call { client: client as i64, op, value, call, end, err, answer: Value::Null });
    }
    let late = |call: &Call| if call.err == "Info" { 4 } else { 0 };
    calls.sort_by_cached_key(|call| {
        rng.random_range(100 * call.call..100 * (call.end + late(call)))
    });
    let mut states = vec![Value::Null];
    for call in &mut calls {
        let after;
        (after, call.answer) =
            (object.step)(states.last().unwrap(), call.op, &call.value, call.client);
        if call.err == "OK" || call.err == "Info" && rng.random_bool(0.7) {
            states.push(after);
        }
    }
    calls.shuffle(rng);
    for call in calls.iter_mut().take(2) {
        call.answer =
            (object.step)(states.choose(rng).unwrap(), call.op, &call.value, call.client).1;
    }
    calls
}

/// Whether the calls that are `left` have an order, with or without `real_time`.
fn has_order(object: &Object, left: &[&Call], state: &Value, real_time: bool) -> bool {
    let precedes = |one: &Call, other: &Call| {
        one.err == "OK"
            && if one.client == other.client {
                one.end <= other.call
            } else {
                real_time && one.end < other.call
            }
    };
    left.iter().all(|call| call.err != "OK")
        || left.iter().enumerate().any(|(at, call)| {
            if call.err == "Fail" || left.iter().any(|other| precedes(other, call)) {
                return false;
            }
            let (after, answer) = (object.step)(state, call.op, &call.value, call.client);
            (call.err == "Info" || answer == call.answer)
                && has_order(object, &[&left[..at], &left[at + 1..]].concat(), &after, real_time)
        })
}

fn text(calls: &[Call]) -> String {
    let line = |it: &Call| {
        let answer = if it.err == "OK" { &it.answer } else { &Value::Null };
        json!({
            "client": it.client, "op": it.op, "value": it.value,
            "out_value": answer, "err": it.err, "call": it.call, "return": it.end,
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
    let cases = std::env::var("PORCUPINE_CASES").ok().and_then(|n| n.parse().ok());
    compare_with_all_orders(cases.unwrap_or(20_000) / 40);
}

fn compare_with_all_orders(cases: u64) {
    for object in &OBJECTS {
        let write = |seed| {
            let calls = calls(object, &mut Rng::seed_from_u64(seed));
            (file(&format!("orders-{seed}-of-{cases}.jsonl"), &text(&calls)), calls)
        };
        let files: BTreeMap<String, Vec<Call>> = (0..cases).map(write).collect();
        let mut arguments = vec!["check", "--json", "--allow-empty", "--model", object.model];
        arguments.extend(files.keys().map(String::as_str));
        let (_, output) = porcupine(&arguments);
        assert_eq!(output.lines().count(), files.len(), "{output}");
        let mut illegal = 0;
        for (line, calls) in output.lines().zip(files.values()) {
            let found: Value = serde_json::from_str(line).unwrap();
            let holds =
                |real_time| has_order(object, &Vec::from_iter(calls), &Value::Null, real_time);
            let verdict = if holds(true) { "linearizable" } else { "not linearizable" };
            assert_eq!(found["verdict"], verdict, "{line}\n{}", text(calls));
            if verdict != "linearizable" {
                illegal += 1;
                let sequential = if holds(false) { "holds" } else { "violated" };
                assert_eq!(found["weaker"]["sequential"], sequential, "{line}\n{}", text(calls));
            }
        }
        assert!(
            illegal > cases / 20 && illegal < cases * 9 / 10,
            "{}: {illegal} illegal",
            object.model
        );
    }
}

#[test]
fn a_process_keeps_its_lock_after_a_timeout() {
    let text = "1 :invoke :acquire nil\n1 :info :acquire nil\n\
                1 :invoke :release nil\n1 :ok :release nil\n";
    expect("own.txt", text, &["--model", "lock"], 0, "linearizable (2 operations");
    let stolen = text.replace("1 :invoke :rel", "2 :invoke :rel").replace("1 :ok", "2 :ok");
    expect("stolen.txt", &stolen, &["--model", "lock"], 1, "client 2's release for 2: ok");
}

/// The library keeps one open call for each number, and the order at the instant of the call.
#[test]
fn a_client_of_the_library_goes_on_under_a_new_number() {
    use porcupine::formats::{Format, Notes, Records, Rules, history_with_notes};
    use porcupine::models::Register;
    use porcupine::{Options, Verdict, check_operations};
    let lines = r#"{"client":4,"op":"read","out_value":1,"call":7,"return":8}
{"client":4,"op":"write","value":1,"err":"Info","call":3,"return":6}
{"client":4,"op":"read","out_value":1,"call":2,"return":3}"#;
    let records = Records::read(lines.as_bytes(), Format::JsonLines).unwrap();
    let (model, mut notes) = (Register::new(), Notes::default());
    let read = history_with_notes(&model, &records, &Rules::default(), &mut notes).unwrap();
    assert_eq!(Vec::from_iter(read.operations.iter().map(|it| it.client)), [5, 4, 4]);
    assert_eq!(notes.client_of(5), 4);
    let report = check_operations(&model, &read.operations, &Options::default()).unwrap();
    assert_eq!(report.verdict(), Verdict::Illegal);
}

#[test]
fn only_a_call_that_ended_may_be_followed_by_another() {
    let lines = r#"{"client":1,"op":"write","value":1,"call":5}
{"client":1,"op":"read","out_value":1,"call":6,"return":9}"#;
    expect(
        "open3.jsonl",
        lines,
        &[],
        2,
        "line 2: the client calls while its call of line 1 is open",
    );
    let at_once = lines.replace("\"call\":5", "\"err\":\"Info\",\"call\":6");
    expect("open4.jsonl", &at_once, &[], 0, "linearizable (2 operations");
}

#[test]
fn fencing_tokens_may_have_gaps() {
    let text = "1 :invoke :acquire nil\n1 :ok :acquire 17\n\
                1 :invoke :release 17\n1 :ok :release 17\n\
                2 :invoke :acquire nil\n2 :ok :acquire 23\n";
    expect("gaps.txt", text, &[], 0, "linearizable (3 operations of lease-with-gaps");
    expect("gaps.txt", text, &["--model", "lease"], 2, "the tokens have gaps");
    for model in ["lease", "lease-with-gaps"] {
        expect("falls.txt", &text.replace("23", "16"), &["--model", model], 1, "NOT linearizable");
    }
    let expired = text.replace("1 :invoke :release 17\n1 :ok :release 17\n", "");
    expect("expired.txt", &expired, &[], 0, "linearizable (2 operations of lease-with-gaps");
    let old = format!("{text}1 :invoke :renew 17\n1 :ok :renew 17\n");
    expect("old.txt", &old, &[], 1, "client 1's renew 17: ok (line 7)");
}
