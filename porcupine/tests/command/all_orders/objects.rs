//! Reference objects, which are written without the models of the crate, so that a bug in a model
//! shows as a disagreement.
//!
//! States, arguments and answers are JSON values, as in a history file. An update answers null, or
//! a boolean if it can be refused.

use rand::RngExt;
use rand::seq::IndexedRandom;
use serde_json::{Value, json};

use super::{Call, Rng};

/// The name of a function, and its argument.
type Request = (&'static str, Value);

pub(super) struct Object {
    /// The value of `--model`.
    pub(super) model: &'static str,
    /// Draws a request. `unique` counts the calls, so it is a value that no other call writes.
    pub(super) random_call: fn(rng: &mut Rng, unique: i64) -> Request,
    /// Applies a call to the state, and returns the answer.
    pub(super) execute: fn(state: &mut Value, call: &Call) -> Value,
}

pub(super) const OBJECTS: [Object; 7] = [
    Object { model: "register", random_call: random_register_call, execute: execute_on_cell },
    Object { model: "kv", random_call: random_store_call, execute: execute_on_cell },
    Object { model: "lock", random_call: random_lock_call, execute: execute_on_lock },
    Object { model: "counter", random_call: random_counter_call, execute: execute_on_counter },
    Object { model: "queue", random_call: random_queue_call, execute: execute_on_queue },
    Object {
        model: "list-append",
        random_call: |rng, unique| random_transaction(rng, unique, "append"),
        execute: execute_transaction,
    },
    Object {
        model: "multi-register",
        random_call: |rng, unique| random_transaction(rng, unique, "w"),
        execute: execute_transaction,
    },
];

// ---- drawing requests ----

fn random_register_call(rng: &mut Rng, unique: i64) -> Request {
    let calls =
        [("read", Value::Null), ("write", json!(unique)), ("cas", json!([unique - 1, unique]))];
    calls.choose(rng).unwrap().clone()
}

fn random_store_call(rng: &mut Rng, unique: i64) -> Request {
    // Every other compare-and-set expects the key to be absent.
    let cas = json!([(unique % 2 == 0).then_some(unique - 1), unique]);
    let calls =
        [("get", Value::Null), ("put", json!(unique)), ("delete", Value::Null), ("cas", cas)];
    calls.choose(rng).unwrap().clone()
}

fn random_lock_call(rng: &mut Rng, _unique: i64) -> Request {
    (["acquire", "release"][rng.random_range(0..2)], Value::Null)
}

fn random_counter_call(rng: &mut Rng, _unique: i64) -> Request {
    match rng.random_range(0..5) {
        0 | 1 => ("read", Value::Null),
        2 => ("add-and-get", json!(rng.random_range(-1..4))),
        _ => ("add", json!(rng.random_range(-1..4))),
    }
}

fn random_queue_call(rng: &mut Rng, unique: i64) -> Request {
    if rng.random_bool(0.5) { ("enqueue", json!(unique)) } else { ("dequeue", Value::Null) }
}

/// A transaction of one to three steps on two keys. `write` is the name of its updates.
fn random_transaction(rng: &mut Rng, unique: i64, write: &str) -> Request {
    let mut steps = Vec::new();
    for index in 0..=unique % 3 {
        let is_read = rng.random_bool(0.5);
        let key = ["a", "b"][rng.random_range(0..2)];
        let value = 10 * unique + index;
        steps.push(if is_read { json!(["r", key, null]) } else { json!([write, key, value]) });
    }
    ("txn", steps.into())
}

// ---- executing them ----

/// A cell is a register, or one key of a store.
fn execute_on_cell(cell: &mut Value, call: &Call) -> Value {
    match call.op {
        "read" | "get" => cell.clone(),
        "write" | "put" => {
            *cell = call.value.clone();
            Value::Null
        }
        "delete" => {
            let deleted = cell.take();
            json!(!deleted.is_null())
        }
        "cas" => {
            let (old, new) = (&call.value[0], &call.value[1]);
            let succeeds = old == cell;
            if succeeds {
                *cell = new.clone();
            }
            json!(succeeds)
        }
        other => panic!("a cell has no function {other}"),
    }
}

fn execute_on_lock(holder: &mut Value, call: &Call) -> Value {
    match call.op {
        "acquire" if holder.is_null() => *holder = json!(call.client),
        "release" if *holder == call.client => *holder = Value::Null,
        _ => return json!(false),
    }
    json!(true)
}

fn execute_on_counter(sum: &mut Value, call: &Call) -> Value {
    *sum = json!(as_number(sum) + as_number(&call.value));
    if call.op == "add" { Value::Null } else { sum.clone() }
}

fn execute_on_queue(queue: &mut Value, call: &Call) -> Value {
    if call.op == "enqueue" {
        push(queue, &call.value);
        return Value::Null;
    }
    let front_or_null = queue.get(0).cloned().unwrap_or_default();
    *queue = as_list(queue).into_iter().skip(1).collect();
    front_or_null
}

/// The answer repeats the steps, with the results of the reads filled in.
fn execute_transaction(store: &mut Value, call: &Call) -> Value {
    let mut steps: Vec<(String, String, Value)> =
        serde_json::from_value(call.value.clone()).unwrap();
    for (function, key, value) in &mut steps {
        let stored = &mut store[key.as_str()];
        match function.as_str() {
            "r" => *value = stored.clone(),
            "w" => *stored = value.clone(),
            "append" => push(stored, value),
            other => panic!("a transaction has no step {other}"),
        }
    }
    json!(steps)
}

/// Every object starts as null, which counts as 0 here, and as empty in [`as_list`].
fn as_number(value: &Value) -> i64 {
    value.as_i64().unwrap_or(0)
}

fn as_list(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_default()
}

fn push(list: &mut Value, value: &Value) {
    let mut values = as_list(list);
    values.push(value.clone());
    *list = values.into();
}
