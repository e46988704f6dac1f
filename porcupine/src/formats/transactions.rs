//! How the models of transactions are read from files.

use porcupine_core::Model;
use porcupine_core::models::{ListAppend, MultiRegister, list_append, multi_register};

use super::answers::{Step, is_read, transaction};
use super::error::wrong;
use super::{Call, Problem, Readable, Records, Value};

type Request<M> = <M as Model>::Input;
type Answer<M> = <M as Model>::Output;

/// Extracts the results of a transaction's reads. The answer repeats the transaction with these
/// results filled in: `[[:r :x nil]]` is answered with `[[:r :x 3]]`. `access` converts the steps
/// to the model's type.
fn found<'a, A: PartialEq>(
    called: &[A],
    answer: &'a Value,
    access: fn(Step<'_>) -> Result<A, Problem>,
) -> Result<Vec<&'a Value>, Problem> {
    let steps = transaction(answer)?;
    if steps.len() != called.len() {
        return Err(wrong("the answer", answer, "as many steps as were asked for"));
    }
    let mut found = Vec::new();
    for (at, (called, step)) in called.iter().zip(steps).enumerate() {
        let written = answer.as_seq().map_or(answer, |steps| &steps[at]);
        let what = || format!("step {} of the answer", at + 1);
        if access(step).as_ref() != Ok(called) {
            return Err(wrong(what(), written, "the function and the key of the call"));
        }
        if written.as_pair().is_some() {
            return Err(wrong(
                what(),
                written,
                "[function key value], with the result of the read",
            ));
        }
        found.extend(is_read(step.0).then_some(step.2));
    }
    Ok(found)
}

fn register_access(
    (name, key, value): Step<'_>,
) -> Result<multi_register::Access<Value, Value>, Problem> {
    match name {
        "r" | "read" => Ok(multi_register::Access::Read(key.clone())),
        // A read returns nil for a register that was never written, so a written nil would be
        // ambiguous.
        "w" | "write" if *value == Value::Nil => Err(wrong("a written value", value, "not nil")),
        "w" | "write" => Ok(multi_register::Access::Write(key.clone(), value.clone())),
        other => Err(Problem::unknown_name("step", other, &["r", "read", "w", "write"])),
    }
}

impl Readable for MultiRegister<Value, Value> {
    const FUNCTIONS: &'static [&'static str] = &["txn"];

    fn is_argument(_function: &str, value: &Value) -> bool {
        transaction(value).is_ok()
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        transaction(call.value)?.into_iter().map(register_access).collect()
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        let found = found(input, answer, register_access)?;
        Ok(found.into_iter().map(|value| (*value != Value::Nil).then(|| value.clone())).collect())
    }
}

fn list_access((name, key, value): Step<'_>) -> Result<list_append::Access<Value, Value>, Problem> {
    match name {
        "r" | "read" => Ok(list_append::Access::Read(key.clone())),
        "append" => Ok(list_append::Access::Append(key.clone(), value.clone())),
        other => Err(Problem::unknown_name("step", other, &["r", "read", "append"])),
    }
}

impl Readable for ListAppend<Value, Value> {
    const FUNCTIONS: &'static [&'static str] = &["txn"];

    fn is_argument(_function: &str, value: &Value) -> bool {
        transaction(value).is_ok()
    }

    fn input(&self, call: &Call<'_>) -> Result<Request<Self>, Problem> {
        transaction(call.value)?.into_iter().map(list_access).collect()
    }

    fn output(&self, input: &Request<Self>, answer: &Value) -> Result<Answer<Self>, Problem> {
        let found = found(input, answer, list_access)?;
        let list = |value: &Value| match value {
            Value::Nil => Ok(Vec::new()),
            Value::Seq(values) => Ok(values.to_vec()),
            other => Err(wrong("a list", other, "a sequence")),
        };
        found.into_iter().map(list).collect()
    }
}

/// Whether each transaction of a list-append history uses only one list.
pub fn one_list_each(records: &Records) -> bool {
    records.records.iter().all(|record| {
        transaction(&record.value)
            .is_ok_and(|steps| steps.windows(2).all(|pair| pair[0].1 == pair[1].1))
    })
}
