//! Reads histories in JSON: one object for each operation, in any order, usually one per line.
//!
//! ```text
//! {"client": 1, "op": "get", "key": "k", "out_value": "x", "call": 10, "return": 25}
//! {"client": 2, "op": "put", "key": "k", "value": "y", "call": 20, "err": "Info"}
//! ```
//!
//! An `err` of `Info` marks a call that timed out, and `Fail` one that did not happen.
//! `docs/testing/porcupine.md` lists all fields.
//!
//! The reader also accepts an array of objects, and objects that span several lines. Objects with
//! the fields `type` and `f` are Jepsen events, in the form that `elle` and `knossos` read.

use std::collections::BTreeMap;
use std::io::BufRead;

use serde_json::Value as Json;

use super::jepsen::event_from_map;
use super::json::{JsonValue, for_each_object, parse_object};
use super::json_operation::{Draft, Line, Times};
use super::numbering::{Scale, client_numbers};
use super::{Dialect, Error, Notes, Outcome, Problem, Record, Records, Unit, Value, events};

/// Reads a whole file. Its first object decides whether it holds operations or Jepsen's events.
pub(super) fn read_records(
    from: impl BufRead,
    dialect: &Dialect,
    notes: &mut Notes,
) -> Result<Records, Error> {
    let mut operations = Operations::default();
    let mut events = Vec::new();
    for_each_object(from, |text, line_number| {
        let is_first = operations.records.is_empty() && events.is_empty();
        let holds_events = if is_first { is_jepsen_event(text) } else { !events.is_empty() };
        if holds_events {
            let (JsonValue(map), length) = parse_object(text)?;
            events.push(event_from_map(&map, line_number, notes)?);
            Ok(length)
        } else {
            let (line, length) = parse_object::<Line>(text)?;
            operations.push(line.into_draft(line_number, dialect, notes)?);
            Ok(length)
        }
    })?;

    if events.is_empty() {
        operations.into_records(notes)
    } else {
        events::into_records(events, dialect, notes)
    }
}

fn is_jepsen_event(text: &str) -> bool {
    let Ok((object, _)) = parse_object::<Json>(text) else { return false };
    let has = |name| object.get(name).is_some();
    let has_event_fields = has("type") && (has("f") || has("process"));
    let has_operation_fields = has("op") && has("call");
    has_event_fields && !has_operation_fields
}

/// The operations that have been read so far. The three lists have one element for each.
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
    fn push(&mut self, Draft { record, client, times }: Draft) {
        self.records.push(record);
        self.clients.push(client);
        self.times.push(times);
    }

    fn into_records(self, notes: &mut Notes) -> Result<Records, Error> {
        let Operations { mut records, clients, times } = self;
        for (record, process) in records.iter_mut().zip(client_numbers(&clients, notes)) {
            record.process = process;
        }

        let scale =
            Scale::for_times(times.iter().flat_map(|times| [times.call, times.end.unwrap_or(0)]));
        for (record, times) in records.iter_mut().zip(&times) {
            set_times(record, times, &scale);
        }

        check_open_calls(&records, &times)?;
        Ok(Records { records, unit: Unit::Nanoseconds })
    }
}

fn set_times(record: &mut Record, times: &Times, scale: &Scale) {
    record.call = scale.convert(times.call).unwrap_or_default();
    match &mut record.outcome {
        Outcome::Ok { time, .. } | Outcome::Named { time, .. } | Outcome::Failed { time } => {
            // A failed call may lack a return time, and then ends after everything else.
            *time = times.end.and_then(|end| scale.convert(end)).unwrap_or(u64::MAX);
        }
        Outcome::Unknown => {}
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
        let is_same_call = std::ptr::eq(*open, record);
        if overlaps && !is_same_call {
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
