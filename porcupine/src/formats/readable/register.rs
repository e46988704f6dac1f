//! How a register is read from files: `read`, `write value` and `cas [old new]`. A compare-and-set
//! that finds another value answers `false`.
//!
//! In each implementation of [`Readable`], `input` converts a call, and `output` its answer.
//! `READS` lists the functions that return data, `ECHOES` those whose answer may repeat the
//! argument, and `NAMES` the errors that stand for an ordinary answer.

use porcupine_core::Model;
use porcupine_core::models::{Register, register};

use super::{Answer, Request, always_done, done_or_refused, old_and_new, unknown_function};
use crate::formats::error::wrong_value;
use crate::formats::{Call, Problem, Readable, Rules, Value};

impl Readable for Register<Value> {
    const FUNCTIONS: &'static [&'static str] = &["read", "write", "cas"];
    const READS: &'static [&'static str] = &["read"];
    const ECHOES: &'static [&'static str] = &["write", "cas"];
    const NAMES: &'static [(&'static str, Value)] = &[("Differs", Value::Bool(false))];

    /// A compare-and-set takes `[old new]`. In `[7 [old new]]`, the 7 must be a key.
    fn is_argument(function: &str, value: &Value) -> bool {
        function != "cas" || value.as_pair().is_some_and(|(_, new)| new.as_pair().is_none())
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        let storable = |value: &Value| match value {
            // With `Register::new`, nil means that the register is empty, so it cannot also be a
            // value.
            Value::Nil if self.init().is_none() => {
                let expected = "another value, or Register::starting_at(Value::Nil)";
                Err(wrong_value(format!("a value of {}", call.function), value, expected))
            }
            value => Ok(value.clone()),
        };
        Ok(match call.function {
            "read" => register::Input::Read,
            "write" => register::Input::Write(storable(call.value)?),
            "cas" => {
                let (old, new) = old_and_new(call)?;
                register::Input::Cas(storable(old)?, storable(new)?)
            }
            other => return Err(unknown_function(other)),
        })
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        use register::{Input, Output};
        match input {
            Input::Read if *answer == Value::Nil && self.init().is_none() => {
                Ok(Output::Value(None))
            }
            Input::Read => Ok(Output::Value(Some(answer.clone()))),
            Input::Write(_) => always_done(answer, Output::Done),
            Input::Cas(..) => Ok(done_or_refused(answer, Output::Done, Output::Differs)),
        }
    }

    fn failed(&self, input: &Request<Self>, rules: &Rules) -> Option<Answer<Self>> {
        let differs = rules.failed_cas_differs && matches!(input, register::Input::Cas(..));
        differs.then_some(register::Output::Differs)
    }
}
