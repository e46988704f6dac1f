//! How the ready-made models are read from files.
//!
//! A file has only function names and untyped [`Value`]s. The submodules implement
//! [`Readable`](super::Readable), which turns these into a model's requests and answers. This file
//! has the helpers that they share.
//!
//! All models follow two conventions: nil means "no value", and `false` means "refused".

mod bank;
mod collections;
mod locks;
mod register;
mod stores;
mod transactions;

use porcupine_core::Model;

use super::error::wrong_value;
use super::{Call, Problem, Value};

pub use bank::balances;
pub use transactions::one_list_each;

type Request<M> = <M as Model>::Input;
type Answer<M> = <M as Model>::Output;

/// The error for an unknown function. It suggests no names, because function names are validated
/// before the model converts a call.
fn unknown_function(function: &str) -> Problem {
    Problem::unknown_name("op", function, &[])
}

fn parse_i64(what: &str, value: &Value) -> Result<i64, Problem> {
    value.as_int().ok_or_else(|| wrong_value(what, value, "a whole number"))
}

fn parse_u64(what: &str, value: &Value) -> Result<u64, Problem> {
    u64::try_from(parse_i64(what, value)?).map_err(|_| wrong_value(what, value, "not negative"))
}

/// The answer to an update that the object may refuse, which it reports with `false`.
fn done_or_refused<O>(answer: &Value, done: O, refused: O) -> O {
    if *answer == Value::Bool(false) { refused } else { done }
}

/// The answer to an update that the object cannot refuse, so that `false` is an error.
fn always_done<O>(answer: &Value, done: O) -> Result<O, Problem> {
    if *answer == Value::Bool(false) {
        return Err(wrong_value(
            "the answer",
            answer,
            "none; if it did not happen, record it as failed",
        ));
    }
    Ok(done)
}

/// The `NAMES` of a model whose only named answer is a refusal.
const REFUSED: &[(&str, Value)] = &[("Refused", Value::Bool(false))];

fn non_nil(value: &Value) -> Option<Value> {
    (*value != Value::Nil).then(|| value.clone())
}

/// The two parts of the argument of a compare-and-set.
fn old_and_new<'a>(call: &Call<'a>) -> Result<(&'a Value, &'a Value), Problem> {
    call.value.as_pair().ok_or_else(|| wrong_value("the argument of cas", call.value, "[old new]"))
}
