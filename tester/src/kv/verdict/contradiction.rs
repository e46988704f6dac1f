//! Searches the key/value history of a failed run for a few operations that contradict each other.
//!
//! "Not linearizable" says little about a history of thousands of operations, so the report shows
//! such a [`Contradiction`] instead. The search runs the checker repeatedly, and its work is
//! charged to the [`ReportBudget`], which bounds the time for writing a report.

use std::collections::BTreeMap;
use std::sync::Arc;

use porcupine::models::append_kv::{self, AppendKv};
use porcupine::models::versioned_kv::VersionedKv;
use porcupine::{Model, Operation};
use runner::ReportBudget;

use super::look_ahead::AppendAnswer;
use super::translate::{Translated, translate_unversioned, translate_versioned};
use crate::kv::op_log::{Answer, Op, Request};
use crate::recording::{CHECKER_STEP, Contradiction};

/// A step of the checker copies and hashes a value. This many bytes cost one step of a
/// [`ReportBudget`].
const BYTES_PER_STEP: u64 = 200;

/// Some operations, each with its index in the whole history.
type IndexedOps<'a> = Vec<(usize, &'a Op)>;

/// The contradiction in a history, if any. The kind of service is inferred from the operations.
pub(crate) fn find_contradiction(ops: &[Op], budget: &ReportBudget) -> Option<Contradiction> {
    if !ops.iter().any(is_unversioned) {
        let all = ops.iter().enumerate().collect();
        return search(&VersionedKv, all, budget, CHECKER_STEP, translate_versioned);
    }

    let mut ops_by_key: BTreeMap<&str, IndexedOps<'_>> = BTreeMap::new();
    for (index, op) in ops.iter().enumerate() {
        ops_by_key.entry(op.request.key()).or_default().push((index, op));
    }
    ops_by_key.into_iter().find_map(|(key, ops)| search_unversioned_key(key, ops, budget))
}

/// Whether `op` can only belong to the service with Put, Append and Get.
fn is_unversioned(op: &Op) -> bool {
    matches!(op.request, Request::Set { .. } | Request::Append { .. })
        || matches!(op.returned, Some((_, Answer::Text(_))))
}

/// Searches the operations on one key of that service, whose values can grow long.
fn search_unversioned_key(
    key: &str,
    ops: IndexedOps<'_>,
    budget: &ReportBudget,
) -> Option<Contradiction> {
    let longest_value = ops.iter().map(|(_, op)| bytes_read(op)).max().unwrap_or(0);
    let step_cost = CHECKER_STEP + longest_value / BYTES_PER_STEP;

    // `LookAheadModel` relies on the answer of the last Get, but the search for a contradiction
    // must be able to ignore any answer. So this uses porcupine's own model.
    let key = Arc::from(key);
    let translate =
        |index, op: &Op| Ok(translate_unversioned(index, op, &key)?.map(with_own_value));
    search(&AppendKv::new(), ops, budget, step_cost, translate)
}

fn bytes_read(op: &Op) -> u64 {
    match &op.returned {
        Some((_, Answer::Text(text))) => text.with(str::len) as u64,
        _ => 0,
    }
}

/// Copies the shared text of an answer, as porcupine's own model needs it.
fn with_own_value(
    operation: Operation<append_kv::Input, AppendAnswer>,
) -> Operation<append_kv::Input, append_kv::Output> {
    let answer = operation.return_time().zip(operation.output().map(AppendAnswer::output));
    let Operation { client, call, input, .. } = operation;
    match answer {
        Some((at, output)) => Operation::new(client, call, input, at, output),
        None => Operation::pending(client, call, input),
    }
}

/// The contradiction in some of the operations, with their indexes in the history.
fn search<M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    ops: IndexedOps<'_>,
    budget: &ReportBudget,
    step_cost: u64,
    mut translate: impl FnMut(usize, &Op) -> Translated<M>,
) -> Option<Contradiction> {
    // Translation leaves some operations out, so remember where each of the others came from.
    let mut indexes = Vec::new();
    let mut history = Vec::new();
    for (index, op) in ops {
        if let Some(operation) = translate(index, op).ok()? {
            indexes.push(index);
            history.push(operation);
        }
    }

    let found = Contradiction::find(model, &history, budget, step_cost)?;
    Some(Contradiction { ops: found.ops.iter().map(|index| indexes[*index]).collect(), ..found })
}
