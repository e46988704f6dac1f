//! The result of a check: a verdict for each partition of the history, and the evidence for it.
//!
//! A *partition* holds the operations on one independent part of the object, such as a key. The
//! history is linearizable if every partition is. Reports identify an operation by its index in
//! the history that the caller passed in.

use crate::budget::Limit;
use crate::search::{Detail, Ending, Outcome};
use crate::split::TimesOf;
use crate::timeline::Timeline;

/// The answer to "is this history linearizable?".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Some legal order of the operations respects real time and produces the recorded responses.
    Ok,
    /// No legal order of the operations produces the recorded responses.
    Illegal,
    /// The budget ran out before the check could decide. Do not treat this as a pass.
    Unknown,
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub(super) partitions: Vec<PartitionReport>,
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionReport {
    /// The name from [`Model::partition`](crate::Model::partition).
    pub name: String,
    /// The verdict for this partition alone.
    pub verdict: Verdict,
    /// The limit that was reached, if the verdict is [`Verdict::Unknown`].
    pub limit: Option<Limit>,
    /// The point at which the history stops being linearizable, if the verdict is
    /// [`Verdict::Illegal`].
    pub stuck: Option<Stuck>,
    /// The operations of the partition, as indexes into the history, in the order of their calls.
    /// Filled in by the verbose check.
    pub operations: Vec<usize>,
    /// Orders of the operations (as indexes into the history) that both real time and the model
    /// allow. Filled in by the verbose check.
    ///
    /// For [`Verdict::Ok`], this is one complete linearization. A call that never returned is
    /// included only if another operation depends on its effect.
    ///
    /// For [`Verdict::Illegal`], these are partial linearizations, up to the point at which the
    /// search [got stuck](PartitionReport::stuck). The longest comes first. Then, for each
    /// operation that is open at that point and appears in no linearization so far, the list has
    /// the longest linearization that contains that operation.
    ///
    /// Empty if a [decision procedure](crate::Model::decide) found the verdict and searching for an
    /// order would take too long.
    pub linearizations: Vec<Vec<usize>>,
    /// Steps used, as in [`Budget::steps`](crate::Budget::steps).
    pub steps: u64,
}

/// The first call or return at which the history stops being linearizable.
///
/// A model that is [informed](crate::Model::informed) about the whole history may report an earlier
/// event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stuck {
    /// The operation that fits into no order, as an index into the history. The bug may be in an
    /// earlier operation; [`explain`](crate::explain()) finds all that are involved.
    pub operation: usize,
    /// Whether the contradiction occurs at its return (`true`) or already at its call.
    pub at_return: bool,
    /// The time of that call or return.
    pub time: u64,
}

impl Report {
    /// The overall verdict: illegal if any partition is, otherwise unknown if any is, otherwise ok.
    pub fn verdict(&self) -> Verdict {
        let any_is = |verdict| self.partitions.iter().any(|part| part.verdict == verdict);
        if any_is(Verdict::Illegal) {
            Verdict::Illegal
        } else if any_is(Verdict::Unknown) {
            Verdict::Unknown
        } else {
            Verdict::Ok
        }
    }

    /// The partitions that were checked, sorted by name. [`check_operations`] starts with the cheap
    /// ones and stops at the first illegal one, whereas the verbose check covers them all.
    ///
    /// [`check_operations`]: crate::check_operations
    pub fn partitions(&self) -> &[PartitionReport] {
        &self.partitions
    }

    /// The first illegal partition.
    pub fn first_illegal(&self) -> Option<&PartitionReport> {
        self.partitions.iter().find(|part| part.verdict == Verdict::Illegal)
    }

    /// The limit that was reached, if the verdict is [`Verdict::Unknown`].
    pub fn limit(&self) -> Option<Limit> {
        match self.verdict() {
            Verdict::Unknown => self.partitions.iter().find_map(|part| part.limit),
            _ => None,
        }
    }

    /// Steps used by all partitions together.
    pub fn steps(&self) -> u64 {
        self.partitions.iter().map(|part| part.steps).sum()
    }
}

/// Converts an outcome, which numbers operations within the partition, into a report, which uses
/// indexes into the history.
pub(super) fn partition_report(
    timeline: &Timeline,
    outcome: Outcome,
    times_of: TimesOf<'_>,
    detail: Detail,
) -> PartitionReport {
    let mut report = PartitionReport {
        name: timeline.name.clone(),
        verdict: Verdict::Ok,
        limit: None,
        stuck: None,
        operations: Vec::new(),
        linearizations: Vec::new(),
        steps: outcome.steps,
    };
    if detail.lists_all_partitions() {
        report.operations = timeline.operations.iter().map(|entry| *entry as usize).collect();
    }

    let to_history_indexes = |order: Vec<u32>| {
        order.iter().map(|operation| timeline.operations[*operation as usize] as usize).collect()
    };
    match outcome.ending {
        Ending::Linearizable(order) if order.is_empty() => {}
        Ending::Linearizable(order) => report.linearizations.push(to_history_indexes(order)),
        Ending::Stuck { event, partial } => {
            let event = timeline.events[event];
            let operation = timeline.operations[event.operation()] as usize;
            let time = times_of(operation).time_of(event);
            report.verdict = Verdict::Illegal;
            report.stuck = Some(Stuck { operation, at_return: event.is_return(), time });
            report.linearizations = partial.into_iter().map(to_history_indexes).collect();
        }
        Ending::Limit(limit) => {
            report.verdict = Verdict::Unknown;
            report.limit = Some(limit);
        }
        // Neither occurs here: the scheduler replaces the first, and `check` fails on the second.
        Ending::Inconclusive | Ending::WrongHint { .. } => report.verdict = Verdict::Unknown,
    }
    report
}
