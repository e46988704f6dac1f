//! The initial value of the object: converts `--init` to the state of a model, and suggests the
//! option if a history may be illegal only because the object did not start empty.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, anyhow, bail};
use porcupine::formats::{History, Records, Value, balances};
use porcupine::{Model, Operation, Report, Step};

use crate::arguments::ModelName;

/// The initial sum of a counter.
pub(crate) fn sum(init: Option<&Value>) -> Result<i64> {
    match init {
        None | Some(Value::Nil) => Ok(0),
        Some(Value::Int(number)) => Ok(*number),
        Some(other) => bail!("--init {other}: expected a whole number"),
    }
}

/// The initial balance of each account of a bank. There is no default.
pub(crate) fn accounts(init: Option<&Value>) -> Result<BTreeMap<Value, i64>> {
    let Some(init) = init else {
        bail!("--init: a bank needs its balances, such as {{0 50, 1 50}}");
    };
    balances(init).map_err(|problem| anyhow!("--init: {problem}"))
}

/// The initial values of the registers that the transactions in `records` use.
pub(crate) fn registers(init: Option<&Value>, records: &Records) -> Result<BTreeMap<Value, Value>> {
    let values = match init {
        None | Some(Value::Nil) => BTreeMap::new(),
        Some(Value::Map(entries)) => entries.iter().cloned().collect(),
        Some(other) => bail!("--init {other}: expected a map, such as {{:x 0 :y 0}}"),
    };
    check_register_names(&values, records)?;
    Ok(values)
}

/// Rejects a register that `--init` and the file name with different types, such as `:x` and `"x"`.
/// They would count as two registers, so the initial value would be silently ignored.
fn check_register_names(initial: &BTreeMap<Value, Value>, records: &Records) -> Result<()> {
    let spelling = |key: &Value| key.as_name().map_or_else(|| key.to_string(), str::to_owned);
    // The value of a transaction is a list of steps `[function key value]`.
    let steps = records.records.iter().filter_map(|record| record.value.as_seq()).flatten();
    let keys: BTreeSet<&Value> = steps.filter_map(|step| step.as_seq()?.get(1)).collect();
    let by_spelling: BTreeMap<String, &Value> =
        keys.iter().map(|key| (spelling(key), *key)).collect();

    for unused in initial.keys().filter(|key| !keys.contains(key)) {
        if let Some(key) =
            by_spelling.get(&spelling(unused)).filter(|key| !initial.contains_key(key))
        {
            bail!("--init has the register {unused}, and the file has {key}");
        }
    }
    Ok(())
}

/// Returns the advice to pass `--init`, if the model has a usual initial value and another one
/// might explain the violation.
///
/// For each illegal partition, the report names the operation at which the search got *stuck*. The
/// advice applies if that operation may have been the first on its register, and its answer does
/// not fit the usual initial value. An example is a history that begins with a read of 0.
pub(crate) fn hint<M: Model>(
    model: &M,
    name: ModelName,
    history: &History<M::Input, M::Output>,
    report: &Report,
) -> Option<String> {
    let (assumption, example) = match name {
        ModelName::Register => ("the register starts as nil", "0"),
        ModelName::MultiRegister => ("all registers start as nil", "'{:x 0 :y 0}'"),
        ModelName::Counter => ("the counter starts at 0", "10"),
        _ => return None,
    };

    let operations = &history.operations;
    let mut dead_ends = report.partitions().iter().filter_map(|partition| partition.stuck);
    let stuck = dead_ends.find(|stuck| {
        let operation = &operations[stuck.operation];
        is_illegal_initially(model, operation) && may_be_first(model, name, operation, operations)
    })?;

    let line = history.lines[stuck.operation];
    Some(format!(
        "line {line} may have seen the initial value. The check assumes that {assumption}; if \
         yours does not, give its value, as in --init {example}"
    ))
}

/// Whether the operation has an answer that it could not have got in the initial state.
fn is_illegal_initially<M: Model>(model: &M, operation: &Operation<M::Input, M::Output>) -> bool {
    let Some(output) = operation.output() else { return false };
    model.step(&model.init(), &operation.input, Some(output)) == Step::Illegal
}

/// Whether everything that returned before `operation` was called concerns other registers.
fn may_be_first<M: Model>(
    model: &M,
    name: ModelName,
    operation: &Operation<M::Input, M::Output>,
    history: &[Operation<M::Input, M::Output>],
) -> bool {
    let mut earlier = history
        .iter()
        .filter(|other| other.return_time().is_some_and(|time| time < operation.call));
    earlier.all(|other| {
        // The registers of a multi-register share one partition.
        let is_independent =
            name == ModelName::MultiRegister && model.independent(&other.input, &operation.input);
        is_independent || model.partition(&other.input) != model.partition(&operation.input)
    })
}
