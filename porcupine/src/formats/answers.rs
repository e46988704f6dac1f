//! Validates responses against their calls, so that none is silently dropped or misread.

use porcupine_core::short_line;

use super::error::wrong;
use super::notes::Notes;
use super::{Error, Outcome, Problem, Record, Value};

/// Normalises the answer to an update for the model: nil for "done", or a boolean.
///
/// Any other kind of answer is noted as unused. It is an error instead if the object `may_refuse`
/// the update and the answer could mean that it did.
pub(super) fn change_answer<'a>(
    record: &Record,
    argument: &Value,
    answer: &'a Value,
    may_refuse: impl FnOnce() -> bool,
    notes: &mut Notes,
) -> Result<&'a Value, Problem> {
    let what =
        || format!("the answer to {} {}", record.function, short_line(&argument.to_string()));
    if answer == argument {
        return Ok(&Value::Nil);
    } else if matches!(answer, Value::Nil | Value::Bool(_)) {
        return Ok(answer);
    } else if std::mem::discriminant(answer) == std::mem::discriminant(argument)
        && !record.is_one_line()
    {
        return Err(wrong(what(), answer, "the same value, or none"));
    }
    // In Jepsen's files, `:ok` already means success. In a JSON line, the answer may be the only
    // sign of it.
    let is_unclear = record.is_one_line() && !is_collection(answer) && !means_yes(answer);
    if (is_unclear || means_no(answer)) && may_refuse() {
        return Err(wrong(what(), answer, "true, false or none"));
    }
    notes.add("answers of writes", record.answer_line());
    Ok(answer)
}

fn is_collection(value: &Value) -> bool {
    matches!(value, Value::Seq(_) | Value::Set(_) | Value::Map(_))
}

fn is_one_of(value: &Value, words: &[&str]) -> bool {
    value.as_name().is_some_and(|name| words.iter().any(|word| word.eq_ignore_ascii_case(name)))
}

fn means_yes(answer: &Value) -> bool {
    *answer == Value::Int(1)
        || is_one_of(answer, &["", "ok", "true", "1", "yes", "done", "success"])
}

fn means_no(answer: &Value) -> bool {
    let is_false = |value: &Value| *value == Value::Bool(false);
    match answer {
        Value::Int(number) => *number <= 0,
        Value::Seq(values) => values.iter().any(is_false),
        Value::Map(entries) => entries.iter().any(|(_, value)| is_false(value)),
        other => is_one_of(other, &["false", "0", "no", "fail", "failed", "refused", "differs"]),
    }
}

/// Lists the fields of a map that the model does not use. See [`super::Readable::FIELDS`].
pub(super) fn note_unused_fields(
    used: &[(&str, &[&str])],
    function: &str,
    value: &Value,
    line: u32,
    notes: &mut Notes,
) {
    let Value::Map(entries) = value else { return };
    let Some((_, used)) = used.iter().find(|(name, _)| *name == function) else { return };
    for (name, _) in entries.iter() {
        if !name.as_name().is_some_and(|name| used.contains(&name)) {
            notes.add(&format!("field {} of {function}", name.plain()), line);
        }
    }
}

/// Notes as unused any read results that appear in a transaction's call, unless the call also
/// serves as the answer.
pub(super) fn note_reads_of_call(record: &Record, called: &Value, notes: &mut Notes) {
    let is_answer = match &record.outcome {
        Outcome::Ok { value, .. } => value.is_missing() || *value == record.value,
        _ => false,
    };
    let has_result = |(name, _, value): &Step<'_>| is_read(name) && **value != Value::Nil;
    if !is_answer && transaction(called).is_ok_and(|steps| steps.iter().any(has_result)) {
        notes.add("results of reads in calls", record.line);
    }
}

/// Detects answers that are spelled like a written value but have another type, because some
/// databases return "1" for 1. Such an answer would contradict every call.
#[derive(Default)]
pub(super) struct Types<'a> {
    written: Vec<&'a Value>,
    /// The answers, each with its line number.
    answers: Vec<(&'a Value, u32)>,
}

impl<'a> Types<'a> {
    pub(super) fn call(&mut self, function: &str, argument: &'a Value) {
        values(function, argument, false, |value| value.add_simple(&mut self.written));
    }

    pub(super) fn answer(&mut self, function: &str, answer: &'a Value, line: u32) {
        values(function, answer, true, |value| self.answers.push((value, line)));
    }

    pub(super) fn check(self) -> Result<(), Error> {
        let Types { mut written, answers } = self;
        written.sort_unstable();
        written.dedup();
        let is_known = |value: &&Value| written.binary_search(value).is_ok();
        let mut found = Vec::new();
        for (answer, line) in answers {
            answer.add_simple(&mut found);
            for answer in found.drain(..).filter(|answer| !is_known(answer)) {
                let name = answer.as_name().map_or_else(|| answer.to_string(), str::to_owned);
                let number = name.parse().map_or(Value::Nil, Value::Int);
                let alike = [number, Value::text(&name), Value::Keyword(name.into())];
                if let Some(alike) = alike.iter().find(is_known) {
                    let text =
                        format!("the answer {answer} has another type than the written {alike}");
                    return Err(Error::at(line, Problem::Syntax(text)));
                }
            }
        }
        Ok(())
    }
}

/// Calls `add` with the values that a call writes, or with those that its answer reads. A
/// transaction has both in its steps.
fn values<'a>(function: &str, value: &'a Value, reads: bool, mut add: impl FnMut(&'a Value)) {
    if function != "txn" {
        return add(value);
    }
    let steps = transaction(value).unwrap_or_default().into_iter();
    steps.filter(|(name, ..)| is_read(name) == reads).for_each(|(.., value)| add(value));
}

/// A micro-operation of a transaction: name, key, value.
pub(super) type Step<'a> = (&'a str, &'a Value, &'a Value);

pub(super) fn is_read(name: &str) -> bool {
    matches!(name, "r" | "read")
}

pub(super) fn transaction(value: &Value) -> Result<Vec<Step<'_>>, Problem> {
    let steps =
        value.as_seq().ok_or_else(|| wrong("the transaction", value, "a sequence of steps"))?;
    steps
        .iter()
        .map(|step| {
            let parts = match step.as_seq() {
                Some([function, key, value]) => function.as_name().map(|name| (name, key, value)),
                // Elle allows a call to omit the result of a read, which is not known yet.
                Some([function, key]) => function
                    .as_name()
                    .filter(|name| is_read(name))
                    .map(|name| (name, key, &Value::Nil)),
                _ => None,
            };
            parts.ok_or_else(|| wrong("a step", step, "[function key value]"))
        })
        .collect()
}
