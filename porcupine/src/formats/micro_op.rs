//! Parses the steps of a transaction, which Jepsen calls micro-operations.
//!
//! A transaction is a sequence such as `[[:r :x nil] [:append :y 3]]`. Its answer repeats the
//! steps, with the results of the reads filled in.

use super::error::wrong_value;
use super::{Problem, Value};

/// The name of the function whose argument is a transaction.
pub(super) const TRANSACTION: &str = "txn";

/// One step of a transaction, written as `[function key value]`.
#[derive(Clone, Copy)]
pub(super) struct MicroOp<'a> {
    pub(super) function: &'a str,
    pub(super) key: &'a Value,
    /// The value to write, or the result of a read.
    pub(super) value: &'a Value,
}

impl<'a> MicroOp<'a> {
    fn parse(step: &'a Value) -> Option<Self> {
        match step.as_seq()? {
            [function, key, value] => Some(MicroOp { function: function.as_name()?, key, value }),
            // Elle allows a call to omit the result of a read, which is not known yet.
            [function, key] => {
                let step = MicroOp { function: function.as_name()?, key, value: &Value::Nil };
                step.is_read().then_some(step)
            }
            _ => None,
        }
    }

    pub(super) fn is_read(&self) -> bool {
        matches!(self.function, "r" | "read")
    }
}

/// Parses the argument or the answer of a transaction.
pub(super) fn parse_transaction(value: &Value) -> Result<Vec<MicroOp<'_>>, Problem> {
    let Some(steps) = value.as_seq() else {
        return Err(wrong_value("the transaction", value, "a sequence of steps"));
    };
    let malformed = |step| wrong_value("a step", step, "[function key value]");
    steps.iter().map(|step| MicroOp::parse(step).ok_or_else(|| malformed(step))).collect()
}
