//! Jepsen's events, and how they pair up into records.
//!
//! Jepsen logs an operation as two events of one *process*, which is its word for a client. The
//! first has the type `:invoke`, and the second `:ok`, `:fail` or `:info`.
//!
//! An event of type `:info` belongs to an operation only if its process has made a call, so the
//! events of the nemesis, which injects faults, are not operations. Jepsen replaces a process whose
//! operation ended with `:info` by one with a new number. In other files, it may continue.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::error::{not_a, wrong_value};
use super::event_order::put_in_order;
use super::notes::{Notes, UNUSED_ANSWERS};
use super::numbering::{Scale, client_numbers};
use super::record::EVENT_ON_LINE_OF_CALL;
use super::{Dialect, Error, Outcome, Problem, Record, Records, Unit, Value};

/// The `:type` of an event.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    /// An operation is called.
    Invoke,
    /// The operation happened.
    Ok,
    /// The operation did not happen.
    Fail,
    /// The outcome is unknown, for example after a timeout.
    Info,
}

impl Kind {
    pub(super) fn parse(name: &str) -> Result<Kind, Problem> {
        match name {
            "invoke" => Ok(Kind::Invoke),
            "ok" => Ok(Kind::Ok),
            "fail" => Ok(Kind::Fail),
            "info" => Ok(Kind::Info),
            _ => Err(Problem::unknown_name("type", name, &["invoke", "ok", "fail", "info"])),
        }
    }

    /// Whether the event ends an operation without an answer.
    pub(super) fn is_error(self) -> bool {
        matches!(self, Kind::Fail | Kind::Info)
    }
}

/// The call or the return of an operation.
pub(super) struct Event {
    pub(super) process: Value,
    pub(super) kind: Kind,
    pub(super) function: Value,
    pub(super) key: Option<Value>,
    /// The argument of a call, or the answer of a return.
    pub(super) value: Value,
    /// The `:time`, in billionths of the file's unit.
    pub(super) time: Option<i128>,
    /// The `:index`, also in billionths.
    pub(super) index: Option<i128>,
    pub(super) line: u32,
}

impl Event {
    /// Returns the event if it has a process, and its function is a name.
    pub(super) fn validated(self) -> Result<Event, Problem> {
        if self.process == Value::Nil {
            return Err(not_a("process", &self.process.to_string()));
        }
        if self.function.as_name().is_none() {
            return Err(not_a("function", &self.function.to_string()));
        }
        Ok(self)
    }

    fn is_from_nemesis(&self) -> bool {
        self.process.as_name() == Some("nemesis")
    }

    /// Checks that this return agrees with its call in every field that both have. The value of a
    /// successful operation is not compared here, because only the model knows whether it should
    /// repeat the argument.
    fn check_against(&self, call: &Record, function: &str, notes: &mut Notes) -> Result<(), Error> {
        if *call.function != *function {
            return Err(self.process_error(|process| Problem::OtherFunction {
                process,
                invoked: call.function.to_string(),
                completed: function.to_owned(),
            }));
        }

        let mismatch = |field: &str, found: &Value| {
            let what = format!("the {field} of this answer to line {}", call.line);
            Error::at(self.line, wrong_value(what, found, "that of the call"))
        };
        match (&call.key, &self.key) {
            (_, None | Some(Value::Nil)) => {}
            (Some(called), Some(key)) if called == key => {}
            (Some(_), Some(key)) => return Err(mismatch("key", key)),
            (None, Some(_)) => notes.add("keys of answers whose calls have none", self.line),
        }

        if self.kind.is_error() && self.value != Value::Nil && self.value != call.value {
            if is_other_argument(&call.value, &self.value) {
                return Err(mismatch("value", &self.value));
            }
            notes.add(UNUSED_ANSWERS, self.line);
        }
        Ok(())
    }

    /// The outcome that this return gives to the call on `call_line`.
    fn into_outcome(self, time: u64, call_line: u32) -> Outcome {
        match self.kind {
            Kind::Ok => {
                // The whole history may be on a single line.
                let line = if self.line == call_line { EVENT_ON_LINE_OF_CALL } else { self.line };
                Outcome::Ok { time, value: self.value, line }
            }
            Kind::Fail => Outcome::Failed { time },
            Kind::Invoke | Kind::Info => Outcome::Unknown,
        }
    }

    /// Builds an error that names the process. The public variants of [`Problem`] hold a process as
    /// an integer. So for a name such as `:writer`, this formats the problem for process 0, and
    /// substitutes the name into the text.
    fn process_error(&self, problem_of: impl Fn(i64) -> Problem) -> Error {
        let problem = match self.process.as_int() {
            Some(process) => problem_of(process),
            None => {
                let text = problem_of(0).to_string();
                Problem::Syntax(text.replacen("process 0", &format!("process {}", self.process), 1))
            }
        };
        Error::at(self.line, problem)
    }
}

/// Whether a `:fail` or `:info` event carries a different argument than its call, which suggests
/// that it belongs to another call. A name or a string in place of the argument does not count,
/// because it may just be the reason, such as `:timed-out`.
fn is_other_argument(called: &Value, answered: &Value) -> bool {
    match (called, answered) {
        (Value::Int(called), Value::Int(answered)) => called != answered,
        (Value::Seq(called), Value::Seq(answered)) if called.len() == answered.len() => {
            called.iter().zip(answered.iter()).any(|(one, other)| is_other_argument(one, other))
        }
        _ => false,
    }
}

/// Converts the events of a file, given in the order of its lines, into one record for each call.
pub(super) fn into_records(
    mut events: Vec<Event>,
    dialect: &Dialect,
    notes: &mut Notes,
) -> Result<Records, Error> {
    for event in events.iter().filter(|event| event.is_from_nemesis()) {
        notes.add("events of the nemesis", event.line);
    }
    events.retain(|event| !event.is_from_nemesis());

    let unit = put_in_order(&mut events, notes)?;
    Ok(Records { records: pair_up(events, unit, dialect, notes)?, unit })
}

/// Matches returns with their calls.
fn pair_up(
    events: Vec<Event>,
    unit: Unit,
    dialect: &Dialect,
    notes: &mut Notes,
) -> Result<Vec<Record>, Error> {
    let scale = Scale::for_times(events.iter().filter_map(|event| event.time));
    let mut pairing = Pairing::default();
    for (position, event) in (1..).zip(events) {
        let time = match (unit, event.time) {
            (Unit::Nanoseconds, Some(time)) => scale.convert(time).unwrap_or(position),
            _ => position,
        };
        let function = dialect.function(event.function.as_name().unwrap_or_default());
        if event.kind == Kind::Invoke {
            pairing.add_call(event, function, time)?;
        } else {
            pairing.add_return(event, &function, time, notes)?;
        }
    }
    Ok(pairing.finish(notes))
}

/// The calls so far, with the outcomes of those that have returned.
#[derive(Default)]
struct Pairing {
    records: Vec<Record>,
    /// The process of each record, as the file names it.
    callers: Vec<Value>,
    /// Maps each process to the index of the record whose return it is waiting for.
    open_calls: BTreeMap<Value, usize>,
}

impl Pairing {
    /// Starts a record, whose outcome is unknown until a return arrives.
    fn add_call(&mut self, event: Event, function: Arc<str>, time: u64) -> Result<(), Error> {
        if let Some(earlier) = self.open_calls.insert(event.process.clone(), self.records.len()) {
            let line = self.records[earlier].line;
            return Err(event.process_error(|process| Problem::StillOpen { process, line }));
        }

        self.callers.push(event.process);
        self.records.push(Record {
            process: 0, // Set by `finish`, once all processes are known.
            function,
            key: event.key,
            value: event.value,
            call: time,
            line: event.line,
            outcome: Outcome::Unknown,
            meta: None,
        });
        Ok(())
    }

    /// Completes the open call of the event's process.
    fn add_return(
        &mut self,
        event: Event,
        function: &str,
        time: u64,
        notes: &mut Notes,
    ) -> Result<(), Error> {
        match self.open_calls.remove(&event.process) {
            Some(index) => {
                let record = &mut self.records[index];
                event.check_against(record, function, notes)?;
                record.outcome = event.into_outcome(time, record.line);
            }
            None if event.kind == Kind::Info => {
                notes.add("events of processes without a call", event.line);
            }
            None => return Err(event.process_error(|process| Problem::NotInvoked { process })),
        }
        Ok(())
    }

    /// Gives each process a number, and returns the records.
    fn finish(mut self, notes: &mut Notes) -> Vec<Record> {
        for (record, process) in self.records.iter_mut().zip(client_numbers(&self.callers, notes)) {
            record.process = process;
        }
        self.records
    }
}
