//! How the models of transactions are read from files.
//!
//! Both models have one function, `txn`, whose argument is a list of [`MicroOp`]s. Registers have
//! the steps `[:r key nil]` and `[:w key value]`, and lists `[:r key nil]` and `[:append key
//! value]`.

use porcupine_core::models::{ListAppend, MultiRegister, list_append, multi_register};

use super::{Answer, Request, non_nil};
use crate::formats::error::wrong_value;
use crate::formats::micro_op::{MicroOp, TRANSACTION, parse_transaction};
use crate::formats::{Call, Problem, Readable, Records, Value};

fn register_access(
    MicroOp { function, key, value }: MicroOp<'_>,
) -> Result<multi_register::Access<Value, Value>, Problem> {
    match function {
        "r" | "read" => Ok(multi_register::Access::Read(key.clone())),
        // A read returns nil for a register that was never written, so a written nil would be
        // ambiguous.
        "w" | "write" if *value == Value::Nil => {
            Err(wrong_value("a written value", value, "not nil"))
        }
        "w" | "write" => Ok(multi_register::Access::Write(key.clone(), value.clone())),
        other => Err(Problem::unknown_name("step", other, &["r", "read", "w", "write"])),
    }
}

impl Readable for MultiRegister<Value, Value> {
    const FUNCTIONS: &'static [&'static str] = &[TRANSACTION];

    fn is_argument(_function: &str, value: &Value) -> bool {
        parse_transaction(value).is_ok()
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        parse_transaction(call.value)?.into_iter().map(register_access).collect()
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        let results = read_results(input, answer, register_access)?;
        Ok(results.into_iter().map(non_nil).collect())
    }
}

fn list_access(
    MicroOp { function, key, value }: MicroOp<'_>,
) -> Result<list_append::Access<Value, Value>, Problem> {
    match function {
        "r" | "read" => Ok(list_append::Access::Read(key.clone())),
        "append" => Ok(list_append::Access::Append(key.clone(), value.clone())),
        other => Err(Problem::unknown_name("step", other, &["r", "read", "append"])),
    }
}

impl Readable for ListAppend<Value, Value> {
    const FUNCTIONS: &'static [&'static str] = &[TRANSACTION];

    fn is_argument(_function: &str, value: &Value) -> bool {
        parse_transaction(value).is_ok()
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        parse_transaction(call.value)?.into_iter().map(list_access).collect()
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        let results = read_results(input, answer, list_access)?;
        let parse_list = |value: &Value| match value {
            Value::Nil => Ok(Vec::new()),
            Value::Seq(values) => Ok(values.to_vec()),
            other => Err(wrong_value("a list", other, "a sequence")),
        };
        results.into_iter().map(parse_list).collect()
    }
}

/// Whether each transaction of a list-append history uses only one list.
pub fn one_list_each(records: &Records) -> bool {
    records.records.iter().all(|record| {
        parse_transaction(&record.value)
            .is_ok_and(|steps| steps.array_windows().all(|[step, next]| step.key == next.key))
    })
}

/// Extracts the results of a transaction's reads. The answer repeats the transaction with these
/// results filled in: `[[:r :x nil]]` is answered with `[[:r :x 3]]`. `to_access` converts the
/// steps to the model's type.
fn read_results<'a, A: PartialEq>(
    called: &[A],
    answer: &'a Value,
    to_access: fn(MicroOp<'_>) -> Result<A, Problem>,
) -> Result<Vec<&'a Value>, Problem> {
    let steps = parse_transaction(answer)?;
    if steps.len() != called.len() {
        return Err(wrong_value("the answer", answer, "as many steps as were asked for"));
    }

    let mut results = Vec::new();
    for (index, (access, step)) in called.iter().zip(steps).enumerate() {
        // Errors quote the step as the file has it.
        let raw_step = answer.as_seq().map_or(answer, |steps| &steps[index]);
        let what = || format!("step {} of the answer", index + 1);
        if to_access(step).as_ref() != Ok(access) {
            return Err(wrong_value(what(), raw_step, "the function and the key of the call"));
        }
        // Only a call may shorten a read to `[:r key]`.
        if raw_step.as_pair().is_some() {
            let expected = "[function key value], with the result of the read";
            return Err(wrong_value(what(), raw_step, expected));
        }

        if step.is_read() {
            results.push(step.value);
        }
    }
    Ok(results)
}
