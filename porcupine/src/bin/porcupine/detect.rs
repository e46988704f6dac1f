//! Detects the model of a file from its operations.
//!
//! The names of the functions usually settle it. Where models share their names, as a counter and a
//! set share `add` and `read`, the arguments and answers decide.
//!
//! Jepsen writes the values of a history with several objects as `[key value]`. Such a file has its
//! keys *inside*, and they must be removed before a value is examined.

use anyhow::{Error, Result, anyhow, bail};
use porcupine::formats::{Outcome, Readable, Record, Records, Value, keys_are_inside, nearest};
use porcupine::models::{
    AppendKv, Bank, Counter, Lease, MultiRegister, Mutex, PriorityQueue, Queue, Register, Set,
};
use porcupine::workloads::KeyValue;

use crate::arguments::ModelName;

/// The operations of each model. The first model that has all the operations in the file is chosen.
const MODELS: [(ModelName, &[&str]); 11] = [
    (ModelName::Register, Register::<Value>::FUNCTIONS),
    (ModelName::AppendKv, AppendKv::FUNCTIONS),
    (ModelName::Kv, KeyValue::<Value>::FUNCTIONS),
    (ModelName::MultiRegister, MultiRegister::<Value, Value>::FUNCTIONS),
    (ModelName::Queue, Queue::<Value>::FUNCTIONS),
    (ModelName::PriorityQueue, PriorityQueue::<Value>::FUNCTIONS),
    (ModelName::Mutex, Mutex::FUNCTIONS),
    (ModelName::Lease, Lease::FUNCTIONS),
    (ModelName::Bank, Bank::<Value>::FUNCTIONS),
    (ModelName::Counter, Counter::FUNCTIONS),
    (ModelName::Set, Set::<Value>::FUNCTIONS),
];

/// Returns the model that supports every function in the records.
pub(crate) fn detect_model(file: &Records) -> Result<ModelName> {
    let records = &file.records;
    let mut functions: Vec<&str> = records.iter().map(|record| &*record.function).collect();
    functions.sort_unstable();
    functions.dedup();

    let first_match =
        MODELS.into_iter().find(|(_, known)| functions.iter().all(|name| known.contains(name)));
    let Some((model, _)) = first_match else { return Err(no_model_error(records, &functions)) };

    // The first match may stand for several models that have these functions.
    Ok(match model {
        ModelName::AppendKv if !functions.contains(&"append") => kind_of_store(file),
        // A bank without transfers has only reads, which return the balance of each account.
        ModelName::Register if functions == ["read"] && records.iter().any(returns_map) => {
            ModelName::Bank
        }
        ModelName::Mutex => kind_of_lock(file),
        ModelName::MultiRegister if records.iter().any(has_append_step) => ModelName::ListAppend,
        ModelName::Counter if !functions.contains(&"add-and-get") => counter_or_set(file)?,
        model => model,
    })
}

/// Says why no model fits: either a function is unknown, or the functions do not go together.
fn no_model_error(records: &[Record], functions: &[&str]) -> Error {
    let known: Vec<&str> = MODELS.iter().flat_map(|(_, known)| known.iter().copied()).collect();
    let unknown = records.iter().find(|record| !known.contains(&&*record.function));
    let Some(Record { function, line, .. }) = unknown else {
        return anyhow!(
            "no model has all of the operations {}: pass --model",
            functions.join(", ")
        );
    };

    let remark = match nearest(function, known) {
        Some(name) => format!("did you mean {name:?}?"),
        None => "which no model has.".into(),
    };
    anyhow!("line {line}: op {function:?}, {remark} --rename gives it another name")
}

/// Detects the kind of a store that has only gets and puts.
fn kind_of_store(file: &Records) -> ModelName {
    if file.records.iter().any(has_version) {
        return ModelName::VersionedKv;
    }

    let keys_inside = keys_are_inside::<AppendKv>(file);
    let stores_only_strings = calls_of(file, "put")
        .all(|put| matches!(without_key(&put.value, keys_inside), Value::Text(_) | Value::Nil));
    if stores_only_strings { ModelName::AppendKv } else { ModelName::Kv }
}

/// Tells a counter from a set by what a read returns. Both are nil before the first add.
fn counter_or_set(file: &Records) -> Result<ModelName> {
    match calls_of(file, "read").filter_map(answer).find(|answer| **answer != Value::Nil) {
        Some(Value::Int(_)) => Ok(ModelName::Counter),
        Some(Value::Set(_)) => Ok(ModelName::Set),
        _ => bail!("adds and reads fit two models: pass --model counter or --model set"),
    }
}

/// Detects the kind of lock. It has owners if the calls name them, is a lease if releases name the
/// tokens that acquires returned, and is otherwise a plain mutex.
fn kind_of_lock(file: &Records) -> ModelName {
    let keys_inside = keys_are_inside::<Mutex>(file);
    let has_name = |record: &Record| is_name(without_key(&record.value, keys_inside));

    // If a release names nobody, the argument of an acquire may be anything, such as a duration.
    if calls_of(file, "acquire").any(has_name) && calls_of(file, "release").all(has_name) {
        return ModelName::Lock;
    }

    let answers = calls_of(file, "acquire").filter_map(answer);
    let max_token = answers.filter_map(|answer| without_key(answer, keys_inside).as_int()).max();
    let has_tokens = match max_token {
        None => false,
        // Without any releases, answers of 0 and 1 might just mean no and yes.
        Some(token) if calls_of(file, "release").next().is_none() => token > 1,
        Some(_) => calls_of(file, "release").any(has_name),
    };
    if has_tokens { ModelName::Lease } else { ModelName::Mutex }
}

// ---- examining records ----

fn calls_of<'a>(file: &'a Records, function: &str) -> impl Iterator<Item = &'a Record> {
    file.records.iter().filter(move |record| &*record.function == function)
}

/// Whether a transaction has a step such as `[:append :x 1]`.
fn has_append_step(record: &Record) -> bool {
    let mut steps = record.value.as_seq().into_iter().flatten().filter_map(Value::as_seq);
    steps.any(|step| step.first().and_then(Value::as_name) == Some("append"))
}

fn returns_map(record: &Record) -> bool {
    matches!(answer(record), Some(Value::Map(_)))
}

/// Whether an operation belongs to a store with versions.
fn has_version(record: &Record) -> bool {
    let answer = match &record.outcome {
        Outcome::Ok { value, .. } => value,
        Outcome::Named { name, .. } => return name.starts_with("Err"),
        Outcome::Failed { .. } | Outcome::Unknown => &Value::Nil,
    };
    [&record.value, answer].into_iter().any(|value| second_if_pair(value).get("version").is_some())
}

/// The answer of an operation that happened.
fn answer(record: &Record) -> Option<&Value> {
    match &record.outcome {
        Outcome::Ok { value, .. } => Some(value),
        _ => None,
    }
}

/// Returns a value without its key, if the file has its keys inside the values.
pub(crate) fn without_key(value: &Value, keys_inside: bool) -> &Value {
    if keys_inside { second_if_pair(value) } else { value }
}

/// Returns the second element of a `[key value]` pair, and any other value whole.
fn second_if_pair(value: &Value) -> &Value {
    value.as_pair().map_or(value, |(_, value)| value)
}

/// Whether a value may name an owner or a token.
fn is_name(value: &Value) -> bool {
    value.as_int().is_some() || value.as_name().is_some_and(|name| !name.is_empty())
}
