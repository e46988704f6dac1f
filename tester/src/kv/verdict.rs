//! Checks a recorded key/value history for linearizability, with porcupine.
//!
//! Each recorded [`Op`] is first translated into an operation of porcupine's model of its service.
//! The `judge` functions then give the verdict. After a failure, [`find_contradiction`] searches
//! for a few operations that the report can show as the reason.

mod contradiction;
mod look_ahead;
mod translate;

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

use porcupine::models::versioned_kv::VersionedKv;
use porcupine::{Model, Operation, Options, Verdict, check_operations};

use super::op_log::Op;
use crate::recording;
pub(crate) use contradiction::find_contradiction;
use look_ahead::LookAheadModel;
use translate::{Translated, translate_unversioned, translate_versioned};

/// Whether a service that executes one operation at a time could have produced the history.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Legality {
    /// The history is linearizable.
    Legal,
    /// The history is not linearizable. The text says what is wrong, or for which key.
    Illegal(String),
    /// The check was inconclusive, for the given reason. This does not count as a pass.
    Undecided(String),
}

/// Checks a history of the versioned service for linearizability.
pub fn judge_history(ops: &[Op]) -> Legality {
    judge_with(&VersionedKv, ops, translate_versioned)
}

/// Checks a history of the service with Put, Append and Get for linearizability.
pub fn judge_append_history(ops: &[Op]) -> Legality {
    let mut ops_by_key: BTreeMap<&str, Vec<&Op>> = BTreeMap::new();
    for op in ops {
        ops_by_key.entry(op.request.key()).or_default().push(op);
    }

    // Keys are independent, and each gets its own model. An undecided key does not end the
    // check, because a later one may still prove the history illegal.
    let mut result = Legality::Legal;
    for (key, ops) in ops_by_key {
        let model = LookAheadModel::for_key(&ops);
        let key = Arc::from(key);
        match judge_with(&model, &ops, |index, op| translate_unversioned(index, op, &key)) {
            Legality::Legal => {}
            illegal @ Legality::Illegal(_) => return illegal,
            undecided @ Legality::Undecided(_) => result = undecided,
        }
    }
    result
}

/// Checks `ops` against `model`. `translate` gets each operation with its index.
fn judge_with<M: Model>(
    model: &M,
    ops: &[impl Borrow<Op>],
    mut translate: impl FnMut(usize, &Op) -> Translated<M>,
) -> Legality {
    let mut history = Vec::with_capacity(ops.len());
    for (index, op) in ops.iter().map(Borrow::borrow).enumerate() {
        match translate(index, op) {
            Ok(operation) => history.extend(operation),
            Err(why) => return Legality::Undecided(format!("not a history: {why}")),
        }
    }
    judge(model, &history)
}

/// Runs the checker on a translated history, and puts its verdict into words.
fn judge<M: Model>(model: &M, history: &[Operation<M::Input, M::Output>]) -> Legality {
    let options = Options { budget: recording::budget(), ..Options::default() };
    let report = match check_operations(model, history, &options) {
        Ok(report) => report,
        Err(error) => return Legality::Undecided(format!("not a history: {error}")),
    };

    match report.verdict() {
        Verdict::Ok => Legality::Legal,
        Verdict::Unknown => Legality::Undecided(match report.limit() {
            Some(limit) => format!("after {} operations: {limit}", history.len()),
            None => format!("after {} operations", history.len()),
        }),
        Verdict::Illegal => Legality::Illegal(match report.first_illegal() {
            None => "no order explains it".to_owned(),
            Some(part) => format!("no order of the operations on key {:?} explains it", part.name),
        }),
    }
}
