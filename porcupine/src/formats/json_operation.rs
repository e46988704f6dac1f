//! Interprets one line of a history in JSON, which has both the call and the end of an operation.
//!
//! ```text
//! {"client": 1, "op": "get", "key": "k", "out_value": "x", "call": 10, "return": 25}
//! ```
//!
//! Serde collects the fields in a [`Line`], and [`Line::into_draft`] validates them. The argument
//! is in `value` and `version`, and the answer in `out_value` and `out_version`. `err` says how the
//! call ended:
//!
//! | `err` | the operation |
//! |---|---|
//! | `OK` | happened |
//! | none | happened, or is still *open* if the line has no `return` |
//! | `Fail` | did not happen |
//! | `Info` | timed out, and may have happened |
//! | any other name | has an answer of that name, such as `ErrNoKey`, which the model interprets |
//!
//! Any other field than these and `meta` is an error, unless the [`Dialect`] ignores it. A
//! recorder's `"ok": false` or `"register": "y"` would otherwise be lost, and reverse the verdict.

use std::fmt;
use std::sync::Arc;

use serde::de::{Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;

use super::error::wrong_value;
use super::json::JsonValue;
use super::notes::{Notes, UNUSED_ANSWERS};
use super::{Dialect, Outcome, Problem, Record, Value, nearest};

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

/// The field for free data, which is shown but not checked.
const META: &str = "meta";

pub(super) fn is_standard_field(name: &str) -> bool {
    name == META || FIELDS.contains(&name)
}

/// The functions that may have a `version` or an `out_version`.
const VERSIONED_FUNCTIONS: [&str; 3] = ["get", "put", "append"];

/// An operation whose client and times are still as the file gives them. They are 0 in `record`,
/// because their conversion to whole numbers depends on all other lines.
pub(super) struct Draft {
    pub(super) record: Record,
    pub(super) client: Value,
    pub(super) times: Times,
}

/// The times of an operation, in billionths of the file's unit.
pub(super) struct Times {
    pub(super) call: i128,
    pub(super) end: Option<i128>,
    /// Whether the client was still waiting when the history ended: the call had neither returned
    /// nor timed out.
    pub(super) is_open: bool,
}

/// The fields of one operation. It is its own serde visitor, which starts from the default.
#[derive(Default)]
pub(super) struct Line {
    /// The standard fields, in the order of [`FIELDS`]. A field that is null counts as present.
    standard: [Option<Value>; FIELDS.len()],
    meta: Json,
    /// The names of all other fields, which the author of the history has added.
    custom: Vec<String>,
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
                None if name == META => self.meta = from.next_value()?,
                None => {
                    from.next_value::<IgnoredAny>()?;
                    self.custom.push(name);
                }
            }
        }
        Ok(self)
    }
}

impl Line {
    /// Validates the fields, and combines them into an operation.
    pub(super) fn into_draft(
        self,
        line_number: u32,
        dialect: &Dialect,
        notes: &mut Notes,
    ) -> Result<Draft, Problem> {
        self.check_custom_fields(line_number, dialect, notes)?;
        let Line { standard, meta, .. } = self;
        let [client, op, key, value, version, out_value, out_version, err, call, end] = standard;

        let client = required(client, "client")?;
        if client == Value::Nil {
            return Err(wrong_value("the client", &client, "a number or a name"));
        }
        let function = dialect.function(&parse_string(required(op, "op")?, "op")?);
        let payload = Payload {
            value,
            version: parse_version(version, "version")?,
            out_value,
            out_version: parse_version(out_version, "out_version")?,
        };
        let (argument, answer) = payload.into_argument_and_answer(&function)?;

        let call = parse_time(required(call, "call")?, "call")?;
        let ending = Ending::parse(end, err)?;
        let times = Times { call, end: ending.time, is_open: ending.is_open() };
        let is_answered = ending.implies_answer() || !answer.is_blank();
        if times.is_open && is_answered {
            let text = r#"the call has an answer, but no `return`; give its time, or "err":"Info""#;
            return Err(Problem::Syntax(text.into()));
        }

        let record = Record {
            process: 0,
            function,
            key: non_null(key),
            value: argument,
            call: 0,
            line: line_number,
            outcome: ending.to_outcome(answer, line_number, notes),
            meta: meta_text(meta),
        };
        Ok(Draft { record, client, times })
    }

    /// Notes the custom fields that `dialect` ignores, and refuses all others.
    fn check_custom_fields(
        &self,
        line: u32,
        dialect: &Dialect,
        notes: &mut Notes,
    ) -> Result<(), Problem> {
        let mut names = Vec::new();
        for name in &self.custom {
            if dialect.ignores(name) {
                notes.add(&format!("field {name}"), line);
            } else {
                names.push(name.clone());
            }
        }
        let Some(first_name) = names.first() else { return Ok(()) };

        let absent = FIELDS.iter().zip(&self.standard).filter(|(_, slot)| slot.is_none());
        let nearest = nearest(first_name, absent.map(|(field, _)| *field)).map(str::to_owned);
        Err(Problem::CustomFields { names, nearest })
    }
}

// ---- how the call ended ----

/// The fields of a line that say when and how its call ended.
struct Ending {
    time: Option<i128>,
    /// The field `err`, which is empty if the line has none.
    err: Arc<str>,
}

impl Ending {
    fn parse(end: Option<Value>, err: Option<Value>) -> Result<Ending, Problem> {
        let time = non_null(end).map(|end| parse_time(end, "return")).transpose()?;
        let err = non_null(err).map(|err| parse_string(err, "err")).transpose()?;
        Ok(Ending { time, err: err.unwrap_or_default() })
    }

    fn has_timed_out(&self) -> bool {
        &*self.err == "Info" || (self.time.is_none() && self.err.eq_ignore_ascii_case("timeout"))
    }

    fn is_open(&self) -> bool {
        self.time.is_none() && !self.has_timed_out() && &*self.err != "Fail"
    }

    /// Whether `err` shows that the client got an answer. The labs' `ErrMaybe` does not, because it
    /// only says that the outcome is unknown.
    fn implies_answer(&self) -> bool {
        !matches!(&*self.err, "" | "ErrMaybe")
    }

    /// The outcome of the call, with its time left at 0. Notes the fields that it does not use.
    fn to_outcome(&self, answer: Value, line: u32, notes: &mut Notes) -> Outcome {
        if self.is_open() {
            return Outcome::Unknown;
        }
        if matches!(&*self.err, "" | "OK") {
            return Outcome::Ok { time: 0, value: answer, line };
        }

        if !answer.is_blank() {
            notes.add(UNUSED_ANSWERS, line);
        }
        if self.has_timed_out() {
            if self.time.is_some() {
                notes.add("returns of calls that timed out", line);
            }
            return Outcome::Unknown;
        }
        match &*self.err {
            "Fail" => Outcome::Failed { time: 0 },
            name => Outcome::Named { time: 0, name: name.into() },
        }
    }
}

// ---- arguments and answers ----

/// The fields of a line that make up its argument and its answer.
struct Payload {
    value: Option<Value>,
    version: Option<i64>,
    out_value: Option<Value>,
    out_version: Option<i64>,
}

impl Payload {
    /// Combines each value with its version, and fills in what the line leaves out.
    fn into_argument_and_answer(self, function: &str) -> Result<(Value, Value), Problem> {
        let Payload { value, version, out_value, out_version } = self;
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

/// The field `meta` as free text, which the HTML page shows with the operation.
fn meta_text(meta: Json) -> Option<Box<str>> {
    match meta {
        Json::Null => None,
        Json::String(text) => Some(text.into()),
        other => Some(other.to_string().into()),
    }
}
