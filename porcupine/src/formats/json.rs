//! Parses files that consist of JSON objects, and converts JSON into [`Value`]s.
//!
//! The conversion is stricter than that to `serde_json::Value`, because lost data could change a
//! verdict: a duplicate name in an object is an error, and so is a number that is too large.

use std::fmt;
use std::io::BufRead;

use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

use super::error::not_a;
use super::scan::{InvalidUtf8, for_each_value, read_text};
use super::value::MAX_MAGNITUDE;
use super::{Error, Problem, Value};

/// Calls `parse` for each object in the file, with the text from the start of that object onwards
/// and its line number. `parse` returns the length of the object in bytes, so that the next object
/// can be found.
pub(super) fn for_each_object(
    from: impl BufRead,
    mut parse: impl FnMut(&str, u32) -> Result<usize, Problem>,
) -> Result<(), Error> {
    let text = read_text(from, InvalidUtf8::Reject)?;
    for_each_value(&text, &["#", "//", ";"], |rest, line| {
        if !rest.starts_with('{') {
            return Err(Error::at(line, not_a("JSON object", rest)));
        }
        parse(rest, line).map_err(|problem| Error::at(line, problem))
    })
}

/// Parses the object at the start of `text`, and returns it with its length in bytes.
pub(super) fn parse_object<'a, T: Deserialize<'a>>(text: &'a str) -> Result<(T, usize), Problem> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter();
    match values.next() {
        Some(Ok(value)) => Ok((value, values.byte_offset())),
        Some(Err(error)) => Err(Problem::Syntax(describe_error(&error))),
        None => Err(not_a("JSON object", text)),
    }
}

/// Rewords an error, because the parser counts lines from the start of the object, not of the file.
fn describe_error(error: &serde_json::Error) -> String {
    let message = error.to_string();
    let cause = message.rsplit_once(" at line ").map_or(&*message, |(cause, _)| cause);
    if error.is_eof() {
        return cause.to_owned();
    }
    match error.line() {
        1 => format!("{cause}, at column {}", error.column()),
        line => format!("{cause}, {} lines below, at column {}", line - 1, error.column()),
    }
}

/// A [`Value`] that is deserialised from JSON. The parser limits its depth.
pub(super) struct JsonValue(pub(super) Value);

impl<'a> Deserialize<'a> for JsonValue {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(ValueVisitor).map(JsonValue)
    }
}

struct ValueVisitor;

impl<'a> Visitor<'a> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Nil)
    }

    fn visit_bool<E>(self, boolean: bool) -> Result<Value, E> {
        Ok(Value::Bool(boolean))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Int(number))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        match i64::try_from(number) {
            Ok(number) => Ok(Value::Int(number)),
            Err(_) => Ok(Value::Other(number.to_string().into())),
        }
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Value, E> {
        // The parser rounds numbers that have more digits than a double can hold.
        if number.abs() >= MAX_MAGNITUDE {
            return Err(E::custom(format!(
                "{number:?} does not fit into 64 bits; write it as a string"
            )));
        }
        Ok(Value::Other(format!("{number:?}").into()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::text(text))
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut from: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(JsonValue(value)) = from.next_element()? {
            values.push(value);
        }
        Ok(Value::Seq(values.into()))
    }

    fn visit_map<A: MapAccess<'a>>(self, mut from: A) -> Result<Value, A::Error> {
        let mut entries = Vec::new();
        while let Some((JsonValue(name), JsonValue(value))) = from.next_entry()? {
            entries.push((name, value));
        }
        Value::map(entries).map_err(de::Error::custom)
    }
}
