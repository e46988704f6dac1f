//! Suggests `--init` if a history may be illegal only because the object did not start empty.

use porcupine::formats::History;
use porcupine::{Model, Operation, Report, Step};

use crate::arguments::ModelName;

/// A line of advice if the search got stuck at a response that the initial value rules out, and no
/// operation on the same register had returned before its call. `None` otherwise, and for models
/// that have no usual initial value.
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
    let stuck =
        report.partitions().iter().filter_map(|partition| partition.stuck).find(|stuck| {
            let operation = &operations[stuck.operation];
            is_illegal_initially(model, operation)
                && may_be_first(model, name, operation, operations)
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
