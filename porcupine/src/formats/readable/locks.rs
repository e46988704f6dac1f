//! How locks and leases are read from files.
//!
//! The calls of a lock may name its owner. The `acquire` of a lease returns a fencing token, which
//! `renew` and `release` take as their argument. The answer `false` means that a call was refused.
//!
//! In each implementation of [`Readable`], `input` converts a call, and `output` its answer.
//! `READS` lists the functions that return data, `ECHOES` those whose answer may repeat the
//! argument, and `NAMES` the errors that stand for an ordinary answer.

use porcupine_core::models::{Lease, Lock, Mutex, ReentrantLock, lease, lock, mutex};

use super::{Answer, REFUSED, Request, done_or_refused, parse_u64, unknown_function};
use crate::formats::{Call, Problem, Readable, Value};
use crate::workloads::LeaseWithGaps;

/// The owner in an operation on a lock: the argument if there is one, otherwise the process.
fn owner(call: &Call<'_>) -> Result<u64, Problem> {
    match call.value {
        Value::Nil => parse_u64("the owner", &Value::Int(call.process)),
        value => parse_u64("the owner", value),
    }
}

fn mutex_input(call: &Call<'_>) -> Result<mutex::Input, Problem> {
    match call.function {
        "acquire" => Ok(mutex::Input::Acquire),
        "release" => Ok(mutex::Input::Release),
        other => Err(unknown_function(other)),
    }
}

fn owned_lock_input(call: &Call<'_>) -> Result<lock::Input, Problem> {
    match mutex_input(call)? {
        mutex::Input::Acquire => Ok(lock::Input::Acquire(owner(call)?)),
        mutex::Input::Release => Ok(lock::Input::Release(owner(call)?)),
    }
}

/// Implements [`Readable`] for a lock. All locks have the same functions and answers.
macro_rules! readable_lock {
    ($model:ty, $parse_input:ident) => {
        impl Readable for $model {
            const FUNCTIONS: &'static [&'static str] = &["acquire", "release"];
            const ECHOES: &'static [&'static str] = Self::FUNCTIONS;
            const NAMES: &'static [(&'static str, Value)] = REFUSED;

            fn is_argument(_function: &str, value: &Value) -> bool {
                value.as_seq().is_none()
            }

            fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
                $parse_input(call)
            }

            fn output(&self, _: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
                Ok(done_or_refused(answer, mutex::Output::Done, mutex::Output::Refused))
            }
        }
    };
}

readable_lock!(Mutex, mutex_input);
readable_lock!(Lock, owned_lock_input);
readable_lock!(ReentrantLock, owned_lock_input);

impl Readable for Lease {
    const FUNCTIONS: &'static [&'static str] = &["acquire", "renew", "release"];
    const READS: &'static [&'static str] = &["acquire"];
    const ECHOES: &'static [&'static str] = &["renew", "release"];
    /// The first entry applies to `acquire`, which returns data, and the second to the others.
    const NAMES: &'static [(&'static str, Value)] =
        &[("Refused", Value::Nil), ("Refused", Value::Bool(false))];

    fn is_argument(_function: &str, value: &Value) -> bool {
        value.as_int().is_some()
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        Ok(match call.function {
            "acquire" => lease::Input::Acquire,
            "renew" => lease::Input::Renew(parse_u64("the token", call.value)?),
            "release" => lease::Input::Release(parse_u64("the token", call.value)?),
            other => return Err(unknown_function(other)),
        })
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        match (input, answer) {
            (lease::Input::Acquire, Value::Nil) => Ok(lease::Output::Refused),
            (lease::Input::Acquire, answer) if *answer != Value::Bool(false) => {
                Ok(lease::Output::Granted(parse_u64("the token", answer)?))
            }
            _ => Ok(done_or_refused(answer, lease::Output::Done, lease::Output::Refused)),
        }
    }
}

impl Readable for LeaseWithGaps {
    const FUNCTIONS: &'static [&'static str] = Lease::FUNCTIONS;
    const READS: &'static [&'static str] = Lease::READS;
    const ECHOES: &'static [&'static str] = Lease::ECHOES;
    const NAMES: &'static [(&'static str, Value)] = Lease::NAMES;

    fn is_argument(function: &str, value: &Value) -> bool {
        Lease::is_argument(function, value)
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        Lease.input(call)
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        Lease.output(input, answer)
    }
}
