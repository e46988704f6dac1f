//! Parses the histories of Jepsen and Maelstrom, as maps or as lines.
//!
//! ```text
//! {:process 0, :type :invoke, :f :cas, :value [1 2], :time 7686, :index 3}      history.edn
//! 0   :invoke :cas    [1 2]                                                     history.txt
//! INFO  jepsen.util - 0   :invoke :cas    [1 2]                                 jepsen.log, old
//! 2023-04-05 12:00:01,123{GMT}  INFO  [worker 0] jepsen.util: 0  :invoke :cas [1 2]        and new
//! INFO [2023-04-05 12:00:01,123] worker 0 - jepsen.util 0  :invoke :cas [1 2]              console
//! ```
//!
//! Each map or line becomes one [`Event`], which is a call or a return. Whatever the parsers skip
//! is counted in the [`Notes`], so that the user learns what the verdict does not cover.

use super::error::{not_a, wrong_value};
use super::events::{Event, Kind};
use super::micro_op::{TRANSACTION, parse_transaction};
use super::nearest::is_misspelt;
use super::notes::{Notes, UNUSED_ANSWERS};
use super::scan::{count_newlines, for_each_value};
use super::{Error, Problem, Value, edn};

/// The names of the logger that records operations. Jepsen 0.3.12 renamed it from the first to the
/// second.
const LOGGERS: [&str; 2] = ["jepsen.util", "jepsen.print"];

/// The fields of an event that the check uses.
const FIELDS: [&str; 7] = ["process", "type", "f", "value", "time", "index", "key"];

/// In `history.txt`, an error follows the process, the type, the function and the value.
const ERROR_COLUMN: usize = 4;

// ---- events as lines ----

/// Parses `jepsen.log`. Only the lines from the logger that records operations count, because other
/// loggers may write anything.
pub(super) fn parse_log(text: &str, notes: &mut Notes) -> Result<Vec<Event>, Error> {
    let mut events = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        if let Some(message) = logged_message(line).filter(|message| is_operation(message)) {
            let event = event_from_line(message, number, notes);
            events.push(event.map_err(|problem| Error::at(number, problem))?);
        } else if !line.trim().is_empty() {
            notes.add("lines about other things", number);
        }
    }
    Ok(events)
}

/// The message in this line, if it comes from the logger that records operations.
pub(super) fn logged_message(line: &str) -> Option<&str> {
    LOGGERS.iter().find_map(|logger| {
        let (before, after) = line.split_once(logger)?;
        let message =
            [" - ", ": ", " "].iter().find_map(|separator| after.strip_prefix(separator))?;
        before.ends_with([' ', '\t']).then_some(message)
    })
}

/// Whether a log message describes an operation, which means that it has a process and a type.
fn is_operation(mut message: &str) -> bool {
    let Ok(_process) = edn::read(&mut message) else { return false };
    matches!(edn::read(&mut message), Ok(Value::Keyword(_)))
}

/// Parses `history.txt`.
pub(super) fn parse_txt(text: &str, notes: &mut Notes) -> Result<Vec<Event>, Error> {
    let mut events = Vec::new();
    // Maelstrom writes an error verbatim after the value, even if it spans several lines.
    let mut is_in_error = false;
    for (number, line) in (1..).zip(text.lines()) {
        if line.trim().is_empty() || line.starts_with([';', '#']) {
            continue;
        }
        if is_in_error && !resembles_event(line) {
            notes.add("further lines of errors", number);
            continue;
        }

        let event =
            event_from_line(line, number, notes).map_err(|problem| Error::at(number, problem))?;
        let error_text = line.split('\t').nth(ERROR_COLUMN).unwrap_or_default();
        is_in_error = event.kind.is_error() && !error_text.trim().is_empty();
        events.push(event);
    }
    Ok(events)
}

/// Whether a line after an error is meant as an event, even a damaged one. Such a line must be read
/// or refused, because skipping it could change the verdict.
fn resembles_event(line: &str) -> bool {
    let is_number = |word: &str| word.parse::<i64>().is_ok();
    let words: Vec<&str> = line.split_ascii_whitespace().take(3).collect();

    let has_process_column = line.split_once('\t').is_some_and(|(column, _)| is_number(column));
    let mut leading_keywords = words.iter().take(2).filter_map(|word| word.strip_prefix(':'));
    let has_type = leading_keywords.any(|name| Kind::parse(name).is_ok());
    let has_number_and_keyword = words.split_first().is_some_and(|(first, others)| {
        is_number(first) && others.iter().any(|word| word.starts_with(':'))
    });
    has_process_column || has_type || has_number_and_keyword
}

/// Parses a line such as `0 :invoke :cas [1 2]`.
fn event_from_line(mut rest: &str, line: u32, notes: &mut Notes) -> Result<Event, Problem> {
    let process = edn::read(&mut rest)?;

    // Check the type as a plain word before consuming it, so that an error can quote it.
    let word = rest.split_ascii_whitespace().next().unwrap_or_default();
    let kind = Kind::parse(word.strip_prefix(':').ok_or_else(|| not_a("type of an event", word))?)?;
    edn::read(&mut rest)?;

    if rest.trim().is_empty() {
        return Err(Problem::MissingField { name: "f" });
    }
    let function = edn::read(&mut rest)?;
    let value = parse_last_value(rest, kind, line, notes)?;
    Event { process, kind, function, key: None, value, time: None, index: None, line }.validated()
}

/// Parses the value at the end of a line. That of a `:fail` or `:info` event does not matter, so it
/// may be missing or malformed.
fn parse_last_value(
    mut rest: &str,
    kind: Kind,
    line: u32,
    notes: &mut Notes,
) -> Result<Value, Problem> {
    if rest.trim().is_empty() {
        return if kind.is_error() {
            Ok(Value::Nil)
        } else {
            Err(Problem::MissingField { name: "value" })
        };
    }
    let value = match edn::read(&mut rest) {
        Ok(value) => value,
        Err(_) if kind.is_error() => {
            notes.add(UNUSED_ANSWERS, line);
            return Ok(Value::Nil);
        }
        Err(problem) => return Err(problem),
    };

    let trailing = rest.trim();
    if !trailing.is_empty() {
        if kind == Kind::Invoke {
            return Err(Problem::Syntax(format!("unexpected {trailing:?} after the value")));
        }
        notes.add("errors behind values", line);
    }
    Ok(value)
}

// ---- events as maps ----

/// Parses `history.edn`.
pub(super) fn parse_edn(text: &str, notes: &mut Notes) -> Result<Vec<Event>, Error> {
    let mut events = Vec::new();
    for_each_value(text, &[";"], |unread, line| {
        let mut rest = unread;
        let result = edn::read(&mut rest);
        let consumed = &unread[..unread.len() - rest.len()];
        let map = result
            .map_err(|problem| Error::at(line + count_newlines(consumed.trim_end()), problem))?;

        events.push(event_from_map(&map, line, notes).map_err(|problem| Error::at(line, problem))?);
        Ok(consumed.len())
    })?;
    Ok(events)
}

/// Converts an EDN map or a JSON object to an event.
pub(super) fn event_from_map(map: &Value, line: u32, notes: &mut Notes) -> Result<Event, Problem> {
    let Value::Map(fields) = map else { return Err(not_a("map", &map.to_string())) };
    let is_results_file = map.get("valid?").is_some() && map.get("type").is_none();
    if is_results_file {
        return Err(Problem::Results);
    }
    note_custom_fields(fields, line, notes)?;

    let required = |name: &'static str| map.get(name).ok_or(Problem::MissingField { name });
    let process = required("process")?.clone();
    let type_field = required("type")?;
    let function = function_of(map)?;
    let kind_name =
        type_field.as_name().ok_or_else(|| not_a("type of an event", &type_field.to_string()))?;
    let kind = Kind::parse(kind_name)?;

    let time = optional_number(map, "time")?;
    let index = optional_number(map, "index")?;
    let key = map.get("key").cloned();
    let value = match map.get("value") {
        Some(value) => value.clone(),
        // A read without an answer must not count as a read of nil.
        None if kind == Kind::Ok => Value::missing(),
        None => Value::Nil,
    };
    Event { process, kind, function, key, value, time, index, line }.validated()
}

/// The field `:f` of an event. Histories for Elle, Jepsen's checker of transactions, may omit it.
fn function_of(map: &Value) -> Result<Value, Problem> {
    match (map.get("f"), map.get("value")) {
        (Some(function), _) => Ok(function.clone()),
        (None, Some(value)) if parse_transaction(value).is_ok() => Ok(Value::text(TRANSACTION)),
        (None, _) => Err(Problem::MissingField { name: "f" }),
    }
}

/// The number in a field, in billionths, or `None` if the field is absent or nil.
fn optional_number(map: &Value, name: &str) -> Result<Option<i128>, Problem> {
    let Some(value) = map.get(name).filter(|value| **value != Value::Nil) else { return Ok(None) };
    match value.as_time() {
        Some(number) => Ok(Some(number)),
        None => Err(wrong_value(format!("`{name}`"), value, "a number")),
    }
}

/// Notes a test's custom fields as unused. A custom field that resembles a missing standard field
/// is an error.
fn note_custom_fields(
    fields: &[(Value, Value)],
    line: u32,
    notes: &mut Notes,
) -> Result<(), Problem> {
    // Separate the standard fields from the others. A map can have one twice, as `:f` and `"f"`.
    let mut is_present = [false; FIELDS.len()];
    let mut custom_names = Vec::new();
    for (key, _) in fields {
        let name = if let Value::Keyword(name) = key { name.clone() } else { key.plain() };
        let may_be_standard = matches!(key, Value::Keyword(_) | Value::Text(_));
        match FIELDS.iter().position(|standard| *standard == &*name) {
            Some(index) if is_present[index] => {
                return Err(Problem::Syntax(format!("duplicate field `{name}`")));
            }
            Some(index) if may_be_standard => is_present[index] = true,
            _ => custom_names.push(name),
        }
    }

    for name in custom_names {
        for (standard, is_present) in FIELDS.into_iter().zip(is_present) {
            if !is_present && is_misspelt(&name, standard) {
                let nearest = Some(standard.to_owned());
                return Err(Problem::UnknownField { name: name.to_string(), nearest });
            }
        }
        notes.add(&format!("field {name}"), line);
    }
    Ok(())
}
