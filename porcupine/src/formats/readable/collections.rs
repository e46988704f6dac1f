//! How counters, sets and queues are read from files. A read that returns nil has found the object
//! empty.
//!
//! In each implementation of [`Readable`], `input` converts a call, and `output` its answer.
//! `READS` lists the functions that return data, `ECHOES` those whose answer may repeat the
//! argument, and `NAMES` the errors that stand for an ordinary answer.

use std::collections::BTreeSet;

use porcupine_core::models::{
    Counter, PriorityQueue, Queue, Set, counter, priority_queue, queue, set,
};

use super::{Answer, Request, always_done, non_nil, parse_i64, unknown_function};
use crate::formats::error::wrong_value;
use crate::formats::{Call, Problem, Readable, Value};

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
