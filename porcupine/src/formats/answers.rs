//! Validates responses against their calls, so that none is silently dropped or misread.
//!
//! Every recorder has its own habits. Content that the check can safely ignore is counted in the
//! [`Notes`], which the user gets to see. Content that might change the verdict is an error.

use std::mem::discriminant;

use porcupine_core::short_line;

use super::error::wrong_value;
use super::micro_op::{MicroOp, parse_transaction};
use super::notes::Notes;
use super::{Error, Outcome, Problem, Record, Value};

/// Converts the answer to an update into the form that models expect: nil for "done", or a boolean.
/// An answer that only echoes the argument means "done".
///
/// Any other answer, such as `"ok"`, is returned unchanged and noted as unused. However, if the
/// object can refuse the update (`may_refuse`) and the answer might report a refusal, as `"failed"`
/// does, this is an error: ignoring the answer would turn the refusal into a success.
pub(super) fn normalize_update_answer<'a>(
    record: &Record,
    argument: &Value,
    answer: &'a Value,
    may_refuse: impl FnOnce() -> bool,
    notes: &mut Notes,
) -> Result<&'a Value, Problem> {
    if answer == argument {
        return Ok(&Value::Nil);
    }
    if matches!(answer, Value::Nil | Value::Bool(_)) {
        return Ok(answer);
    }

    // A separate event that echoes a different value probably belongs to another call.
    let what =
        || format!("the answer to {} {}", record.function, short_line(&argument.to_string()));
    if discriminant(answer) == discriminant(argument) && !record.is_single_object() {
        return Err(wrong_value(what(), answer, "the same value, or none"));
    }

    // Jepsen's files report success separately, with the type `:ok`. In a JSON line, the answer may
    // be the only field that says whether the update succeeded, so an unfamiliar answer such as
    // `"busy"` might mean that the update was refused.
    let is_unclear = record.is_single_object() && !is_collection(answer) && !means_yes(answer);
    if (is_unclear || means_no(answer)) && may_refuse() {
        return Err(wrong_value(what(), answer, "true, false or none"));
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

/// Whether an answer is one of the usual ways to report success.
fn means_yes(answer: &Value) -> bool {
    *answer == Value::Int(1)
        || is_one_of(answer, &["", "ok", "true", "1", "yes", "done", "success"])
}

/// Whether an answer looks like a refusal, such as `0`, `"failed"` or `{"ok": false}`.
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
    let has_result = |step: &MicroOp<'_>| step.is_read() && *step.value != Value::Nil;
    if !is_answer && parse_transaction(called).is_ok_and(|steps| steps.iter().any(has_result)) {
        notes.add("results of reads in calls", record.line);
    }
}

/// Detects a read that returns a written value with another type. For example, some databases
/// return the string "1" after the number 1 was written. No call wrote that string, so the check
/// would report a violation where the real problem is the format of the file.
#[derive(Default)]
pub(super) struct TypeCheck<'a> {
    /// The numbers and names in the arguments of all calls.
    written: Vec<&'a Value>,
    /// The answers, each with its line number.
    answers: Vec<(&'a Value, u32)>,
}

impl<'a> TypeCheck<'a> {
    /// Adds the argument of a call. Of a transaction, only the writes count.
    pub(super) fn add_argument(&mut self, function: &str, argument: &'a Value) {
        if function == "txn" {
            let steps = parse_transaction(argument).unwrap_or_default();
            for write in steps.iter().filter(|step| !step.is_read()) {
                write.value.collect_scalars(&mut self.written);
            }
        } else {
            argument.collect_scalars(&mut self.written);
        }
    }

    /// Adds the answer of a read. Of a transaction, only the reads count.
    pub(super) fn add_answer(&mut self, function: &str, answer: &'a Value, line: u32) {
        if function == "txn" {
            let steps = parse_transaction(answer).unwrap_or_default();
            let reads = steps.iter().filter(|step| step.is_read());
            self.answers.extend(reads.map(|read| (read.value, line)));
        } else {
            self.answers.push((answer, line));
        }
    }

    /// Fails at the first value that was read, but was written only with another type.
    pub(super) fn check(self) -> Result<(), Error> {
        let TypeCheck { mut written, answers } = self;
        written.sort_unstable();
        written.dedup();
        let is_written = |value: &&Value| written.binary_search(value).is_ok();

        let mut scalars = Vec::new();
        for (answer, line) in answers {
            answer.collect_scalars(&mut scalars);
            for scalar in scalars.drain(..).filter(|scalar| !is_written(scalar)) {
                if let Some(original) = lookalikes(scalar).iter().find(is_written) {
                    let text =
                        format!("the answer {scalar} has another type than the written {original}");
                    return Err(Error::at(line, Problem::Syntax(text)));
                }
            }
        }
        Ok(())
    }
}

/// The number (or else nil), the string and the keyword that are spelt like `scalar`.
fn lookalikes(scalar: &Value) -> [Value; 3] {
    let spelling = scalar.as_name().map_or_else(|| scalar.to_string(), str::to_owned);
    let number = spelling.parse().map_or(Value::Nil, Value::Int);
    [number, Value::text(&spelling), Value::Keyword(spelling.into())]
}
