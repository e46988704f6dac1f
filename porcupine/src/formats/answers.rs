//! Validates responses against their calls, so that none is silently dropped or misread.

use porcupine_core::short_line;

use super::error::wrong;
use super::notes::Notes;
use super::{Error, Outcome, Problem, Record, Value};

/// Converts the answer to an update into the form that models expect: nil for "done", or a boolean.
/// An answer that only echoes the argument means "done".
///
/// Any other answer, such as `"ok"`, is returned unchanged and noted as unused. However, if the
/// object can refuse the update (`may_refuse`) and the answer might report a refusal, as `"failed"`
/// does, this is an error: ignoring the answer would turn the refusal into a success.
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
    // Jepsen's files report success separately, with the type `:ok`. In a JSON line, the answer may
    // be the only field that says whether the update succeeded, so an unfamiliar answer such as
    // `"busy"` might mean that the update was refused.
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

/// If `value` is a map, notes each of its fields that the model ignores. `used` lists the fields
/// that the model reads for each function, as in [`super::Readable::FIELDS`].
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

/// A transaction's call normally has nil as the result of each read, as in `[:r :x nil]`. If the
/// call has results, this notes them as unused, unless the call's value also serves as the answer.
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

/// Detects a read that returns a written value with another type. For example, some databases
/// return the string "1" after the number 1 was written. No call wrote that string, so the check
/// would report a violation where the real problem is the format of the file.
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

/// Passes `value` to `add`. A transaction mixes reads and writes, so only some of its steps are
/// passed on: the values of its reads if `reads` is true, and otherwise the values of its writes.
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
