//! Reads histories in JSON: one object for each operation, in any order, usually one per line.
//!
//! ```text
//! {"client": 1, "op": "get", "key": "k", "out_value": "x", "call": 10, "return": 25}
//! {"client": 2, "op": "put", "key": "k", "value": "y", "call": 20, "err": "Info"}
//! ```
//!
//! An `err` of `Info` marks a call that timed out, and `Fail` one that did not happen.
//! `porcupine/README.md` lists all fields.
//!
//! The reader also accepts an array of objects, and objects that span several lines. Objects with
//! the fields `type` and `f` are Jepsen events, in the form that `elle` and `knossos` read.

use std::collections::BTreeMap;
use std::fmt;
use std::io::BufRead;
use std::sync::Arc;

use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;

use super::error::wrong_value;
use super::jepsen::event_from_map;
use super::json::{JsonValue, for_each_object, parse_object};
use super::nearest::is_misspelt;
use super::notes::{Notes, UNUSED_ANSWERS};
use super::numbering::{Scale, client_numbers};
use super::record::Renames;
use super::value::BILLION;
use super::{Error, Outcome, Problem, Record, Records, Unit, Value, events, nearest};

/// The fields that the check uses.
const FIELDS: [&str; 10] = [
    "client",
    "op",
    "key",
    "value",
    "version",
    "out_value",
    "out_version",
    "err",
    "call",
    "return",
];

/// The functions that may have a `version` or an `out_version`.
const VERSIONED_FUNCTIONS: [&str; 3] = ["get", "put", "append"];

/// Reads a whole file. Its first object decides whether it holds operations or Jepsen's events.
pub(super) fn read_records(
    from: impl BufRead,
    renames: &Renames,
    notes: &mut Notes,
) -> Result<Records, Error> {
    let mut operations = Operations::default();
    let mut events = Vec::new();
    for_each_object(from, |text, number| {
        let is_first = operations.records.is_empty() && events.is_empty();
        let holds_events = if is_first { is_jepsen_event(text) } else { !events.is_empty() };
        if holds_events {
            let (JsonValue(map), length) = parse_object(text)?;
            events.push(event_from_map(&map, number, notes)?);
            Ok(length)
        } else {
            let (line, length) = parse_object(text)?;
            operations.add(line, number, renames, notes)?;
            Ok(length)
        }
    })?;

    if events.is_empty() {
        operations.into_records(notes)
    } else {
        events::into_records(events, renames, notes)
    }
}

fn is_jepsen_event(text: &str) -> bool {
    let Ok((object, _)) = parse_object::<Json>(text) else { return false };
    let has = |name| object.get(name).is_some();
    let has_event_fields = has("type") && (has("f") || has("process"));
    let has_operation_fields = has("op") && has("call");
    has_event_fields && !has_operation_fields
}

// ---- from JSON to a line ----

/// The fields of one operation. It is its own serde visitor, which starts from the default.
#[derive(Default)]
struct Line {
    /// The standard fields, in the order of [`FIELDS`]. A field that is null counts as present.
    standard: [Option<Value>; FIELDS.len()],
    meta: Json,
    /// All other fields, which the author of the history has added and the check ignores.
    custom: Vec<(String, Json)>,
}

impl<'a> Deserialize<'a> for Line {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Line, D::Error> {
        from.deserialize_map(Line::default())
    }
}

impl<'a> Visitor<'a> for Line {
    type Value = Line;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut from: A) -> Result<Line, A::Error> {
        while let Some(name) = from.next_key::<String>()? {
            match FIELDS.iter().position(|standard| *standard == name) {
                Some(index) if self.standard[index].is_some() => {
                    return Err(A::Error::duplicate_field(FIELDS[index]));
                }
                Some(index) => {
                    let JsonValue(value) = from.next_value()?;
                    self.standard[index] = Some(value);
                }
                None if name == "meta" => self.meta = from.next_value()?,
                None => self.custom.push((name, from.next_value()?)),
            }
        }
        Ok(self)
    }
}

impl Line {
    /// Notes the custom fields as unused. Returns an error if a custom field looks like a
    /// misspelling of a standard field that the line lacks, such as `error` for `err`, because
    /// ignoring that field could change the verdict.
    fn note_custom_fields(&self, line: u32, notes: &mut Notes) -> Result<(), Problem> {
        for (name, value) in &self.custom {
            let reports_error = name == "error" && !value.is_null() && value != "";
            for (field, _) in FIELDS.iter().zip(&self.standard).filter(|(_, value)| value.is_none())
            {
                let stands_for_err = reports_error && *field == "err";
                if stands_for_err || is_misspelt(name, field) {
                    let nearest = Some((*field).to_owned());
                    return Err(Problem::UnknownField { name: name.clone(), nearest });
                }
            }
            notes.add(&format!("field {name}"), line);
        }
        Ok(())
    }
}

// ---- from lines to records ----

/// The times of an operation, in billionths of the file's unit.
struct Times {
    call: i128,
    end: Option<i128>,
    /// Whether the client was still waiting when the history ended: the call had neither returned
    /// nor timed out.
    is_open: bool,
}

/// The operations that have been read so far, as parallel lists.
///
/// The numbers of clients and the scale of the times depend on the whole file. So they are 0 in the
/// records until [`Operations::into_records`] fills them in.
#[derive(Default)]
struct Operations {
    records: Vec<Record>,
    clients: Vec<Value>,
    times: Vec<Times>,
}

impl Operations {
    /// Adds the operation on the line with this `number`.
    fn add(
        &mut self,
        line: Line,
        number: u32,
        renames: &Renames,
        notes: &mut Notes,
    ) -> Result<(), Problem> {
        line.note_custom_fields(number, notes)?;
        let Line { standard, meta, custom } = line;
        let [client, op, key, value, version, out_value, out_version, err, call, end] = standard;

        // Who asked for what?
        let client = required(client, "client")?;
        if client == Value::Nil {
            return Err(wrong_value("the client", &client, "a number or a name"));
        }
        let function = renames.apply(&parse_string(required(op, "op")?, "op")?);
        let payload = Payload {
            value,
            version: parse_version(version, "version")?,
            out_value,
            out_version: parse_version(out_version, "out_version")?,
            has_custom_fields: !custom.is_empty(),
        };
        let (argument, answer) = payload.into_argument_and_answer(&function)?;

        // When and how did the call end?
        let call = parse_time(required(call, "call")?, "call")?;
        let end = non_null(end).map(|end| parse_time(end, "return")).transpose()?;
        let err =
            non_null(err).map(|err| parse_string(err, "err")).transpose()?.unwrap_or_default();
        let err = if end.is_none() && err.eq_ignore_ascii_case("timeout") { "Info" } else { &err };
        let is_open = end.is_none() && !matches!(err, "Info" | "Fail");
        let is_answered = !matches!(err, "" | "ErrMaybe") || !answer.is_blank();
        if is_open && is_answered {
            return Err(missing_return(&custom, call));
        }
        let outcome =
            if is_open { Outcome::Unknown } else { to_outcome(err, answer, number, notes) };
        if err == "Info" && end.is_some() {
            notes.add("returns of calls that timed out", number);
        }

        let meta = match meta {
            Json::Null => None,
            Json::String(text) => Some(text.into()),
            other => Some(other.to_string().into()),
        };
        self.records.push(Record {
            process: 0,
            function,
            key: non_null(key),
            value: argument,
            call: 0,
            line: number,
            outcome,
            meta,
        });
        self.clients.push(client);
        self.times.push(Times { call, end, is_open });
        Ok(())
    }

    fn into_records(self, notes: &mut Notes) -> Result<Records, Error> {
        let Operations { mut records, clients, times } = self;
        for (record, process) in records.iter_mut().zip(client_numbers(&clients, notes)) {
            record.process = process;
        }

        let scale =
            Scale::for_times(times.iter().flat_map(|times| [times.call, times.end.unwrap_or(0)]));
        for (record, times) in records.iter_mut().zip(&times) {
            record.call = scale.convert(times.call).unwrap_or_default();
            match &mut record.outcome {
                Outcome::Ok { time, .. }
                | Outcome::Named { time, .. }
                | Outcome::Failed { time } => {
                    // A failed call may lack a return time, and then ends after everything else.
                    *time = times.end.and_then(|end| scale.convert(end)).unwrap_or(u64::MAX);
                }
                Outcome::Unknown => {}
            }
        }

        check_open_calls(&records, &times)?;
        Ok(Records { records, unit: Unit::Nanoseconds })
    }
}

/// The outcome of a call that has ended with `err`. Its time is left at 0.
fn to_outcome(err: &str, answer: Value, line: u32, notes: &mut Notes) -> Outcome {
    if matches!(err, "" | "OK") {
        return Outcome::Ok { time: 0, value: answer, line };
    }

    if !answer.is_blank() {
        notes.add(UNUSED_ANSWERS, line);
    }
    match err {
        "Info" => Outcome::Unknown,
        "Fail" => Outcome::Failed { time: 0 },
        name => Outcome::Named { time: 0, name: name.into() },
    }
}

/// Builds the error for a line that has an answer but no `return` field. If one of the custom
/// fields in `custom` holds a number that could be the return time, the error names that field.
fn missing_return(custom: &[(String, Json)], call: i128) -> Problem {
    let is_later = |time: f64| time * BILLION as f64 >= call as f64;
    match custom.iter().find(|(_, value)| value.as_f64().is_some_and(is_later)) {
        Some((name, _)) => {
            let nearest = nearest(name, ["return"]).map(str::to_owned);
            Problem::UnknownField { name: name.clone(), nearest }
        }
        None => Problem::Syntax(
            "the call has an answer, but no `return`; give its time, or \"err\":\"Info\"".into(),
        ),
    }
}

/// Checks that no client makes another call while an earlier call is still open. A client waits for
/// one call at a time, so such a file has probably omitted a return or a timeout.
fn check_open_calls(records: &[Record], times: &[Times]) -> Result<(), Error> {
    let open_by_client: BTreeMap<i64, &Record> = records
        .iter()
        .zip(times)
        .filter(|(_, times)| times.is_open)
        .map(|(record, _)| (record.process, record))
        .collect();

    for (record, times) in records.iter().zip(times) {
        let Some(open) = open_by_client.get(&record.process) else { continue };
        let overlaps = times.is_open || record.call > open.call;
        if overlaps && !std::ptr::eq(*open, record) {
            let (first, second) =
                if record.call < open.call { (record, *open) } else { (*open, record) };
            let text = format!(
                "the client calls while its call of line {} is open; \
                 give that one \"err\":\"Info\" if it timed out",
                first.line
            );
            return Err(Error::at(second.line, Problem::Syntax(text)));
        }
    }
    Ok(())
}

// ---- arguments and answers ----

/// The fields of a line that make up its argument and its answer.
struct Payload {
    value: Option<Value>,
    version: Option<i64>,
    out_value: Option<Value>,
    out_version: Option<i64>,
    has_custom_fields: bool,
}

impl Payload {
    /// Combines each value with its version, and fills in what the line leaves out.
    fn into_argument_and_answer(self, function: &str) -> Result<(Value, Value), Problem> {
        let Payload { value, version, out_value, out_version, has_custom_fields } = self;
        if version.or(out_version).is_some() && !VERSIONED_FUNCTIONS.contains(&function) {
            return Err(Problem::unknown_name(
                "with a version, op",
                function,
                &VERSIONED_FUNCTIONS,
            ));
        }

        let answer = match out_value {
            None if out_version.is_none() => Value::missing(),
            answer => versioned(answer.unwrap_or(Value::Nil), out_version),
        };
        let argument = match (value, function) {
            (None, "put" | "append") => Value::text(""),
            // The line has neither `value` nor `out_value`, but it has custom fields. If it is a
            // read, the answer may be in one of those. Mark the value as missing, so that the read
            // is rejected later rather than taken to have returned nil.
            (None, _) if has_custom_fields && answer.is_missing() && version.is_none() => {
                return Ok((Value::missing(), answer));
            }
            (argument, _) => argument.unwrap_or(Value::Nil),
        };
        let argument = versioned(argument, version);

        // A get takes no argument, but some recorders write `"value": ""` for it. Ignore that.
        let is_filler = function == "get" && !answer.is_missing() && argument.is_blank();
        Ok((if is_filler { Value::Nil } else { argument }, answer))
    }
}

/// Combines a value and its version into the map `{"value": …, "version": …}`, which is how
/// Jepsen's clients of versioned stores write them. Without a version, returns the value unchanged.
fn versioned(value: Value, version: Option<i64>) -> Value {
    let Some(version) = version else { return value };
    let entries = [("value", value), ("version", Value::Int(version))];
    Value::Map(entries.into_iter().map(|(name, value)| (Value::text(name), value)).collect())
}

// ---- single fields ----

fn required(value: Option<Value>, name: &'static str) -> Result<Value, Problem> {
    value.ok_or(Problem::MissingField { name })
}

/// Treats a field that is null as absent.
fn non_null(value: Option<Value>) -> Option<Value> {
    value.filter(|value| *value != Value::Nil)
}

fn parse_time(value: Value, name: &str) -> Result<i128, Problem> {
    let time = value.as_time().filter(|time| *time >= 0);
    time.ok_or_else(|| wrong_value(format!("`{name}`"), &value, "a time as a number"))
}

fn parse_version(value: Option<Value>, name: &str) -> Result<Option<i64>, Problem> {
    match non_null(value) {
        None => Ok(None),
        Some(Value::Int(version)) => Ok(Some(version)),
        Some(other) => Err(wrong_value(format!("`{name}`"), &other, "a whole number")),
    }
}

fn parse_string(value: Value, name: &str) -> Result<Arc<str>, Problem> {
    match value {
        Value::Text(text) => Ok(text),
        other => Err(wrong_value(format!("`{name}`"), &other, "a string")),
    }
}
