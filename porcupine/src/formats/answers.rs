//! Validates responses against their calls, so that none is silently dropped or misread.
//!
//! Every recorder has its own habits. Content that the check can safely ignore is counted in the
//! [`Notes`], which the user gets to see. Content that might change the verdict is an error.
//!
//! The rules depend on the layout. A JSON line is a *single object* with both call and answer,
//! whereas Jepsen's files have a separate *event* for each.

use std::mem::discriminant;

use porcupine_core::short_line;

use super::error::wrong_value;
use super::micro_op::{MicroOp, parse_transaction};
use super::notes::Notes;
use super::{Outcome, Problem, Record, Value};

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
    let has_type_of_argument = discriminant(answer) == discriminant(argument);
    if has_type_of_argument && !record.is_single_object() {
        return Err(wrong_value(what(), answer, "the same value, or none"));
    }

    if might_be_refusal(record, answer) && may_refuse() {
        return Err(wrong_value(what(), answer, "true, false or none"));
    }

    notes.add("answers of writes", record.answer_line());
    Ok(answer)
}

/// Whether an answer that is neither nil nor a boolean could mean that the update was refused.
fn might_be_refusal(record: &Record, answer: &Value) -> bool {
    // Jepsen's files report success separately, with the type `:ok`. In a JSON line, the answer may
    // be the only field that says whether the update succeeded, so an unfamiliar answer such as
    // `"busy"` might mean that the update was refused.
    let is_unclear = record.is_single_object() && !is_collection(answer) && !means_yes(answer);
    is_unclear || means_no(answer)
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
    let Some((_, used_fields)) = used.iter().find(|(name, _)| *name == function) else { return };
    for (name, _) in entries.iter() {
        if !name.as_name().is_some_and(|name| used_fields.contains(&name)) {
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
