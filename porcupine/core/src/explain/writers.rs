//! Finds the writes that a reader needs to see in order to understand a contradiction.
//!
//! The *culprits* of an explanation, whose answers contradict each other, are often all reads. "One
//! read saw 2, and a later one did not" makes little sense without the operation that wrote 2. So
//! the model classifies each write by how the culprits' answers show its value ([`Written`]), and
//! the explanation lists the few that stand out.

use crate::history::Operation;
use crate::model::{Model, OperationOf, Written};
use crate::timeline::sort_by_time;

/// The maximum number of writers that an explanation lists. Failed writers have the same limit.
const MAX_WRITERS: usize = 8;

/// The kind of operations among which [`find_writers`] looks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WriterKind {
    /// Operations of the history, whose values may be seen from their calls on.
    InHistory,
    /// Operations that were reported as failed, whose values should never be seen.
    Failed,
}

/// Returns the `candidates` (positions in `operations`) that write a value in question, in the
/// order of their calls. If values repeat and there are too many writers, it keeps those nearest in
/// time to the last culprit.
pub(super) fn find_writers<M: Model>(
    model: &M,
    culprits: &[&OperationOf<M>],
    operations: &[OperationOf<M>],
    candidates: impl Iterator<Item = usize>,
    kind: WriterKind,
) -> Vec<usize> {
    let answers = answers_of(culprits.iter().copied());
    let mut in_question = Vec::new();
    let mut merely_seen = Vec::new();
    for candidate in candidates {
        let write = &operations[candidate];
        match model.written(&write.input, &answers) {
            Written::Unseen => {}
            Written::Seen if may_be_seen(model, write, kind, culprits) => {
                merely_seen.push(candidate)
            }
            Written::Seen | Written::InQuestion => in_question.push(candidate),
        }
    }

    // Listing the writer of every member of a large collection would explain nothing.
    let lists_seen = in_question.is_empty() && merely_seen.len() <= MAX_WRITERS;
    let mut writers = if lists_seen { merely_seen } else { in_question };

    let last_call = culprits.last().map_or(0, |culprit| culprit.call);
    sort_by_time(&mut writers, |writer| operations[writer].call.abs_diff(last_call));
    writers.truncate(MAX_WRITERS);
    sort_by_time(&mut writers, |writer| operations[writer].call);
    writers
}

/// Whether it is unremarkable that `reads` show the value of `write`. That is so unless the write
/// failed, or one of them returned the value before the write was even called.
fn may_be_seen<M: Model>(
    model: &M,
    write: &OperationOf<M>,
    kind: WriterKind,
    reads: &[&OperationOf<M>],
) -> bool {
    if kind == WriterKind::Failed {
        return false;
    }
    let earlier = reads.iter().copied().filter(|read| read.return_time() < Some(write.call));
    model.written(&write.input, &answers_of(earlier)) == Written::Unseen
}

/// The input and output of each operation that returned.
fn answers_of<'a, I, O>(
    operations: impl Iterator<Item = &'a Operation<I, O>>,
) -> Vec<(&'a I, &'a O)> {
    operations.filter_map(|operation| Some((&operation.input, operation.output()?))).collect()
}
