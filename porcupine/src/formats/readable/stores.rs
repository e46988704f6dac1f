//! How the three key/value stores are read from files.
//!
//! A value with a version arrives as the map `{"value": …, "version": …}`, and a plain value counts
//! as version 0. Only [`VersionedKv`] accepts other versions. It and [`AppendKv`] store strings,
//! whereas [`KeyValue`] stores any values.
//!
//! In each implementation of [`Readable`], `input` converts a call, and `output` its answer.
//! `READS` lists the functions that return data, `ECHOES` those whose answer may repeat the
//! argument, and `NAMES` the errors that stand for an ordinary answer.

use std::sync::Arc;

use porcupine_core::models::{AppendKv, Register, VersionedKv, append_kv, versioned_kv};

use super::{
    Answer, Request, always_done, done_or_refused, non_nil, old_and_new, unknown_function,
};
use crate::formats::error::wrong_value;
use crate::formats::{Call, Problem, Readable, Rules, Value};
use crate::workloads::{KeyValue, key_value};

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
        use versioned_kv::{Input, Output};
        match input {
            Input::Get { .. } if answer.is_blank() => Ok(Output::NoKey),
            Input::Get { .. } => {
                let (value, version) = text_and_version(answer)?;
                Ok(Output::Value { value, version })
            }
            Input::Put { .. } => Ok(done_or_refused(answer, Output::Done, Output::Version)),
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
/// [`keyed_history`](crate::formats::keyed_history).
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
            "put" => key_value::Input::Put(unversioned_value(call.value)?.clone()),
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
            (Input::Get, _) => Ok(Output::Value(non_nil(unversioned_value(answer)?))),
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

/// The string in a store without versions. Any version other than 0 is an error.
fn unversioned_text(value: &Value) -> Result<Arc<str>, Problem> {
    match text_and_version(value)? {
        (text, 0) => Ok(text),
        _ => Err(wrong_value("the value", value, NO_VERSION)),
    }
}

/// Returns the plain value, for a model without versions. Some recorders add the version 0 to every
/// value, which is removed here. Any other version is an error.
fn unversioned_value(value: &Value) -> Result<&Value, Problem> {
    // A map with further fields is the client's own data, even if one of them is named `version`.
    let has_two_fields = matches!(value, Value::Map(entries) if entries.len() == 2);
    if !has_two_fields {
        return Ok(value);
    }
    match value.unversioned() {
        (plain, 0) => Ok(plain),
        _ => Err(wrong_value("the value", value, NO_VERSION)),
    }
}
