//! The interface between untyped records and a model.
//!
//! A model implements [`Readable`] to give types to the arguments and answers in a file.
//! [`history`] and [`keyed_history`] then convert all [`Records`] of the file to its operations.

use porcupine_core::Model;
use porcupine_core::models::keyed;

use super::convert::{Selection, convert_all};
use super::notes::Notes;
use super::{Error, History, KeyedHistory, Problem, Record, Records, Value};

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

    /// The functions that take no argument and return data. If a JSON line for such a function has
    /// a `value` but no `out_value`, its `value` is taken to be the response.
    const READS: &'static [&'static str] = &[];

    /// The functions whose response repeats the argument, as in Jepsen's files, where `write 3` is
    /// answered with 3. Another value of the same type, such as 4, is an error, because that
    /// response must belong to another call.
    const ECHOES: &'static [&'static str] = &[];

    /// The names in the field `err` of a JSON line that stand for an ordinary response, each with
    /// that response. A name that stands for nil, such as `Empty`, applies to
    /// [`READS`](Readable::READS). One that stands for `false`, such as `Differs`, applies to the
    /// other functions.
    const NAMES: &'static [(&'static str, Value)] = &[];

    /// For each function whose argument or response is a map, the fields that the model uses. Other
    /// fields are reported as not used. Maps of unlisted functions are used whole.
    const FIELDS: &'static [(&'static str, &'static [&'static str])] = &[];

    /// Whether `value` can be the argument of `function`. The reader asks this to decide whether a
    /// value such as `[1 2]` is a whole argument, or the key 1 with the argument 2. By default,
    /// every value can be an argument. This is not called for [`READS`](Readable::READS), whose
    /// argument is always nil.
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
        let model_names = Self::NAMES.iter().map(|(name, _)| *name);
        let known: Vec<&str> = ["OK", "Fail", "Info"].into_iter().chain(model_names).collect();
        Err(Problem::unknown_name("err", name, &known))
    }

    /// The response of an operation that is recorded as failed but did run, such as a
    /// compare-and-set that found a different value. The default, `None`, means that the operation
    /// had no effect.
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
    convert_all(model, records, rules, notes, Selection::Single, |_, input| input)
}

/// Converts the records of a file about many objects, each with a key, to operations for
/// [`Keyed`](crate::models::Keyed). Records in `notes` what it ignores.
///
/// The key is either a separate field or part of the value ([`Rules::keys_inside`]).
pub fn keyed_history<M: Readable>(
    model: &M,
    records: &Records,
    rules: &Rules,
    notes: &mut Notes,
) -> Result<KeyedHistory<M::Input, M::Output>, Error> {
    convert_all(model, records, rules, notes, Selection::Keyed, |key, input| keyed::Input {
        key,
        input,
    })
}

/// Returns the operations that the file records as not having happened, as calls without a return.
/// [`keyed_history`] and [`history`] leave them out. If a read nevertheless returned the value of
/// such a failed write, the explanation of the violation needs to name that write.
pub fn failed_calls<M: Readable>(
    model: &M,
    records: &Records,
    rules: &Rules,
) -> Result<KeyedHistory<M::Input, M::Output>, Error> {
    let notes = &mut Notes::default();
    convert_all(model, records, rules, notes, Selection::Failed, |key, input| keyed::Input {
        key,
        input,
    })
}

/// Whether the value of every call is a pair `[key argument]`. We assume so if every value has that
/// form, and at least one value would not be a valid argument as a whole. For example, a read takes
/// no argument, so in Jepsen's `read [7 nil]` the 7 must be a key.
pub fn keys_are_inside<M: Readable>(records: &Records) -> bool {
    let is_whole_argument = |record: &Record| can_be_argument::<M>(record, &record.value);
    let is_key_and_argument = |record: &Record| {
        record.value.as_pair().is_some_and(|(_key, value)| can_be_argument::<M>(record, value))
    };
    !records.records.iter().all(is_whole_argument)
        && records.records.iter().all(is_key_and_argument)
}

/// Whether `value` may stand in the place of the argument of this call.
fn can_be_argument<M: Readable>(record: &Record, value: &Value) -> bool {
    let function = &*record.function;
    if M::READS.contains(&function) {
        // A read takes no argument, but a JSON line may have its answer there.
        *value == Value::Nil || record.is_single_object()
    } else {
        M::is_argument(function, value)
    }
}
