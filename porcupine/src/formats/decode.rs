//! Converts the records of a file to the operations of a model.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use porcupine_core::models::keyed;
use porcupine_core::{Model, Operation, Returned};

use super::answers::{Types, change_answer, note_reads_of_call, note_unused_fields};
use super::error::wrong;
use super::notes::{Notes, UNUSED_ANSWERS};
use super::record::renumber;
use super::{Error, History, KeyedHistory, Outcome, Problem, Record, Records, Value};

/// Options for interpreting records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// Whether a failed compare-and-set means that it found a different value, as in the logs of
    /// Jepsen's first etcd tests. Otherwise `:fail` means that the operation did not happen.
    pub failed_cas_differs: bool,
    /// Whether each value is a pair of a key and the argument ([`keys_are_inside`]).
    pub keys_inside: bool,
}

/// One call. If its value contained a key, the key has been split off.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    pub process: i64,
    pub function: &'a str,
    /// The key of the object, if there are several objects.
    pub key: Option<&'a Value>,
    pub value: &'a Value,
}

/// A model whose operations can be read from files. Implement this trait to read histories of your
/// own model.
#[expect(unused_variables, reason = "most defaults ignore their arguments")]
pub trait Readable: Model {
    /// The names of the model's functions.
    const FUNCTIONS: &'static [&'static str];

    /// The functions that take no argument and return data. If such a call in a JSON file has a
    /// value but no response, the value is taken to be the response.
    const READS: &'static [&'static str] = &[];

    /// The functions whose response echoes the argument, as in Jepsen's files. A different value of
    /// the same kind is an error, because it must belong to another call.
    const ECHOES: &'static [&'static str] = &[];

    /// Named responses, such as `Differs`, and the value that each stands for: nil for one of
    /// [`READS`](Readable::READS), and `false` for other functions.
    const NAMES: &'static [(&'static str, Value)] = &[];

    /// For each function whose argument or response is a map, the fields that the model uses. Other
    /// fields are reported as not used. Maps of unlisted functions are used whole.
    const FIELDS: &'static [(&'static str, &'static [&'static str])] = &[];

    /// Whether `value` can be the argument of `function`. This distinguishes an argument from a
    /// pair of key and argument. By default, all values can. It is not called for
    /// [`READS`](Readable::READS), whose argument is nil.
    fn is_argument(function: &str, value: &Value) -> bool {
        true
    }

    /// Converts a call to a request of the model.
    ///
    /// # Errors
    ///
    /// [`Problem`] if the model has no such function, or if the function does not accept such an
    /// argument.
    fn input(&self, call: &Call<'_>) -> Result<Self::Input, Problem>;

    /// Converts the answer to an operation that happened.
    ///
    /// # Errors
    ///
    /// [`Problem`] if the operation has no such answer.
    fn output(&self, input: &Self::Input, answer: &Value) -> Result<Self::Output, Problem>;

    /// Converts an answer that is given by name. By default, only [`NAMES`](Readable::NAMES) are
    /// known.
    ///
    /// # Errors
    ///
    /// [`Problem`] if the operation has no answer of this name.
    fn named(&self, input: &Self::Input, name: &str) -> Result<Self::Output, Problem> {
        let own = Self::NAMES.iter().map(|(own, _)| *own);
        let known: Vec<&str> = ["OK", "Fail", "Info"].into_iter().chain(own).collect();
        Err(Problem::unknown_name("err", name, &known))
    }

    /// The response of an operation that is recorded as failed but did run, such as a
    /// compare-and-set that found a different value. The default, `None`, means that it had no
    /// effect.
    fn failed(&self, input: &Self::Input, rules: &Rules) -> Option<Self::Output> {
        None
    }
}

/// Converts the records of a file about one object to operations.
///
/// A client that continues after a timeout gets a new number ([`Notes::client_of`]).
///
/// # Errors
///
/// [`Error`] with the first line that is not valid for the model.
pub fn history<M: Readable>(
    model: &M,
    records: &Records,
    rules: &Rules,
) -> Result<History<M::Input, M::Output>, Error> {
    history_with_notes(model, records, rules, &mut Notes::default())
}

/// Like [`history`], but also records in [`Notes`] what it ignores.
pub fn history_with_notes<M: Readable>(
    model: &M,
    records: &Records,
    rules: &Rules,
    notes: &mut Notes,
) -> Result<History<M::Input, M::Output>, Error> {
    read(model, records, rules, notes, Part::Single, |_, input| input)
}

/// Converts the records of a file about many objects, each with a key, to operations for
/// [`Keyed`](crate::models::Keyed).
///
/// The key is either a separate field or part of the value ([`Rules::keys_inside`]).
pub fn keyed_history<M: Readable>(
    model: &M,
    records: &Records,
    rules: &Rules,
) -> Result<KeyedHistory<M::Input, M::Output>, Error> {
    keyed_history_with_notes(model, records, rules, &mut Notes::default())
}

/// Like [`keyed_history`], but also records in [`Notes`] what it ignores.
pub fn keyed_history_with_notes<M: Readable>(
    model: &M,
    records: &Records,
    rules: &Rules,
    notes: &mut Notes,
) -> Result<KeyedHistory<M::Input, M::Output>, Error> {
    read(model, records, rules, notes, Part::Keyed, |key, input| keyed::Input { key, input })
}

/// The operations that [`keyed_history`] and [`history`] leave out because they did not happen, as
/// calls without a return. An explanation needs them if their values were read nevertheless.
pub fn failed_calls<M: Readable>(
    model: &M,
    records: &Records,
    rules: &Rules,
) -> Result<KeyedHistory<M::Input, M::Output>, Error> {
    let notes = &mut Notes::default();
    read(model, records, rules, notes, Part::Failed, |key, input| keyed::Input { key, input })
}

/// Which operations of a file are read.
#[derive(Clone, Copy, PartialEq)]
enum Part {
    /// Those that may have happened, on a single object. `Keyed` is the same for objects with keys.
    Single,
    Keyed,
    Failed,
}

/// Whether the values of all calls are pairs of a key and an argument. This is the case if all
/// values are pairs, and not all of them can be arguments themselves.
pub fn keys_are_inside<M: Readable>(records: &Records) -> bool {
    let fits = |record: &Record, value: &Value| match &*record.function {
        function if M::READS.contains(&function) => *value == Value::Nil || record.is_one_line(),
        function => M::is_argument(function, value),
    };
    records.records.iter().any(|record| !fits(record, &record.value))
        && records
            .records
            .iter()
            .all(|record| record.value.as_pair().is_some_and(|(_, value)| fits(record, value)))
}

/// Converts all records. `with_key` gets the name of each key, and may ignore it.
fn read<M: Readable, I>(
    model: &M,
    records: &Records,
    rules: &Rules,
    notes: &mut Notes,
    part: Part,
    mut with_key: impl FnMut(Arc<str>, M::Input) -> I,
) -> Result<History<I, M::Output>, Error> {
    let all = &records.records;
    let mut reader = Reader {
        model,
        rules,
        notes,
        is_keyed: part != Part::Single,
        has_keys: all.iter().any(|record| record.key.is_some()),
        answers_have_keys: rules.keys_inside && all.iter().any(repeats_its_key),
        keys: BTreeMap::new(),
        taken: BTreeSet::new(),
        types: Types::default(),
    };
    let mut history = History { operations: Vec::new(), lines: Vec::new(), unit: records.unit };
    for record in all {
        let (key, operation) = reader.operation(record)?;
        let has_failed =
            matches!(record.outcome, Outcome::Failed { .. }) && operation.returned.is_none();
        if has_failed != (part == Part::Failed) {
            continue;
        }
        let Operation { client, call, input, returned, meta } = operation;
        history.lines.push(record.line);
        history.operations.push(Operation {
            client,
            call,
            input: with_key(key, input),
            returned,
            meta,
        });
    }
    reader.types.check()?;
    if part != Part::Failed {
        renumber(&mut history.operations, notes);
    }
    Ok(history)
}

/// Whether the answer is a separate event whose value is a pair that repeats the key of its call.
fn repeats_its_key(record: &Record) -> bool {
    let Outcome::Ok { value, .. } = &record.outcome else { return false };
    let keys = value.as_pair().zip(record.value.as_pair());
    !record.is_one_line() && keys.is_some_and(|((answered, _), (called, _))| answered == called)
}

/// Converts records one after the other.
struct Reader<'a, 'r, M> {
    model: &'a M,
    rules: &'a Rules,
    notes: &'a mut Notes,
    is_keyed: bool,
    has_keys: bool,
    answers_have_keys: bool,
    /// The name of each key, and all names.
    keys: BTreeMap<&'r Value, Arc<str>>,
    taken: BTreeSet<Arc<str>>,
    types: Types<'r>,
}

/// An operation with the name of its key.
type Named<M> = (Arc<str>, Operation<<M as Model>::Input, <M as Model>::Output>);

impl<'r, M: Readable> Reader<'_, 'r, M> {
    /// An operation that did not happen has no return.
    fn operation(&mut self, record: &'r Record) -> Result<Named<M>, Error> {
        let at = |problem| Error::at(record.line, problem);
        let (key, value) = self.key_and_value(record).map_err(at)?;
        let function = &*record.function;
        if !M::FUNCTIONS.contains(&function) {
            return Err(at(Problem::unknown_name("op", function, M::FUNCTIONS)));
        }
        let answer = self.answer(record, key, value)?;
        let argument = self.argument(record, value, answer).map_err(at)?;
        let name = self.name(key.unwrap_or(NIL));
        let input = self
            .input(record, key.map(|_| Value::Text(name.clone())), key, argument)
            .map_err(at)?;
        let returned = match &record.outcome {
            Outcome::Unknown => None,
            Outcome::Failed { time } => match self.model.failed(&input, self.rules) {
                Some(output) => Some(Returned { time: *time, output }),
                None => {
                    self.notes.add("operations that did not happen", record.line);
                    None
                }
            },
            Outcome::Ok { time, .. } => {
                let output = self.output(record, &input, argument, answer);
                Some(Returned {
                    time: *time,
                    output: output.map_err(|problem| Error::at(record.answer_line(), problem))?,
                })
            }
            Outcome::Named { time, name } => {
                let reads = M::READS.contains(&function);
                let is_it = |(own, answer): &&(&str, Value)| {
                    **name == **own && reads == (*answer == Value::Nil)
                };
                let output = match M::NAMES.iter().find(is_it) {
                    Some((_, answer)) => self.model.output(&input, answer),
                    None => self.model.named(&input, name),
                };
                Some(Returned { time: *time, output: output.map_err(at)? })
            }
        };
        let Record { process: client, call, .. } = *record;
        Ok((name, Operation { client, call, input, returned, meta: record.meta.clone() }))
    }

    fn key_and_value(
        &mut self,
        record: &'r Record,
    ) -> Result<(Option<&'r Value>, &'r Value), Problem> {
        if self.rules.keys_inside {
            let (key, value) = split(&record.value)?;
            if record.key.as_ref().is_some_and(|field| Some(field) != key) {
                self.notes.add("field key", record.line);
            }
            Ok((key, value))
        } else if record.key.is_none() && self.has_keys {
            Err(Problem::MissingField { name: "key" })
        } else {
            Ok((record.key.as_ref(), if record.value.is_missing() { NIL } else { &record.value }))
        }
    }

    /// The name of a key. The number 1 and the string "1" are different keys.
    fn name(&mut self, key: &'r Value) -> Arc<str> {
        let taken = &mut self.taken;
        let name = self.keys.entry(key).or_insert_with(|| {
            let mut name = if *key == Value::Nil { "".into() } else { key.plain() };
            while !taken.insert(name.clone()) {
                name = format!("{name}'").into();
            }
            name
        });
        name.clone()
    }

    /// The answer of an operation that happened, without its key. Nil for other operations.
    fn answer(
        &self,
        record: &'r Record,
        key: Option<&Value>,
        value: &'r Value,
    ) -> Result<&'r Value, Error> {
        let Outcome::Ok { value: answer, .. } = &record.outcome else { return Ok(NIL) };
        let line = record.answer_line();
        let reads = M::READS.contains(&&*record.function);
        let lacks = |name| Err(Error::at(line, Problem::MissingField { name }));
        if answer.is_missing() {
            return match record.is_one_line() {
                true if reads && record.value.is_missing() => lacks("out_value"),
                // The answer may be in the field of the argument, as Jepsen's answers are.
                true if reads || &*record.function == "txn" => Ok(value),
                false if reads => lacks("value"),
                _ => Ok(NIL),
            };
        }
        // If the call has its key inside the value, the answer usually does too, but some answers
        // omit it.
        match answer.as_pair().filter(|_| self.rules.keys_inside) {
            Some((its_key, answer)) if Some(its_key) == key => Ok(answer),
            Some((its_key, _)) if self.answers_have_keys && answer != value => {
                let what = format!("the key of this answer to line {}", record.line);
                Err(Error::at(line, wrong(what, its_key, "that of the call")))
            }
            _ => Ok(answer),
        }
    }

    /// The argument in the value of a call. A read has none.
    fn argument(
        &mut self,
        record: &Record,
        value: &'r Value,
        answer: &Value,
    ) -> Result<&'r Value, Problem> {
        let function = &*record.function;
        if !M::READS.contains(&function) || *value == Value::Nil {
            return Ok(value);
        }
        if !matches!(record.outcome, Outcome::Ok { .. }) {
            if !value.is_blank() {
                self.notes.add(UNUSED_ANSWERS, record.line);
            }
        } else if value.as_pair().is_some_and(|(_, value)| *value == Value::Nil) {
            self.notes.add("keys in values", record.line);
        } else if answer != value {
            return Err(wrong(format!("the argument of {function}"), value, "none"));
        }
        Ok(NIL)
    }

    /// Converts a call to the model's request. Notes a key or an argument as unused if the request
    /// would be the same without it.
    fn input(
        &mut self,
        record: &Record,
        name: Option<Value>,
        key: Option<&Value>,
        value: &'r Value,
    ) -> Result<M::Input, Problem> {
        // Pass the key itself to the model, unless it is spelled like another key and so needs its
        // unique name.
        let is_own = |key: &&Value| {
            **key == Value::Nil || Some(&*key.plain()) == name.as_ref().and_then(Value::as_name)
        };
        let key = key.filter(is_own).or(name.as_ref());
        let call = Call { process: record.process, function: &record.function, key, value };
        let input = self.model.input(&call)?;
        let is_same = |call: Call<'_>| self.model.input(&call).is_ok_and(|other| other == input);
        // Nil may select a default, such as the client as the owner, so try `true` as well.
        if !value.is_blank()
            && is_same(Call { value: NIL, ..call })
            && is_same(Call { value: &Value::Bool(true), ..call })
        {
            self.notes.add(&format!("arguments of {}", call.function), record.line);
        }
        if !self.is_keyed && key.is_some() && is_same(Call { key: None, ..call }) {
            self.notes.add("keys", record.line);
        }
        note_unused_fields(M::FIELDS, call.function, value, record.line, self.notes);
        self.types.call(call.function, value);
        if call.function == "txn" {
            note_reads_of_call(record, value, self.notes);
        }
        Ok(input)
    }

    /// The answer of an operation that happened.
    fn output(
        &mut self,
        record: &Record,
        input: &M::Input,
        argument: &Value,
        mut answer: &'r Value,
    ) -> Result<M::Output, Problem> {
        let (function, line) = (&*record.function, record.answer_line());
        if M::READS.contains(&function) || function == "txn" {
            self.types.answer(function, answer, line);
            note_unused_fields(M::FIELDS, function, answer, line, self.notes);
        }
        if M::ECHOES.contains(&function) {
            let may_refuse = || self.model.output(input, &Value::Bool(false)).is_ok();
            answer = change_answer(record, argument, answer, may_refuse, self.notes)?;
        }
        self.model.output(input, answer)
    }
}

const NIL: &Value = &Value::Nil;

fn split(value: &Value) -> Result<(Option<&Value>, &Value), Problem> {
    match value.as_pair() {
        Some((key, value)) => Ok((Some(key), value)),
        None => Err(Problem::NoKey { found: value.to_string() }),
    }
}
