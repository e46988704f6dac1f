//! How the ready-made models are read from files.
//!
//! A file has only function names and untyped [`Value`]s. Each implementation of [`Readable`] here
//! turns these into one model's requests and answers. Its constants list all `FUNCTIONS`, those
//! that return data (`READS`), those whose answer may repeat the argument (`ECHOES`), and the
//! errors that stand for an ordinary answer (`NAMES`).
//!
//! The models share two conventions: nil means "no value", and `false` means "refused".

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use porcupine_core::Model;
use porcupine_core::models::{
    AppendKv, Bank, Counter, Lease, Lock, Mutex, PriorityQueue, Queue, ReentrantLock, Register,
    Set, VersionedKv, append_kv, bank, counter, lease, lock, mutex, priority_queue, queue,
    register, set, versioned_kv,
};

use super::error::wrong_value;
use super::{Call, Problem, Readable, Rules, Value};
use crate::workloads::{KeyValue, LeaseWithGaps, key_value};

type Request<M> = <M as Model>::Input;
type Answer<M> = <M as Model>::Output;

// ---- helpers for all models ----

/// The error for an unknown function. It suggests no names, because function names are validated
/// before the model converts a call.
fn unknown_function(function: &str) -> Problem {
    Problem::unknown_name("op", function, &[])
}

fn parse_i64(what: &str, value: &Value) -> Result<i64, Problem> {
    value.as_int().ok_or_else(|| wrong_value(what, value, "a whole number"))
}

fn parse_u64(what: &str, value: &Value) -> Result<u64, Problem> {
    u64::try_from(parse_i64(what, value)?).map_err(|_| wrong_value(what, value, "not negative"))
}

/// The answer to an update that the object may refuse, which it reports with `false`.
fn done_or_refused<O>(answer: &Value, done: O, refused: O) -> O {
    if *answer == Value::Bool(false) { refused } else { done }
}

/// The answer to an update that the object cannot refuse, so that `false` is an error.
fn always_done<O>(answer: &Value, done: O) -> Result<O, Problem> {
    if *answer == Value::Bool(false) {
        return Err(wrong_value(
            "the answer",
            answer,
            "none; if it did not happen, record it as failed",
        ));
    }
    Ok(done)
}

/// The `NAMES` of a model whose only named answer is a refusal.
const REFUSED: &[(&str, Value)] = &[("Refused", Value::Bool(false))];

fn non_nil(value: &Value) -> Option<Value> {
    (*value != Value::Nil).then(|| value.clone())
}

/// The two parts of the argument of a compare-and-set.
fn old_and_new<'a>(call: &Call<'a>) -> Result<(&'a Value, &'a Value), Problem> {
    call.value.as_pair().ok_or_else(|| wrong_value("the argument of cas", call.value, "[old new]"))
}

// ---- registers ----

impl Readable for Register<Value> {
    const FUNCTIONS: &'static [&'static str] = &["read", "write", "cas"];
    const READS: &'static [&'static str] = &["read"];
    const ECHOES: &'static [&'static str] = &["write", "cas"];
    const NAMES: &'static [(&'static str, Value)] = &[("Differs", Value::Bool(false))];

    /// A compare-and-set takes `[old new]`. In `[7 [old new]]`, the 7 must be a key.
    fn is_argument(function: &str, value: &Value) -> bool {
        function != "cas" || value.as_pair().is_some_and(|(_, new)| new.as_pair().is_none())
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        let storable = |value: &Value| match value {
            // With `Register::new`, nil means that the register is empty, so it cannot also be a
            // value.
            Value::Nil if self.init().is_none() => {
                let expected = "another value, or Register::starting_at(Value::Nil)";
                Err(wrong_value(format!("a value of {}", call.function), value, expected))
            }
            value => Ok(value.clone()),
        };
        Ok(match call.function {
            "read" => register::Input::Read,
            "write" => register::Input::Write(storable(call.value)?),
            "cas" => {
                let (old, new) = old_and_new(call)?;
                register::Input::Cas(storable(old)?, storable(new)?)
            }
            other => return Err(unknown_function(other)),
        })
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        use register::{Input, Output};
        match input {
            Input::Read if *answer == Value::Nil && self.init().is_none() => {
                Ok(Output::Value(None))
            }
            Input::Read => Ok(Output::Value(Some(answer.clone()))),
            Input::Write(_) => always_done(answer, Output::Done),
            Input::Cas(..) => Ok(done_or_refused(answer, Output::Done, Output::Differs)),
        }
    }

    fn failed(&self, input: &Request<Self>, rules: &Rules) -> Option<Answer<Self>> {
        let differs = rules.failed_cas_differs && matches!(input, register::Input::Cas(..));
        differs.then_some(register::Output::Differs)
    }
}

// ---- key-value stores ----

/// What a store without versions expects, for the error about a value that has one.
const NO_VERSION: &str = "one without a version, or --model versioned-kv";

/// The fields of a value with a version.
const VERSIONED_FIELDS: &[(&str, &[&str])] = &[
    ("get", &["value", "version"]),
    ("put", &["value", "version"]),
    ("append", &["value", "version"]),
];

impl Readable for VersionedKv {
    const FUNCTIONS: &'static [&'static str] = &["get", "put"];
    const READS: &'static [&'static str] = &["get"];
    const ECHOES: &'static [&'static str] = &["put"];
    const NAMES: &'static [(&'static str, Value)] =
        &[("ErrNoKey", Value::Nil), ("ErrVersion", Value::Bool(false))];
    const FIELDS: &'static [(&'static str, &'static [&'static str])] = VERSIONED_FIELDS;

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        let key = required_key(call)?;
        Ok(match call.function {
            "get" => versioned_kv::Input::Get { key },
            "put" => {
                let (value, version) = text_and_version(call.value)?;
                versioned_kv::Input::Put { key, value, version }
            }
            other => return Err(unknown_function(other)),
        })
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        match (input, answer) {
            (versioned_kv::Input::Get { .. }, _) if answer.is_blank() => {
                Ok(versioned_kv::Output::NoKey)
            }
            (versioned_kv::Input::Get { .. }, answer) => {
                let (value, version) = text_and_version(answer)?;
                Ok(versioned_kv::Output::Value { value, version })
            }
            _ => Ok(done_or_refused(
                answer,
                versioned_kv::Output::Done,
                versioned_kv::Output::Version,
            )),
        }
    }

    fn named(&self, input: &Request<Self>, name: &str) -> Result<Answer<Self>, Problem> {
        match (input, name) {
            (versioned_kv::Input::Put { .. }, "ErrNoKey") => Ok(versioned_kv::Output::NoKey),
            (versioned_kv::Input::Put { .. }, "ErrMaybe") => Ok(versioned_kv::Output::Maybe),
            _ => {
                let known = ["OK", "Fail", "Info", "ErrNoKey", "ErrVersion", "ErrMaybe"];
                Err(Problem::unknown_name("err", name, &known))
            }
        }
    }
}

impl Readable for AppendKv {
    const FUNCTIONS: &'static [&'static str] = &["get", "put", "append"];
    const READS: &'static [&'static str] = &["get"];
    const ECHOES: &'static [&'static str] = &["put", "append"];
    const FIELDS: &'static [(&'static str, &'static [&'static str])] = VERSIONED_FIELDS;

    fn is_argument(_function: &str, value: &Value) -> bool {
        *value != Value::Nil && text_and_version(value).is_ok()
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        let key = required_key(call)?;
        Ok(match call.function {
            "get" => append_kv::Input::Get { key },
            "put" => append_kv::Input::Put { key, value: unversioned_text(call.value)? },
            "append" => append_kv::Input::Append { key, value: unversioned_text(call.value)? },
            other => return Err(unknown_function(other)),
        })
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        match (input, answer) {
            (append_kv::Input::Get { .. }, Value::Nil) => Ok(append_kv::Output::value("")),
            (append_kv::Input::Get { .. }, _) => {
                Ok(append_kv::Output::Value(unversioned_text(answer)?))
            }
            _ => always_done(answer, append_kv::Output::Done),
        }
    }
}

/// Reads the operations on one key, where nil stands for no value. To read a whole store, use
/// [`keyed_history`](super::keyed_history).
impl Readable for KeyValue<Value> {
    const FUNCTIONS: &'static [&'static str] = &["get", "put", "delete", "cas"];
    const READS: &'static [&'static str] = &["get"];
    const ECHOES: &'static [&'static str] = &["put", "delete", "cas"];
    const NAMES: &'static [(&'static str, Value)] =
        &[("ErrNoKey", Value::Nil), ("Differs", Value::Bool(false))];

    fn is_argument(function: &str, value: &Value) -> bool {
        Register::<Value>::is_argument(function, value)
            && (function != "delete" || value.as_pair().is_none())
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        Ok(match call.function {
            "get" => key_value::Input::Get,
            "put" if *call.value == Value::Nil => {
                return Err(wrong_value("the value of put", call.value, "not nil"));
            }
            "put" => key_value::Input::Put(without_version(call.value)?.clone()),
            "delete" => key_value::Input::Delete,
            "cas" => {
                let (old, new) = old_and_new(call)?;
                key_value::Input::Cas(non_nil(old), non_nil(new))
            }
            other => return Err(unknown_function(other)),
        })
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        use key_value::{Input, Output};
        match (input, answer) {
            (Input::Get, _) => Ok(Output::Value(non_nil(without_version(answer)?))),
            (Input::Delete, Value::Bool(found)) => Ok(Output::Found(*found)),
            (Input::Cas(..), _) => Ok(done_or_refused(answer, Output::Done, Output::Differs)),
            _ => always_done(answer, Output::Done),
        }
    }

    fn named(&self, input: &Request<Self>, name: &str) -> Result<Answer<Self>, Problem> {
        match (input, name) {
            (key_value::Input::Delete, "ErrNoKey") => Ok(key_value::Output::Found(false)),
            _ => Err(Problem::unknown_name(
                "err",
                name,
                &["OK", "Fail", "Info", "ErrNoKey", "Differs"],
            )),
        }
    }

    fn failed(&self, input: &Request<Self>, rules: &Rules) -> Option<Answer<Self>> {
        let differs = rules.failed_cas_differs && matches!(input, key_value::Input::Cas(..));
        differs.then_some(key_value::Output::Differs)
    }
}

/// The key of an operation on a store.
fn required_key(call: &Call<'_>) -> Result<Arc<str>, Problem> {
    Ok(call.key.ok_or(Problem::MissingField { name: "key" })?.plain())
}

/// The value and the version that a client of a store writes or reads.
fn text_and_version(value: &Value) -> Result<(Arc<str>, u64), Problem> {
    match value.unversioned() {
        (Value::Text(text), version) if version >= 0 => Ok((text.clone(), version as u64)),
        (Value::Nil, version) if version >= 0 => Ok(("".into(), version as u64)),
        _ => Err(wrong_value("the value", value, "a string")),
    }
}

/// The value in a store without versions.
fn unversioned_text(value: &Value) -> Result<Arc<str>, Problem> {
    match text_and_version(value)? {
        (text, 0) => Ok(text),
        _ => Err(wrong_value("the value", value, NO_VERSION)),
    }
}

/// Returns the plain value, for a model without versions. Some recorders add the version 0 to every
/// value, which is removed here. Any other version is an error.
fn without_version(value: &Value) -> Result<&Value, Problem> {
    match (value, value.unversioned()) {
        (Value::Map(entries), (inner, 0)) if entries.len() == 2 => Ok(inner),
        (Value::Map(entries), _) if entries.len() == 2 => {
            Err(wrong_value("the value", value, NO_VERSION))
        }
        _ => Ok(value),
    }
}

// ---- counters, sets and queues ----

impl Readable for Counter {
    const FUNCTIONS: &'static [&'static str] = &["add", "add-and-get", "read"];
    const READS: &'static [&'static str] = &["read"];
    const ECHOES: &'static [&'static str] = &["add"];

    fn is_argument(_function: &str, value: &Value) -> bool {
        value.as_int().is_some()
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        let amount = || parse_i64("the amount", call.value);
        Ok(match call.function {
            "add" => counter::Input::Add(amount()?),
            "add-and-get" => counter::Input::AddAndGet(amount()?),
            "read" => counter::Input::Read,
            other => return Err(unknown_function(other)),
        })
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        match input {
            counter::Input::Add(_) => always_done(answer, counter::Output::Done),
            // A store has no value for the counter's key until the first add.
            counter::Input::Read if *answer == Value::Nil => Ok(counter::Output::Value(0)),
            _ => Ok(counter::Output::Value(parse_i64("the sum", answer)?)),
        }
    }
}

impl Readable for Set<Value> {
    const FUNCTIONS: &'static [&'static str] = &["add", "remove", "contains", "read", "members"];
    const READS: &'static [&'static str] = &["read", "members"];
    const ECHOES: &'static [&'static str] = &["add", "remove"];

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        let value = call.value.clone();
        Ok(match call.function {
            "add" => set::Input::Add(value),
            "remove" => set::Input::Remove(value),
            "contains" => set::Input::Contains(value),
            "read" | "members" => set::Input::Members,
            other => return Err(unknown_function(other)),
        })
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        Ok(match (input, answer) {
            (set::Input::Members, Value::Seq(values) | Value::Set(values)) => {
                let members: BTreeSet<Value> = values.iter().cloned().collect();
                if members.len() < values.len() {
                    return Err(wrong_value("the answer", answer, "each member once"));
                }
                set::Output::Members(members)
            }
            (set::Input::Members, Value::Nil) => set::Output::Members(Default::default()),
            (set::Input::Members, other) => return Err(wrong_value("the answer", other, "a set")),
            (set::Input::Contains(_), Value::Bool(is_member)) => set::Output::Is(*is_member),
            (set::Input::Contains(_), other) => {
                return Err(wrong_value("the answer", other, "true or false"));
            }
            (_, Value::Bool(changed)) => set::Output::Changed(*changed),
            _ => set::Output::Done,
        })
    }
}

impl Readable for Queue<Value> {
    const FUNCTIONS: &'static [&'static str] = &["enqueue", "dequeue"];
    const READS: &'static [&'static str] = &["dequeue"];
    const ECHOES: &'static [&'static str] = &["enqueue"];
    const NAMES: &'static [(&'static str, Value)] = &[("Empty", Value::Nil)];

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        Ok(match call.function {
            "enqueue" => queue::Input::Enqueue(queued_value(call)?),
            "dequeue" => queue::Input::Dequeue,
            other => return Err(unknown_function(other)),
        })
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        match input {
            queue::Input::Enqueue(_) => always_done(answer, queue::Output::Done),
            queue::Input::Dequeue => Ok(front_of_queue(answer)),
        }
    }
}

/// The value that is put into a queue.
fn queued_value(call: &Call<'_>) -> Result<Value, Problem> {
    non_nil(call.value)
        .ok_or_else(|| wrong_value("the value", call.value, "not nil, which means empty"))
}

/// Converts the answer of a queue. An empty queue answers `nil`.
fn front_of_queue(answer: &Value) -> queue::Output<Value> {
    non_nil(answer).map_or(queue::Output::Empty, queue::Output::Value)
}

impl Readable for PriorityQueue<Value> {
    const FUNCTIONS: &'static [&'static str] =
        &["enqueue", "insert", "dequeue", "remove-min", "min"];
    const READS: &'static [&'static str] = &["dequeue", "remove-min", "min"];
    const ECHOES: &'static [&'static str] = &["enqueue", "insert"];
    const NAMES: &'static [(&'static str, Value)] = &[("Empty", Value::Nil)];

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        Ok(match call.function {
            "enqueue" | "insert" => priority_queue::Input::Insert(queued_value(call)?),
            "dequeue" | "remove-min" => priority_queue::Input::RemoveMin,
            "min" => priority_queue::Input::Min,
            other => return Err(unknown_function(other)),
        })
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        match input {
            priority_queue::Input::Insert(_) => always_done(answer, queue::Output::Done),
            _ => Ok(front_of_queue(answer)),
        }
    }
}

// ---- locks and leases ----

/// The owner in an operation on a lock: the argument if there is one, otherwise the process.
fn owner(call: &Call<'_>) -> Result<u64, Problem> {
    match call.value {
        Value::Nil => parse_u64("the owner", &Value::Int(call.process)),
        value => parse_u64("the owner", value),
    }
}

fn mutex_input(call: &Call<'_>) -> Result<mutex::Input, Problem> {
    match call.function {
        "acquire" => Ok(mutex::Input::Acquire),
        "release" => Ok(mutex::Input::Release),
        other => Err(unknown_function(other)),
    }
}

fn owned_lock_input(call: &Call<'_>) -> Result<lock::Input, Problem> {
    match mutex_input(call)? {
        mutex::Input::Acquire => Ok(lock::Input::Acquire(owner(call)?)),
        mutex::Input::Release => Ok(lock::Input::Release(owner(call)?)),
    }
}

/// Implements [`Readable`] for a lock. All locks have the same functions and answers.
macro_rules! readable_lock {
    ($model:ty, $parse_input:ident) => {
        impl Readable for $model {
            const FUNCTIONS: &'static [&'static str] = &["acquire", "release"];
            const ECHOES: &'static [&'static str] = Self::FUNCTIONS;
            const NAMES: &'static [(&'static str, Value)] = REFUSED;

            fn is_argument(_function: &str, value: &Value) -> bool {
                value.as_seq().is_none()
            }

            fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
                $parse_input(call)
            }

            fn output(&self, _: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
                Ok(done_or_refused(answer, mutex::Output::Done, mutex::Output::Refused))
            }
        }
    };
}

readable_lock!(Mutex, mutex_input);
readable_lock!(Lock, owned_lock_input);
readable_lock!(ReentrantLock, owned_lock_input);

impl Readable for Lease {
    const FUNCTIONS: &'static [&'static str] = &["acquire", "renew", "release"];
    const READS: &'static [&'static str] = &["acquire"];
    const ECHOES: &'static [&'static str] = &["renew", "release"];
    const NAMES: &'static [(&'static str, Value)] =
        &[("Refused", Value::Nil), ("Refused", Value::Bool(false))];

    fn is_argument(_function: &str, value: &Value) -> bool {
        value.as_int().is_some()
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        Ok(match call.function {
            "acquire" => lease::Input::Acquire,
            "renew" => lease::Input::Renew(parse_u64("the token", call.value)?),
            "release" => lease::Input::Release(parse_u64("the token", call.value)?),
            other => return Err(unknown_function(other)),
        })
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        match (input, answer) {
            (lease::Input::Acquire, Value::Nil) => Ok(lease::Output::Refused),
            (lease::Input::Acquire, answer) if *answer != Value::Bool(false) => {
                Ok(lease::Output::Granted(parse_u64("the token", answer)?))
            }
            _ => Ok(done_or_refused(answer, lease::Output::Done, lease::Output::Refused)),
        }
    }
}

impl Readable for LeaseWithGaps {
    const FUNCTIONS: &'static [&'static str] = Lease::FUNCTIONS;
    const READS: &'static [&'static str] = Lease::READS;
    const ECHOES: &'static [&'static str] = Lease::ECHOES;
    const NAMES: &'static [(&'static str, Value)] = Lease::NAMES;

    fn is_argument(function: &str, value: &Value) -> bool {
        Lease::is_argument(function, value)
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        Lease.input(call)
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        Lease.output(input, answer)
    }
}

// ---- banks ----

impl Readable for Bank<Value> {
    const FUNCTIONS: &'static [&'static str] = &["transfer", "read"];
    const READS: &'static [&'static str] = &["read"];
    const ECHOES: &'static [&'static str] = &["transfer"];
    const FIELDS: &'static [(&'static str, &'static [&'static str])] =
        &[("transfer", &["from", "to", "amount"])];
    const NAMES: &'static [(&'static str, Value)] = REFUSED;

    fn is_argument(_function: &str, value: &Value) -> bool {
        matches!(value, Value::Map(_))
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        let field = |name| {
            let expected = "a map with from, to and amount";
            call.value.get(name).ok_or_else(|| wrong_value("the transfer", call.value, expected))
        };
        Ok(match call.function {
            "read" => bank::Input::Read,
            "transfer" => bank::Input::Transfer {
                from: normalize_account(field("from")?),
                to: normalize_account(field("to")?),
                amount: parse_i64("the amount", field("amount")?)?,
            },
            other => return Err(unknown_function(other)),
        })
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        match input {
            bank::Input::Read => Ok(bank::Output::Balances(balances(answer)?)),
            bank::Input::Transfer { .. } => {
                Ok(done_or_refused(answer, bank::Output::Done, bank::Output::Refused))
            }
        }
    }
}

/// The initial balances, from a map or from a vector. In a vector, the positions are the accounts.
///
/// JSON allows only strings as keys, so strings of digits are read as numbers, and keywords as
/// strings.
///
/// # Errors
///
/// [`Problem`] if `value` is neither, if a balance is not an integer, or if two names stand for
/// one account.
pub fn balances(value: &Value) -> Result<BTreeMap<Value, i64>, Problem> {
    let mut balances = BTreeMap::new();
    match value {
        Value::Map(entries) => {
            for (name, balance) in entries.iter() {
                balances.insert(normalize_account(name), parse_i64("a balance", balance)?);
            }
            if balances.len() < entries.len() {
                return Err(wrong_value("the balances", value, "each account once"));
            }
        }
        Value::Seq(values) => {
            for (position, balance) in (0..).zip(values.iter()) {
                balances.insert(Value::Int(position), parse_i64("a balance", balance)?);
            }
        }
        other => return Err(wrong_value("the balances", other, "a map")),
    }
    Ok(balances)
}

/// Normalises the name of an account, so that it is the same in a transfer, a JSON map and EDN.
fn normalize_account(name: &Value) -> Value {
    let Some(text) = name.as_name() else { return name.clone() };
    let number = text.parse().ok().filter(|number: &i64| number.to_string() == text);
    number.map_or_else(|| Value::text(text), Value::Int)
}
