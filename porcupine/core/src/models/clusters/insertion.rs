//! Fits the operations that belong to no cluster into a given order of the clusters.
//!
//! A *cluster* is a write with the reads of its value, and a *block* is a chain of clusters in
//! which each write replaces the previous value. Two kinds of operations remain once these are
//! ordered. A failed compare-and-set can go into any cluster but that of the value it expected. A
//! write that nobody read can only go after a block, since it destroys the value:
//!
//! ```text
//!   write 1   read 1   cas 1 to 2   read 2   write 3   read 3
//!           ▲                     ▲                  ▲            gaps for failed compare-and-sets
//!                                          ▲                  ▲   gaps for unread writes
//! ```
//!
//! If an operation fits nowhere, another order might still work, so the result is usually
//! [`NotAccepted::Undecided`], which leaves the verdict to the general search.

use super::{ClusterId, Clusters, Span};
use crate::decide::{NotAccepted, Partition};

/// An operation that belongs to no cluster, and is inserted once the clusters are ordered.
pub(super) struct Insertion {
    pub(super) span: Span,
    /// For a failed compare-and-set, the cluster of the value that it did not find. It is stored
    /// in 32 bits to save memory.
    pub(super) excluded: Option<u32>,
}

/// A point in the order at which operations can be inserted.
struct Gap {
    cluster: ClusterId,
    /// The last call among the operations that must come before the gap.
    last_call_before: i64,
    /// The first return among the operations that must come after it.
    first_end_after: i64,
}

impl Clusters {
    /// Succeeds if all failed compare-and-sets and unread writes fit into `order`.
    pub(super) fn insert_remaining<I, O>(
        &mut self,
        order: &[ClusterId],
        partition: &Partition<'_, I, O>,
    ) -> Result<(), NotAccepted> {
        if self.failed_compares.iter().any(|compare| self.should_have_succeeded(compare)) {
            return Err(NotAccepted::Illegal);
        }
        partition.charge(self.failed_compares.len() + self.unread_writes.len())?;

        let cluster_gaps = self.gaps_after_writes(order);
        if !can_insert_all(&mut self.failed_compares, &cluster_gaps) {
            // A write that never returned, and so was left out, may supply the missing gap.
            return Err(NotAccepted::Undecided);
        }

        let block_gaps = self.gaps_after_blocks(cluster_gaps);
        if can_insert_all(&mut self.unread_writes, &block_gaps) {
            Ok(())
        } else if block_gaps.len() == 1 {
            // There is only one block, so there is no other order.
            Err(NotAccepted::Illegal)
        } else {
            Err(NotAccepted::Undecided)
        }
    }

    /// Whether the object certainly held the excluded value from the call to the return of a failed
    /// compare-and-set. It should then have succeeded, in any order of the clusters.
    fn should_have_succeeded(&self, compare: &Insertion) -> bool {
        let Insertion { span: operation, excluded: Some(id) } = *compare else { return false };
        let cluster = &self.clusters[id as ClusterId];
        let next_write = cluster.next.map_or(Span::EMPTY, |next| self.clusters[next].write_span());
        let began_before = cluster.span().first_end < operation.last_call;
        let ended_after = operation.first_end < cluster.reads.union(next_write).last_call;
        cluster.took_effect && began_before && ended_after
    }

    /// Returns one gap in each cluster of `order`, after the write.
    fn gaps_after_writes(&self, order: &[ClusterId]) -> Vec<Gap> {
        // A forward pass finds the last call before each gap.
        let mut gaps = Vec::with_capacity(order.len());
        let mut last_call = i64::MIN;
        for &id in order {
            let cluster = &self.clusters[id];
            last_call = last_call.max(cluster.write_span().last_call);
            gaps.push(Gap { cluster: id, last_call_before: last_call, first_end_after: i64::MAX });
            last_call = last_call.max(cluster.reads.last_call);
        }

        // A backward pass finds the first return in the later clusters.
        let mut first_end = i64::MAX;
        for gap in gaps.iter_mut().rev() {
            gap.first_end_after = first_end;
            first_end = first_end.min(self.clusters[gap.cluster].span().first_end);
        }
        gaps
    }

    /// Keeps only the gap in the last cluster of each block, and moves it after the reads.
    fn gaps_after_blocks(&self, mut gaps: Vec<Gap>) -> Vec<Gap> {
        gaps.retain(|gap| self.clusters[gap.cluster].next.is_none());
        for gap in &mut gaps {
            let last_read = self.clusters[gap.cluster].reads.last_call;
            gap.last_call_before = gap.last_call_before.max(last_read);
        }
        gaps
    }
}

/// Whether each operation fits into one of the `gaps`, which are in chronological order.
///
/// This sorts the operations by their calls, and gives each the earliest possible gap.
fn can_insert_all(operations: &mut [Insertion], gaps: &[Gap]) -> bool {
    operations.sort_unstable_by_key(|operation| operation.span.last_call);
    let end_of = |index: &usize| operations[*index].span.first_end;
    let mut by_end: Vec<usize> = (0..operations.len()).collect();
    by_end.sort_unstable_by_key(end_of);
    let mut by_end = by_end.into_iter().peekable();

    let mut chosen_gaps: Vec<usize> = Vec::with_capacity(operations.len());
    let mut min_gap = 0;
    for operation in operations.iter() {
        // It must not go before an inserted operation that returned before its call.
        let call = operation.span.last_call;
        while let Some(earlier) = by_end.next_if(|index| end_of(index) < call) {
            min_gap = min_gap.max(chosen_gaps[earlier]);
        }
        let Some(gap) = earliest_gap(operation, gaps, min_gap) else { return false };
        chosen_gaps.push(gap);
    }
    true
}

/// The index of the first gap, from `min_gap` on, into which `operation` fits.
fn earliest_gap(operation: &Insertion, gaps: &[Gap], min_gap: usize) -> Option<usize> {
    let Span { last_call: call, first_end: end } = operation.span;

    // It must follow everything that returned before its call.
    let mut index = gaps.partition_point(|gap| gap.first_end_after < call).max(min_gap);
    if operation.excluded == Some(gaps.get(index)?.cluster as u32) {
        index += 1;
    }

    // It must not follow anything that was called after its return.
    (gaps.get(index)?.last_call_before < end).then_some(index)
}
