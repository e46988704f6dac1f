//! Jepsen's events, and how they pair up into records.
//!
//! Jepsen logs an operation as two events of one *process*, which is its word for a client. The
//! first has the type `:invoke`, and the second `:ok`, `:fail` or `:info`.
//!
//! Events are ordered by `:index`, or by `:time` if there is no index, as in a file that was
//! written client by client. If only some of the events have such a number, it must agree with the
//! order of the lines.
//!
//! An event of type `:info` belongs to an operation only if its process has made a call, so the
//! events of the nemesis, which injects faults, are not operations. Jepsen replaces a process whose
//! operation ended with `:info` by one with a new number. In other files, it may continue.

use std::collections::BTreeMap;

use super::error::{not_a, wrong_value};
use super::notes::{Notes, UNUSED_ANSWERS};
use super::numbering::{Scale, client_numbers};
use super::record::{EVENT_ON_LINE_OF_CALL, Renames};
use super::value::BILLION;
use super::{Error, Outcome, Problem, Record, Records, Unit, Value};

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

    /// Builds an error that names the process. A [`Problem`] can hold only an integer, so any other
    /// name is substituted into its text.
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
    renames: &Renames,
    notes: &mut Notes,
) -> Result<Records, Error> {
    for event in events.iter().filter(|event| event.is_from_nemesis()) {
        notes.add("events of the nemesis", event.line);
    }
    events.retain(|event| !event.is_from_nemesis());

    let sorted_by = sort(&mut events, notes)?;
    check_unique_indexes(&events)?;
    let unit = choose_unit(&events, sorted_by, notes);
    Ok(Records { records: pair_up(events, unit, renames, notes)?, unit })
}

/// A field by which events can be ordered.
#[derive(Clone, Copy, PartialEq)]
enum SortField {
    Index,
    Time,
}

impl SortField {
    fn name(self) -> &'static str {
        match self {
            SortField::Index => ":index",
            SortField::Time => ":time",
        }
    }

    fn of(self, event: &Event) -> Option<i128> {
        match self {
            SortField::Index => event.index,
            SortField::Time => event.time,
        }
    }
}

/// Puts the events into chronological order. Returns the field by which they had to be sorted, or
/// `None` if the lines were in order already.
fn sort(events: &mut [Event], notes: &mut Notes) -> Result<Option<SortField>, Error> {
    for field in [SortField::Index, SortField::Time] {
        let numbered: Vec<&Event> =
            events.iter().filter(|event| field.of(event).is_some()).collect();
        let all_are_numbered = numbered.len() == events.len();
        let inversion = numbered.windows(2).find(|pair| field.of(pair[0]) > field.of(pair[1]));

        let name = field.name();
        match inversion.map(|pair| pair[1].line) {
            None if all_are_numbered => break,
            None => {}
            Some(line) if all_are_numbered => {
                notes.add(&format!("lines in another order than their {name}, which counts"), line);
                events.sort_by_key(|event| field.of(event));
                return Ok(Some(field));
            }
            Some(line) => {
                let text = format!("{name} is out of order, and some events have none to sort by");
                return Err(Error::at(line, Problem::Syntax(text)));
            }
        }
    }
    Ok(None)
}

/// Rejects a repeated `:index`, which suggests that several histories were concatenated.
fn check_unique_indexes(sorted: &[Event]) -> Result<(), Error> {
    for (first, second) in sorted.iter().zip(sorted.iter().skip(1)) {
        if let Some(index) = first.index
            && second.index == Some(index)
        {
            let text = format!(
                "the :index {} is also in line {}; use one file per history",
                index / BILLION,
                first.line
            );
            return Err(Error::at(second.line, Problem::Syntax(text)));
        }
    }
    Ok(())
}

/// Decides whether the times express the order of the events. If not, their positions are used.
fn choose_unit(events: &[Event], sorted_by: Option<SortField>, notes: &mut Notes) -> Unit {
    let all_have_times = events.iter().all(|event| event.time.is_some_and(|time| time >= 0));
    let times_give_order = sorted_by == Some(SortField::Time)
        || events.windows(2).all(|pair| pair[0].time < pair[1].time);
    if all_have_times && times_give_order {
        return Unit::Nanoseconds;
    }

    if let Some(event) = events.iter().find(|event| event.time.is_some()) {
        notes.add("times, because not all are there and ascend", event.line);
    }
    Unit::Positions
}

/// Matches returns with their calls.
fn pair_up(
    events: Vec<Event>,
    unit: Unit,
    renames: &Renames,
    notes: &mut Notes,
) -> Result<Vec<Record>, Error> {
    let scale = Scale::for_times(events.iter().filter_map(|event| event.time));
    let mut records: Vec<Record> = Vec::new();
    let mut callers: Vec<Value> = Vec::new();
    // Maps each process to the index of the record whose return it is waiting for.
    let mut open_calls: BTreeMap<Value, usize> = BTreeMap::new();

    for (position, event) in (1..).zip(events) {
        let time = match unit {
            Unit::Nanoseconds => {
                event.time.and_then(|time| scale.convert(time)).unwrap_or(position)
            }
            Unit::Positions => position,
        };
        let function = renames.apply(event.function.as_name().unwrap_or_default());

        if event.kind == Kind::Invoke {
            if let Some(earlier) = open_calls.insert(event.process.clone(), records.len()) {
                let line = records[earlier].line;
                return Err(event.process_error(|process| Problem::StillOpen { process, line }));
            }
            callers.push(event.process);
            records.push(Record {
                process: 0, // Set below, once all processes are known.
                function,
                key: event.key,
                value: event.value,
                call: time,
                line: event.line,
                outcome: Outcome::Unknown,
                meta: None,
            });
        } else if let Some(index) = open_calls.remove(&event.process) {
            let record = &mut records[index];
            event.check_against(record, &function, notes)?;
            record.outcome = event.into_outcome(time, record.line);
        } else if event.kind == Kind::Info {
            notes.add("events of processes without a call", event.line);
        } else {
            return Err(event.process_error(|process| Problem::NotInvoked { process }));
        }
    }

    for (record, process) in records.iter_mut().zip(client_numbers(&callers, notes)) {
        record.process = process;
    }
    Ok(records)
}
