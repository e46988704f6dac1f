//! Reads histories in JSON: one object for each operation, in any order, usually one per line.
//!
//! `porcupine/README.md` lists the fields.
//!
//! The reader also accepts an array of objects, and objects that span several lines. Objects with
//! the fields `type` and `f` are Jepsen events, in the form that `elle` and `knossos` read.

use std::collections::BTreeMap;
use std::fmt;
use std::io::BufRead;

use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;

use super::error::wrong;
use super::jepsen::{Event, Events, not_a};
use super::json::JsonValue;
use super::nearest::is_misspelt;
use super::notes::{Notes, UNUSED_ANSWERS};
use super::record::{Renames, Scale, client_numbers};
use super::{Error, Outcome, Problem, Record, Records, Unit, Value, each_value, nearest, text};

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

/// The fields of one operation.
#[derive(Default)]
struct Line {
    /// The standard fields, in the order of [`FIELDS`]. A field that is null counts as present.
    known: [Option<Value>; FIELDS.len()],
    meta: Json,
    /// All other fields, which the author of the history has added and the check ignores.
    own: Vec<(String, Json)>,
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
            match FIELDS.iter().position(|known| *known == name) {
                Some(at) if self.known[at].is_some() => {
                    return Err(A::Error::duplicate_field(FIELDS[at]));
                }
                Some(at) => self.known[at] = Some(from.next_value::<JsonValue>()?.0),
                None if name == "meta" => self.meta = from.next_value()?,
                None => self.own.push((name, from.next_value()?)),
            }
        }
        Ok(self)
    }
}

impl Line {
    /// Notes the custom fields as unused. Returns an error if a custom field looks like a
    /// misspelling of a standard field that the line lacks, such as `error` for `err`, because
    /// ignoring that field could change the verdict.
    fn note_own_fields(&self, line: u32, notes: &mut Notes) -> Result<(), Problem> {
        for (name, value) in &self.own {
            let lacking = FIELDS.iter().zip(&self.known).filter(|(_, value)| value.is_none());
            let meant = lacking.map(|(known, _)| *known).find(|known| {
                let is_error =
                    *known == "err" && name == "error" && !value.is_null() && value != "";
                is_error || is_misspelt(name, known)
            });
            if let Some(meant) = meant {
                return Err(Problem::UnknownField {
                    name: name.clone(),
                    nearest: Some(meant.into()),
                });
            }
            notes.add(&format!("field {name}"), line);
        }
        Ok(())
    }
}

/// Parses the object at the start of `text`, and returns it with its length.
pub(super) fn parse<'a, T: Deserialize<'a>>(text: &'a str) -> Result<(T, usize), Problem> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter();
    let error = match values.next() {
        Some(Ok(value)) => return Ok((value, values.byte_offset())),
        Some(Err(error)) => error,
        None => return Err(not_a("JSON object", text)),
    };
    let whole = error.to_string();
    let what = whole.rsplit_once(" at line ").map_or(&*whole, |(what, _)| what);
    Err(Problem::Syntax(match error.line() {
        _ if error.is_eof() => what.to_owned(),
        1 => format!("{what}, at column {}", error.column()),
        line => format!("{what}, {} lines below, at column {}", line - 1, error.column()),
    }))
}

/// Calls `add` for each object in the file, with the text from the start of that object onwards and
/// its line number. `add` returns the length of the object in bytes, so that the next object can be
/// found.
pub(super) fn each_object(
    from: impl BufRead,
    mut add: impl FnMut(&str, u32) -> Result<usize, Problem>,
) -> Result<(), Error> {
    each_value(&text(from, false)?, &["#", "//", ";"], |text, line| {
        let is_object = text.starts_with('{');
        let length = if is_object { add(text, line) } else { Err(not_a("JSON object", text)) };
        length.map_err(|problem| Error::at(line, problem))
    })
}

pub(super) fn records(
    from: impl BufRead,
    renames: &Renames,
    notes: &mut Notes,
) -> Result<Records, Error> {
    let (mut records, mut clients, mut times) = (Vec::new(), Vec::new(), Vec::new());
    let mut events = Events::default();
    each_object(from, |text, line| {
        if records.is_empty() && (!events.list.is_empty() || is_event(text)) {
            let (JsonValue(event), length) = parse(text)?;
            events.list.push(Event::of(event, line, notes)?);
            return Ok(length);
        }
        let (operation, length) = parse(text)?;
        let (client, record, its_times) = record(operation, line, renames, notes)?;
        clients.push(client);
        records.push(record);
        times.push(its_times);
        Ok(length)
    })?;
    if !events.list.is_empty() {
        return events.records(renames, notes);
    }
    let scale = Scale::of(times.iter().flat_map(|times| [times.call, times.end.unwrap_or(0)]));
    let numbers = client_numbers(&clients, notes);
    for ((record, process), times) in records.iter_mut().zip(numbers).zip(&times) {
        (record.process, record.call) = (process, scale.time(times.call).unwrap_or_default());
        if let Outcome::Ok { time, .. } | Outcome::Named { time, .. } | Outcome::Failed { time } =
            &mut record.outcome
        {
            *time = times.end.and_then(|end| scale.time(end)).unwrap_or(u64::MAX);
        }
    }
    check_open_calls(&records, &times)?;
    Ok(Records { records, unit: Unit::Nanoseconds })
}

fn is_event(text: &str) -> bool {
    parse::<Json>(text).is_ok_and(|(object, _)| {
        let has = |name| object.get(name).is_some();
        has("type") && (has("f") || has("process")) && !(has("op") && has("call"))
    })
}

/// The times of an operation, in billionths of the file's unit.
struct Times {
    call: i128,
    end: Option<i128>,
    /// Whether the client was still waiting when the history ended: the call had neither returned
    /// nor timed out.
    is_open: bool,
}

/// Checks that no client makes another call while an earlier call is still open. A client waits for
/// one call at a time, so such a file has probably omitted a return or a timeout.
fn check_open_calls(records: &[Record], times: &[Times]) -> Result<(), Error> {
    let all = || records.iter().zip(times);
    let open: BTreeMap<i64, &Record> = all()
        .filter(|(_, times)| times.is_open)
        .map(|(record, _)| (record.process, record))
        .collect();
    for (record, times) in all() {
        if let Some(open) = open.get(&record.process)
            && !std::ptr::eq(*open, record)
            && (times.is_open || record.call > open.call)
        {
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

fn needed(value: Option<Value>, name: &'static str) -> Result<Value, Problem> {
    value.ok_or(Problem::MissingField { name })
}

/// Treats a field that is null as absent.
fn given(value: Option<Value>) -> Option<Value> {
    value.filter(|value| *value != Value::Nil)
}

fn time(value: Value, name: &str) -> Result<i128, Problem> {
    let found = value.as_time().filter(|time| *time >= 0);
    found.ok_or_else(|| wrong(format!("`{name}`"), &value, "a time as a number"))
}

fn version(value: Option<Value>, name: &str) -> Result<Option<i64>, Problem> {
    let whole = |value: Value| {
        value.as_int().ok_or_else(|| wrong(format!("`{name}`"), &value, "a whole number"))
    };
    given(value).map(whole).transpose()
}

fn string(value: Value, name: &str) -> Result<std::sync::Arc<str>, Problem> {
    match value {
        Value::Text(text) => Ok(text),
        other => Err(wrong(format!("`{name}`"), &other, "a string")),
    }
}

/// Converts a line to its client, its record and its times. The record's client number and times
/// are left at 0, because the caller can compute them only after it has read all lines.
fn record(
    line: Line,
    number: u32,
    renames: &Renames,
    notes: &mut Notes,
) -> Result<(Value, Record, Times), Problem> {
    line.note_own_fields(number, notes)?;
    let Line { known, meta, own } = line;
    let [client, op, key, value, in_version, out_value, out_version, err, call, end] = known;
    let client = needed(client, "client")?;
    if client == Value::Nil {
        return Err(wrong("the client", &client, "a number or a name"));
    }
    let function = renames.apply(&string(needed(op, "op")?, "op")?);
    let versions = [version(in_version, "version")?, version(out_version, "out_version")?];
    let (argument, answer) = values(&function, [value, out_value], versions, !own.is_empty())?;
    let call = time(needed(call, "call")?, "call")?;
    let end = given(end).map(|end| time(end, "return")).transpose()?;
    let err = given(err).map(|err| string(err, "err")).transpose()?.unwrap_or_default();
    let has_timed_out = end.is_none() && err.eq_ignore_ascii_case("timeout");
    let err = if has_timed_out { "Info".into() } else { err };
    let is_open = end.is_none() && !matches!(&*err, "Info" | "Fail");
    if is_open && !(matches!(&*err, "" | "ErrMaybe") && answer.is_blank()) {
        return Err(no_return(&own, call));
    }
    if (is_open || !matches!(&*err, "" | "OK")) && !answer.is_blank() {
        notes.add(UNUSED_ANSWERS, number);
    }
    if err.as_ref() == "Info" && end.is_some() {
        notes.add("returns of calls that timed out", number);
    }
    let outcome = match &*err {
        _ if is_open => Outcome::Unknown,
        "Info" => Outcome::Unknown,
        "" | "OK" => Outcome::Ok { time: 0, value: answer, line: number },
        "Fail" => Outcome::Failed { time: 0 },
        name => Outcome::Named { time: 0, name: name.into() },
    };
    let meta = match meta {
        Json::Null => None,
        Json::String(text) => Some(text.into()),
        other => Some(other.to_string().into()),
    };
    let key = given(key);
    let record =
        Record { process: 0, function, key, value: argument, call: 0, line: number, outcome, meta };
    Ok((client, record, Times { call, end, is_open }))
}

/// Returns the argument and the answer of an operation. If the line gives a version for either, the
/// version is combined with it by [`versioned`].
fn values(
    function: &str,
    [value, out_value]: [Option<Value>; 2],
    [version, out_version]: [Option<i64>; 2],
    has_own_fields: bool,
) -> Result<(Value, Value), Problem> {
    let with_versions = ["get", "put", "append"];
    if version.or(out_version).is_some() && !with_versions.contains(&function) {
        return Err(Problem::unknown_name("with a version, op", function, &with_versions));
    }
    let answer = match out_value {
        None if out_version.is_none() => Value::missing(),
        answer => versioned(answer.unwrap_or(Value::Nil), out_version),
    };
    let argument = match (value, function) {
        (None, "put" | "append") => Value::text(""),
        // The line has neither `value` nor `out_value`, but it has custom fields. If it is a read,
        // the answer may be in one of those. Mark the value as missing, so that the read is
        // rejected later rather than taken to have returned nil.
        (None, _) if has_own_fields && answer.is_missing() && version.is_none() => {
            return Ok((Value::missing(), answer));
        }
        (argument, _) => argument.unwrap_or(Value::Nil),
    };
    let argument = versioned(argument, version);
    // A get takes no argument, but some recorders write `"value": ""` for it. Ignore that.
    let is_filler = function == "get" && !answer.is_missing() && argument.is_blank();
    Ok((if is_filler { Value::Nil } else { argument }, answer))
}

/// Builds the error for a line that has an answer but no `return` field. If one of the custom
/// fields in `own` holds a number that could be the return time, the error names that field.
fn no_return(own: &[(String, Json)], call: i128) -> Problem {
    let is_later = |time: f64| time * 1e9 >= call as f64;
    match own.iter().find(|(_, value)| value.as_f64().is_some_and(is_later)) {
        Some((name, _)) => {
            let nearest = nearest(name, ["return"]).map(str::to_owned);
            Problem::UnknownField { name: name.clone(), nearest }
        }
        None => Problem::Syntax(
            "the call has an answer, but no `return`; give its time, or \"err\":\"Info\"".into(),
        ),
    }
}

/// Combines a value and its version into the map `{"value": …, "version": …}`, which is how
/// Jepsen's clients of versioned stores write them. Without a version, returns the value unchanged.
fn versioned(value: Value, version: Option<i64>) -> Value {
    let Some(version) = version else { return value };
    let entries = [("value", value), ("version", Value::Int(version))];
    Value::Map(entries.into_iter().map(|(name, value)| (Value::text(name), value)).collect())
}
