//! Converts the records of a file to the operations of a model.
//!
//! A [`Record`] holds untyped values, laid out as the recorder saw fit. The key may have its own
//! field or be packed into the value, and a read's result may stand in the place of its argument.
//! This module separates key, argument and answer, and lets the model's implementation of
//! [`Readable`] give them types. Whatever goes unused is counted in the [`Notes`].
//!
//! For example, each of these is a read of the key 7 that returns 3:
//!
//! ```text
//! {"op": "read", "key": 7, "out_value": 3}          a single object for call and answer
//! {"op": "read", "key": 7, "value": 3}              the same, with the answer as the argument
//! :invoke :read [7 nil]   and   :ok :read [7 3]     two events, with the key inside the values
//! ```
//!
//! A value is *missing* if the file has no field for it, which differs from an explicit nil. It is
//! *blank* if it carries no information, like nil or an empty string.

use std::sync::Arc;

use porcupine_core::{Model, Operation, Returned};

use super::answers::{normalize_update_answer, note_reads_of_call, note_unused_fields};
use super::error::wrong_value;
use super::key_names::KeyNames;
use super::micro_op::TRANSACTION;
use super::notes::{Notes, UNUSED_ANSWERS};
use super::numbering::renumber_after_timeouts;
use super::type_check::TypeCheck;
use super::{Call, Error, History, Outcome, Problem, Readable, Record, Records, Rules, Value};

const NIL: &Value = &Value::Nil;

/// Which operations of a file are read.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Selection {
    /// Those that may have happened, on one object.
    Single,
    /// Those that may have happened, on many objects with keys.
    Keyed,
    /// Those that did not happen, with their keys.
    Failed,
}

/// Converts the records that `selection` selects. `with_key` builds the input of an operation from
/// the name of its key and the model's request. For a single object, it ignores the key.
pub(super) fn convert_all<M: Readable, I>(
    model: &M,
    records: &Records,
    rules: &Rules,
    notes: &mut Notes,
    selection: Selection,
    mut with_key: impl FnMut(Arc<str>, M::Input) -> I,
) -> Result<History<I, M::Output>, Error> {
    let Records { records, unit } = records;
    let mut converter = Converter {
        model,
        rules,
        notes,
        is_keyed: selection != Selection::Single,
        has_keys: records.iter().any(|record| record.key.is_some()),
        answers_have_keys: rules.keys_inside && records.iter().any(repeats_its_key),
        key_names: KeyNames::default(),
        types: TypeCheck::default(),
    };

    let mut history = History { operations: Vec::new(), lines: Vec::new(), unit: *unit };
    for record in records {
        let (key, operation) = converter.convert(record)?;
        // A failure has a return if the model takes it for an answer, such as "differs".
        let has_failed =
            matches!(record.outcome, Outcome::Failed { .. }) && operation.returned.is_none();
        let is_selected = if selection == Selection::Failed { has_failed } else { !has_failed };
        if is_selected {
            let Operation { client, call, input, returned, meta } = operation;
            let input = with_key(key, input);
            history.operations.push(Operation { client, call, input, returned, meta });
            history.lines.push(record.line);
        }
    }

    converter.types.check()?;
    if selection != Selection::Failed {
        renumber_after_timeouts(&mut history.operations, notes);
    }
    Ok(history)
}

/// Converts records one after the other. `'r` is the lifetime of the records.
struct Converter<'a, 'r, M> {
    model: &'a M,
    rules: &'a Rules,
    notes: &'a mut Notes,
    /// Whether the caller keeps the keys. If not, they are lost unless the model uses them.
    is_keyed: bool,
    /// Whether any record has a key field, in which case all of them need one.
    has_keys: bool,
    /// Whether answers in this file have the form `[key result]`.
    answers_have_keys: bool,
    key_names: KeyNames<'r>,
    types: TypeCheck<'r>,
}

/// An operation with the name of its key.
type NamedOperation<M> = (Arc<str>, Operation<<M as Model>::Input, <M as Model>::Output>);

impl<'r, M: Readable> Converter<'_, 'r, M> {
    /// Converts one record. If the operation did not happen, or its outcome is unknown, the result
    /// has no return.
    fn convert(&mut self, record: &'r Record) -> Result<NamedOperation<M>, Error> {
        let at_call = |problem| Error::at(record.line, problem);
        let (key, value) = self.split_off_key(record).map_err(at_call)?;
        let function = &*record.function;
        if !M::FUNCTIONS.contains(&function) {
            return Err(at_call(Problem::unknown_name("op", function, M::FUNCTIONS)));
        }

        let answer = self.find_answer(record, key, value)?;
        let argument = self.find_argument(record, value, answer).map_err(at_call)?;
        let key_name = self.key_names.get_or_assign(key.unwrap_or(NIL));
        let input = self.convert_call(record, key, &key_name, argument).map_err(at_call)?;
        let returned = self
            .convert_outcome(record, &input, argument, answer)
            .map_err(|problem| Error::at(record.answer_line(), problem))?;

        let Record { process: client, call, .. } = *record;
        Ok((key_name, Operation { client, call, input, returned, meta: record.meta.clone() }))
    }

    // ---- separating key, argument and answer ----

    /// Returns the key of a record, wherever the file has put it, and its value without the key.
    fn split_off_key(
        &mut self,
        record: &'r Record,
    ) -> Result<(Option<&'r Value>, &'r Value), Problem> {
        if self.rules.keys_inside {
            let Some((key, value)) = record.value.as_pair() else {
                return Err(Problem::NoKey { found: record.value.to_string() });
            };
            if record.key.as_ref().is_some_and(|field| field != key) {
                self.notes.add("field key", record.line);
            }
            Ok((Some(key), value))
        } else if record.key.is_none() && self.has_keys {
            Err(Problem::MissingField { name: "key" })
        } else {
            Ok((record.key.as_ref(), &record.value))
        }
    }

    /// Returns the answer in a record, without any key that it repeats. Returns nil unless the
    /// record's outcome is `Ok`.
    fn find_answer(
        &self,
        record: &'r Record,
        key: Option<&Value>,
        value: &'r Value,
    ) -> Result<&'r Value, Error> {
        let Outcome::Ok { value: answer, .. } = &record.outcome else { return Ok(NIL) };
        let line = record.answer_line();
        if answer.is_missing() {
            return implied_answer::<M>(record, value).map_err(|problem| Error::at(line, problem));
        }

        // If the call's value is `[key argument]`, the answer is usually `[key result]`, but some
        // files give only the result.
        match answer.as_pair().filter(|_| self.rules.keys_inside) {
            Some((answered_key, result)) if Some(answered_key) == key => Ok(result),
            Some((answered_key, _)) if self.answers_have_keys && answer != value => {
                let what = format!("the key of this answer to line {}", record.line);
                Err(Error::at(line, wrong_value(what, answered_key, "that of the call")))
            }
            _ => Ok(answer),
        }
    }

    /// Returns the argument of a call whose value is `value`. A read takes no argument, so this
    /// returns nil for a read, even if the file has put the read's result in `value`.
    fn find_argument(
        &mut self,
        record: &Record,
        value: &'r Value,
        answer: &Value,
    ) -> Result<&'r Value, Problem> {
        let function = &*record.function;
        if !M::READS.contains(&function) || *value == Value::Nil {
            return Ok(value);
        }

        // A read has a value. That is harmless if the read did not succeed, if the value is just a
        // key, as in `[7 nil]`, or if it is the answer.
        if !matches!(record.outcome, Outcome::Ok { .. }) {
            if !value.is_blank() {
                self.notes.add(UNUSED_ANSWERS, record.line);
            }
        } else if value.as_pair().is_some_and(|(_, value)| *value == Value::Nil) {
            self.notes.add("keys in values", record.line);
        } else if answer != value {
            return Err(wrong_value(format!("the argument of {function}"), value, "none"));
        }
        Ok(NIL)
    }

    // ---- giving them types ----

    /// Converts a call to the model's request.
    fn convert_call(
        &mut self,
        record: &Record,
        key: Option<&Value>,
        key_name: &Arc<str>,
        value: &'r Value,
    ) -> Result<M::Input, Problem> {
        // The model normally gets the key as it appears in the file. If an earlier key has the same
        // spelling, as 1 and "1" do, the model gets the unique name instead.
        let unique_key = Value::Text(Arc::clone(key_name));
        let is_renamed = key.is_some_and(|key| *key != Value::Nil && key.plain() != *key_name);
        let key = if is_renamed { Some(&unique_key) } else { key };

        let call = Call { process: record.process, function: &record.function, key, value };
        let input = self.model.input(&call)?;
        self.note_unused_parts(record, call, &input);
        self.types.add_argument(call.function, value);
        Ok(input)
    }

    /// Notes the parts of a call that the model ignores. To find them, this converts the call again
    /// without its key or its argument, and checks whether the request stays the same.
    fn note_unused_parts(&mut self, record: &Record, call: Call<'_>, input: &M::Input) {
        let Call { key, value, .. } = call;
        let gives_same_input =
            |call: Call<'_>| self.model.input(&call).is_ok_and(|other| other == *input);

        // Comparing with nil alone could mislead, because nil may select a default. For example, a
        // lock's owner defaults to the client, so client 3 makes the same request with the argument
        // 3 as with nil. The argument counts as unused only if `true` gives that request too.
        if !value.is_blank()
            && gives_same_input(Call { value: NIL, ..call })
            && gives_same_input(Call { value: &Value::Bool(true), ..call })
        {
            self.notes.add(&format!("arguments of {}", call.function), record.line);
        }
        if !self.is_keyed && key.is_some() && gives_same_input(Call { key: None, ..call }) {
            self.notes.add("keys", record.line);
        }

        note_unused_fields(M::FIELDS, call.function, value, record.line, self.notes);
        if call.function == TRANSACTION {
            note_reads_of_call(record, value, self.notes);
        }
    }

    /// Converts the outcome of a record to a return, if it amounts to one.
    fn convert_outcome(
        &mut self,
        record: &Record,
        input: &M::Input,
        argument: &Value,
        answer: &'r Value,
    ) -> Result<Option<Returned<M::Output>>, Problem> {
        let (time, output) = match &record.outcome {
            Outcome::Unknown => return Ok(None),
            Outcome::Ok { time, .. } => {
                (time, self.convert_answer(record, input, argument, answer)?)
            }
            Outcome::Named { time, name } => {
                (time, self.convert_named_answer(record, input, name)?)
            }
            Outcome::Failed { time } => {
                let Some(output) = self.model.failed(input, self.rules) else {
                    self.notes.add("operations that did not happen", record.line);
                    return Ok(None);
                };
                (time, output)
            }
        };
        Ok(Some(Returned { time: *time, output }))
    }

    /// Converts an answer that is given by name. The names that stand for nil apply to reads, and
    /// the others to updates.
    fn convert_named_answer(
        &self,
        record: &Record,
        input: &M::Input,
        name: &str,
    ) -> Result<M::Output, Problem> {
        let is_read = is_read::<M>(record);
        for (known_name, answer) in M::NAMES {
            let is_for_reads = *answer == Value::Nil;
            if *known_name == name && is_for_reads == is_read {
                return self.model.output(input, answer);
            }
        }
        self.model.named(input, name)
    }

    /// Converts the answer of an operation that happened to the model's response.
    fn convert_answer(
        &mut self,
        record: &Record,
        input: &M::Input,
        argument: &Value,
        answer: &'r Value,
    ) -> Result<M::Output, Problem> {
        let function = &*record.function;
        let line = record.answer_line();
        if returns_data::<M>(record) {
            self.types.add_answer(function, answer, line);
            note_unused_fields(M::FIELDS, function, answer, line, self.notes);
        }
        if !M::ECHOES.contains(&function) {
            return self.model.output(input, answer);
        }

        // This is an update, whose answer may just repeat its argument. The object can refuse it if
        // the model accepts the answer `false`.
        let may_refuse = || self.model.output(input, &Value::Bool(false)).is_ok();
        let normalized = normalize_update_answer(record, argument, answer, may_refuse, self.notes)?;
        self.model.output(input, normalized)
    }
}

/// The answer of an operation that happened, but has no field for its answer. `value` is that of
/// its call. An update needs no answer, whereas a read without one is an error.
fn implied_answer<'r, M: Readable>(
    record: &Record,
    value: &'r Value,
) -> Result<&'r Value, Problem> {
    let is_read = is_read::<M>(record);
    if !record.is_single_object() {
        return if is_read { Err(Problem::MissingField { name: "value" }) } else { Ok(NIL) };
    }

    // A JSON line without `out_value` may have its answer in `value`, because Jepsen uses that one
    // field for both arguments and answers.
    Ok(if returns_data::<M>(record) { value } else { NIL })
}

fn returns_data<M: Readable>(record: &Record) -> bool {
    is_read::<M>(record) || &*record.function == TRANSACTION
}

fn is_read<M: Readable>(record: &Record) -> bool {
    M::READS.contains(&&*record.function)
}

/// Whether the answer is a separate event that repeats the key of its call, as when the call
/// `[7 nil]` is answered with `[7 3]`.
fn repeats_its_key(record: &Record) -> bool {
    let Outcome::Ok { value, .. } = &record.outcome else { return false };
    let keys = value.as_pair().zip(record.value.as_pair());
    !record.is_single_object()
        && keys.is_some_and(|((answered, _), (called, _))| answered == called)
}
