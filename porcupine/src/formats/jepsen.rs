//! The histories of Jepsen and Maelstrom, as maps or as lines.
//!
//! ```text
//! {:process 0, :type :invoke, :f :cas, :value [1 2], :time 7686, :index 3}      history.edn
//! 0   :invoke :cas    [1 2]                                                     history.txt
//! INFO  jepsen.util - 0   :invoke :cas    [1 2]                                 jepsen.log, old
//! 2023-04-05 12:00:01,123{GMT}  INFO  [worker 0] jepsen.util: 0  :invoke :cas [1 2]        and new
//! INFO [2023-04-05 12:00:01,123] worker 0 - jepsen.util 0  :invoke :cas [1 2]              console
//! ```
//!
//! Events are ordered by `:index`, or by `:time` if there is no index, as in a file that was
//! written client by client. If only some of the events have such a number, it must agree with the
//! order of the lines.
//!
//! An event of type `:info` belongs to an operation only if its process has made a call, so the
//! events of the nemesis are not operations. Jepsen replaces a process whose operation ended with
//! `:info` by one with a new number. In other files, the same process may continue.

use std::collections::BTreeMap;

use super::error::wrong;
use super::nearest::is_misspelt;
use super::notes::{Notes, UNUSED_ANSWERS};
use super::record::{Renames, Scale, client_numbers};
use super::value::BILLION;
use super::{Error, Outcome, Problem, Record, Records, Unit, Value, each_value, edn};

/// The names of the logger that records operations. Jepsen 0.3.12 renamed it from the first to the
/// second.
const LOGGERS: [&str; 2] = ["jepsen.util", "jepsen.print"];

/// The message in this line, if it comes from the logger that records operations.
pub(super) fn logged(line: &str) -> Option<&str> {
    LOGGERS.iter().find_map(|logger| {
        let (before, after) = line.split_once(logger)?;
        let message = [" - ", ": ", " "].iter().find_map(|end| after.strip_prefix(end))?;
        before.ends_with([' ', '\t']).then_some(message)
    })
}

/// The fields of an event that the check uses.
const FIELDS: [&str; 7] = ["process", "type", "f", "value", "time", "index", "key"];

/// Reads `history.txt` or `jepsen.log`. In a log, only the lines from the logger that records
/// operations count, because other loggers may write anything.
pub(super) fn lines(text: &str, is_log: bool, notes: &mut Notes) -> Result<Events, Error> {
    let mut events = Events::default();
    // Maelstrom writes an error verbatim after the value, even if it spans several lines.
    let mut is_in_error = false;
    for (number, line) in (1..).zip(text.lines()) {
        if line.trim().is_empty() || !is_log && line.starts_with([';', '#']) {
            continue;
        }
        if is_in_error && !resembles_event(line) {
            notes.add("further lines of errors", number);
            continue;
        }
        let entry =
            if is_log { logged(line).filter(|entry| is_operation(entry)) } else { Some(line) };
        let Some(entry) = entry else {
            notes.add("lines about other things", number);
            continue;
        };
        let event = line_event(entry, number, notes).map_err(|it| Error::at(number, it))?;
        let has_error = entry.split('\t').nth(4).is_some_and(|error| !error.trim().is_empty());
        is_in_error = !is_log && has_error && matches!(event.kind, Kind::Fail | Kind::Info);
        events.list.push(event);
    }
    Ok(events)
}

/// Whether a line after an error is meant as an event, even a damaged one. Such a line must be read
/// or refused, because skipping it could change the verdict.
fn resembles_event(line: &str) -> bool {
    let words: Vec<&str> = line.split_ascii_whitespace().take(3).collect();
    let is_type = |word: &&str| word.strip_prefix(':').is_some_and(|it| Kind::of(it).is_ok());
    let begins_with_process =
        line.split_once('\t').is_some_and(|(it, _)| it.parse::<i64>().is_ok());
    let has_keyword = words.iter().skip(1).any(|word| word.starts_with(':'));
    begins_with_process
        || words.iter().take(2).any(is_type)
        || words.first().is_some_and(|word| word.parse::<i64>().is_ok()) && has_keyword
}

/// Reads one EDN form, and returns it with the rest of the text.
fn form(text: &str) -> Result<(Value, &str), Problem> {
    let mut rest = text;
    Ok((edn::read(&mut rest)?, rest))
}

/// Whether a log message describes an operation, which means that it has a process and a type.
fn is_operation(entry: &str) -> bool {
    let Ok((_, rest)) = form(entry) else { return false };
    matches!(form(rest), Ok((Value::Keyword(_), _)))
}

fn line_event(entry: &str, line: u32, notes: &mut Notes) -> Result<Event, Problem> {
    let (process, rest) = form(entry)?;
    let kind = rest.split_ascii_whitespace().next().unwrap_or_default();
    let Some(kind) = kind.strip_prefix(':') else { return Err(not_a("type of an event", kind)) };
    let kind = Kind::of(kind)?;
    let (_, rest) = form(rest)?;
    if rest.trim().is_empty() {
        return Err(Problem::MissingField { name: "f" });
    }
    let (function, rest) = form(rest)?;
    let value = if rest.trim().is_empty() {
        if matches!(kind, Kind::Invoke | Kind::Ok) {
            return Err(Problem::MissingField { name: "value" });
        }
        Value::Nil
    } else {
        match form(rest) {
            Ok((value, more)) if more.trim().is_empty() => value,
            Ok((_, more)) if matches!(kind, Kind::Invoke) => {
                let problem = format!("unexpected {:?} after the value", more.trim());
                return Err(Problem::Syntax(problem));
            }
            Ok((value, _)) => {
                notes.add("errors behind values", line);
                value
            }
            // In these cases the result does not matter and may be anything.
            Err(_) if matches!(kind, Kind::Fail | Kind::Info) => {
                notes.add(UNUSED_ANSWERS, line);
                Value::Nil
            }
            Err(problem) => return Err(problem),
        }
    };
    let (time, index) = (None, None);
    Event { process, kind, function, key: None, value, time, index, line }.checked()
}

pub(super) fn maps(text: &str, notes: &mut Notes) -> Result<Events, Error> {
    let mut events = Events::default();
    each_value(text, &[";"], |text, line| {
        let mut rest = text;
        let event = edn::read(&mut rest).map_err(|problem| {
            let read = text[..text.len() - rest.len()].trim_end();
            Error::at(line + read.matches('\n').count() as u32, problem)
        })?;
        let event = Event::of(event, line, notes);
        events.list.push(event.map_err(|problem| Error::at(line, problem))?);
        Ok(text.len() - rest.len())
    })?;
    Ok(events)
}

#[derive(Clone, Copy)]
enum Kind {
    Invoke,
    Ok,
    Fail,
    Info,
}

impl Kind {
    fn of(name: &str) -> Result<Kind, Problem> {
        let names = ["invoke", "ok", "fail", "info"];
        let kinds = [Kind::Invoke, Kind::Ok, Kind::Fail, Kind::Info];
        let found = names.iter().position(|known| *known == name).map(|at| kinds[at]);
        found.ok_or_else(|| Problem::unknown_name("type", name, &names))
    }
}

/// The call or the return of an operation.
pub(super) struct Event {
    process: Value,
    kind: Kind,
    function: Value,
    key: Option<Value>,
    value: Value,
    time: Option<i128>,
    index: Option<i128>,
    line: u32,
}

impl Event {
    pub(super) fn of(map: Value, line: u32, notes: &mut Notes) -> Result<Event, Problem> {
        let Value::Map(fields) = &map else { return Err(not_a("map", &map.to_string())) };
        let field = |name| map.get(name).cloned();
        if field("valid?").is_some() && field("type").is_none() {
            return Err(Problem::Results);
        }
        note_own_fields(fields, line, notes)?;
        let needed = |name: &'static str| field(name).ok_or(Problem::MissingField { name });
        let (process, kind) = (needed("process")?, needed("type")?);
        // Elle's transactions may omit the function.
        let function = match field("value") {
            Some(value) if field("f").is_none() && is_transaction(&value) => Value::text("txn"),
            _ => needed("f")?,
        };
        let name = kind.as_name().ok_or_else(|| not_a("type of an event", &kind.to_string()));
        let kind = Kind::of(name?)?;
        let number = |name: &'static str| {
            let value = field(name).filter(|value| *value != Value::Nil);
            let time = |value: Value| {
                value.as_time().ok_or_else(|| wrong(format!("`{name}`"), &value, "a number"))
            };
            value.map(time).transpose()
        };
        let (time, index) = (number("time")?, number("index")?);
        let none = || if let Kind::Ok = kind { Value::missing() } else { Value::Nil };
        let value = field("value").unwrap_or_else(none);
        Event { process, kind, function, key: field("key"), value, time, index, line }.checked()
    }

    /// Checks that this return agrees with its call in every field that both have. The value of a
    /// successful operation is not compared here, because only the model knows whether it should
    /// repeat the argument.
    fn check_against(&self, call: &Record, function: &str, notes: &mut Notes) -> Result<(), Error> {
        if *call.function != *function {
            return Err(self.problem(|process| Problem::OtherFunction {
                process,
                invoked: call.function.to_string(),
                completed: function.to_owned(),
            }));
        }
        let differs = |what: &str, own: &Value| {
            let what = format!("the {what} of this answer to line {}", call.line);
            Err(Error::at(self.line, wrong(what, own, "that of the call")))
        };
        match (&call.key, &self.key) {
            (_, None | Some(Value::Nil)) => {}
            (Some(called), Some(key)) if called == key => {}
            (Some(_), Some(key)) => return differs("key", key),
            (None, Some(_)) => notes.add("keys of answers whose calls have none", self.line),
        }
        if !matches!(self.kind, Kind::Ok) && self.value != Value::Nil && self.value != call.value {
            if is_other_argument(&call.value, &self.value) {
                return differs("value", &self.value);
            }
            notes.add(UNUSED_ANSWERS, self.line);
        }
        Ok(())
    }

    fn checked(self) -> Result<Event, Problem> {
        if self.process == Value::Nil {
            return Err(not_a("process", &self.process.to_string()));
        }
        if self.function.as_name().is_none() {
            return Err(not_a("function", &self.function.to_string()));
        }
        Ok(self)
    }

    /// Whether the event is one of Jepsen's faults.
    fn is_fault(&self) -> bool {
        self.process.as_int().is_none() && self.process.as_name() == Some("nemesis")
    }

    /// Builds an error that names the process. A [`Problem`] can hold only an integer, so any other
    /// name is substituted into its text.
    fn problem(&self, problem: impl Fn(i64) -> Problem) -> Error {
        let problem = self.process.as_int().map_or_else(
            || {
                let text = problem(0).to_string();
                Problem::Syntax(text.replacen("process 0", &format!("process {}", self.process), 1))
            },
            &problem,
        );
        Error::at(self.line, problem)
    }
}

/// Notes a test's custom fields as unused. A custom field that resembles a missing standard field
/// is an error.
fn note_own_fields(fields: &[(Value, Value)], line: u32, notes: &mut Notes) -> Result<(), Problem> {
    let name_of = |(name, _): &'_ (Value, Value)| match name {
        Value::Keyword(name) | Value::Text(name) => Some(name.clone()),
        _ => None,
    };
    let mut seen = [false; FIELDS.len()];
    let mut own = Vec::new();
    for field in fields {
        let name = name_of(field).unwrap_or_else(|| field.0.plain());
        match FIELDS.iter().position(|known| *known == &*name) {
            Some(at) if seen[at] => {
                return Err(Problem::Syntax(format!("duplicate field `{name}`")));
            }
            Some(at) if name_of(field).is_some() => seen[at] = true,
            _ => own.push(name),
        }
    }
    for name in own {
        let mut lacking = FIELDS.iter().zip(seen).filter(|(_, seen)| !seen);
        if let Some((meant, _)) = lacking.find(|(known, _)| is_misspelt(&name, known)) {
            let nearest = Some((*meant).to_owned());
            return Err(Problem::UnknownField { name: name.to_string(), nearest });
        }
        notes.add(&format!("field {name}"), line);
    }
    Ok(())
}

fn is_transaction(value: &Value) -> bool {
    super::answers::transaction(value).is_ok()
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

pub(super) fn not_a(expected: &'static str, found: &str) -> Problem {
    let found = found.trim().lines().next().unwrap_or_default().chars().take(60).collect();
    Problem::NotA { expected, found }
}

/// The events of a file, in the order of the lines.
#[derive(Default)]
pub(super) struct Events {
    pub(super) list: Vec<Event>,
}

impl Events {
    /// Sorts the events by time. Returns whether [`Event::time`] can be used as the time.
    fn sort(&mut self, notes: &mut Notes) -> Result<bool, Error> {
        let list = &mut self.list;
        let mut by_time = false;
        for name in [":index", ":time"] {
            let of = |event: &Event| if name == ":index" { event.index } else { event.time };
            let numbers: Vec<(i128, u32)> =
                list.iter().filter_map(|event| Some((of(event)?, event.line))).collect();
            let is_complete = numbers.len() == list.len();
            if let Some(moved) = numbers.windows(2).find(|pair| pair[0].0 > pair[1].0) {
                let line = moved[1].1;
                if !is_complete {
                    let text =
                        format!("{name} is out of order, and some events have none to sort by");
                    return Err(Error::at(line, Problem::Syntax(text)));
                }
                notes.add(&format!("lines in another order than their {name}, which counts"), line);
                list.sort_by_key(of);
                by_time = name == ":time";
            }
            if is_complete {
                break;
            }
        }
        if let Some([first, second]) =
            list.windows(2).find(|pair| pair[0].index.is_some() && pair[0].index == pair[1].index)
        {
            let (index, line) = (first.index.unwrap_or_default() / BILLION, first.line);
            let text =
                format!("the :index {index} is also in line {line}; use one file per history");
            return Err(Error::at(second.line, Problem::Syntax(text)));
        }
        let ascends = list.windows(2).all(|pair| pair[0].time < pair[1].time);
        Ok((by_time || ascends)
            && list.iter().all(|event| event.time.is_some_and(|time| time >= 0)))
    }

    /// Matches returns with their calls.
    pub(super) fn records(
        mut self,
        renames: &Renames,
        notes: &mut Notes,
    ) -> Result<Records, Error> {
        self.list.retain(|event| {
            if event.is_fault() {
                notes.add("events of the nemesis", event.line);
            }
            !event.is_fault()
        });
        let has_times = self.sort(notes)?;
        if !has_times && let Some(event) = self.list.iter().find(|event| event.time.is_some()) {
            notes.add("times, because not all are there and ascend", event.line);
        }
        let scale = Scale::of(self.list.iter().filter_map(|event| event.time));
        let (mut records, mut callers): (Vec<Record>, Vec<Value>) = (Vec::new(), Vec::new());
        // Maps each process to the index of the record whose return it is waiting for.
        let mut open: BTreeMap<Value, usize> = BTreeMap::new();
        for (position, event) in (1..).zip(self.list) {
            let time = event.time.and_then(|time| scale.time(time));
            let time = time.filter(|_| has_times).unwrap_or(position);
            let function = renames.apply(event.function.as_name().unwrap_or_default());
            if let Kind::Invoke = event.kind {
                if let Some(first) = open.insert(event.process.clone(), records.len()) {
                    let line = records[first].line;
                    return Err(event.problem(|process| Problem::StillOpen { process, line }));
                }
                records.push(Record {
                    process: 0,
                    function,
                    key: event.key,
                    value: event.value,
                    call: time,
                    line: event.line,
                    outcome: Outcome::Unknown,
                    meta: None,
                });
                callers.push(event.process);
                continue;
            }
            let Some(at) = open.remove(&event.process) else {
                if let Kind::Info = event.kind {
                    notes.add("events of processes without a call", event.line);
                    continue;
                }
                return Err(event.problem(|process| Problem::NotInvoked { process }));
            };
            event.check_against(&records[at], &function, notes)?;
            records[at].outcome = match event.kind {
                Kind::Ok => {
                    // The whole history may be on a single line. Equal line numbers would make the
                    // call and its return look like one JSON object, so record the return's line as
                    // 0.
                    let line = if event.line == records[at].line { 0 } else { event.line };
                    Outcome::Ok { time, value: event.value, line }
                }
                Kind::Fail => Outcome::Failed { time },
                Kind::Invoke | Kind::Info => Outcome::Unknown,
            };
        }
        for (record, process) in records.iter_mut().zip(client_numbers(&callers, notes)) {
            record.process = process;
        }
        let unit = if has_times { Unit::Nanoseconds } else { Unit::Positions };
        Ok(Records { records, unit })
    }
}
