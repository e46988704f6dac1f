//! How a bank is read from files. A `transfer` has an argument such as `{:from 0, :to 1, :amount
//! 5}`, and a `read` returns all balances.
//!
//! In each implementation of [`Readable`], `input` converts a call, and `output` its answer.
//! `READS` lists the functions that return data, `ECHOES` those whose answer may repeat the
//! argument, and `NAMES` the errors that stand for an ordinary answer.

use std::collections::BTreeMap;

use porcupine_core::models::{Bank, bank};

use super::{Answer, REFUSED, Request, done_or_refused, parse_i64, unknown_function};
use crate::formats::error::wrong_value;
use crate::formats::{Call, Problem, Readable, Value};

impl Readable for Bank<Value> {
    const FUNCTIONS: &'static [&'static str] = &["transfer", "read"];
    const READS: &'static [&'static str] = &["read"];
    const ECHOES: &'static [&'static str] = &["transfer"];
    const FIELDS: &'static [(&'static str, &'static [&'static str])] =
        &[("transfer", &["from", "to", "amount"])];
    const NAMES: &'static [(&'static str, Value)] = REFUSED;

    fn is_argument(_function: &str, value: &Value) -> bool {
        matches!(value, Value::Map(_))
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        let field = |name| {
            let expected = "a map with from, to and amount";
            call.value.get(name).ok_or_else(|| wrong_value("the transfer", call.value, expected))
        };
        Ok(match call.function {
            "read" => bank::Input::Read,
            "transfer" => bank::Input::Transfer {
                from: normalize_account(field("from")?),
                to: normalize_account(field("to")?),
                amount: parse_i64("the amount", field("amount")?)?,
            },
            other => return Err(unknown_function(other)),
        })
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        match input {
            bank::Input::Read => Ok(bank::Output::Balances(balances(answer)?)),
            bank::Input::Transfer { .. } => {
                Ok(done_or_refused(answer, bank::Output::Done, bank::Output::Refused))
            }
        }
    }
}

/// The initial balances, from a map or from a vector. In a vector, the positions are the accounts.
///
/// JSON allows only strings as keys, so strings of digits are read as numbers, and keywords as
/// strings.
///
/// # Errors
///
/// [`Problem`] if `value` is neither, if a balance is not an integer, or if two names stand for
/// one account.
pub fn balances(value: &Value) -> Result<BTreeMap<Value, i64>, Problem> {
    let mut balances = BTreeMap::new();
    match value {
        Value::Map(entries) => {
            for (name, balance) in entries.iter() {
                balances.insert(normalize_account(name), parse_i64("a balance", balance)?);
            }
            if balances.len() < entries.len() {
                return Err(wrong_value("the balances", value, "each account once"));
            }
        }
        Value::Seq(values) => {
            for (position, balance) in (0..).zip(values.iter()) {
                balances.insert(Value::Int(position), parse_i64("a balance", balance)?);
            }
        }
        other => return Err(wrong_value("the balances", other, "a map")),
    }
    Ok(balances)
}

/// Normalises the name of an account, so that it is the same in a transfer, a JSON map and EDN.
fn normalize_account(name: &Value) -> Value {
    let Some(text) = name.as_name() else { return name.clone() };
    let number = text.parse().ok().filter(|number: &i64| number.to_string() == text);
    number.map_or_else(|| Value::text(text), Value::Int)
}
