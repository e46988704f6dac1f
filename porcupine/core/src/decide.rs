//! The operations of one partition as intervals, for decision procedures.
//!
//! The general search tries orders, which can take exponential time. For some objects, if all
//! written values are distinct, comparing intervals is enough to decide linearizability in nearly
//! linear time. A model provides such a *decision procedure* as
//! [`Model::decide`](crate::Model::decide).
//!
//! If a procedure rejects a partition, the checker calls it again on *prefixes* of the events, to
//! find the first illegal one. An operation whose return is cut off counts as never returning:
//!
//! ```text
//!   position   0         1         2    ┊    3
//!              ├───── write 1 ─────┤    ┊          call 0, end 2
//!                        ├──── read → 1 ┊────┤     call 1, end NEVER, output None, answer Some(1)
//!                               end of the prefix
//! ```

use std::fmt;

use crate::budget::Meter;
use crate::timeline::{Timeline, TimelineEvent};

/// [`Interval::NEVER`], for code that would otherwise have to name the type parameters.
pub(crate) const NEVER: u32 = Interval::<(), ()>::NEVER;

/// One operation of a [`Partition`].
#[derive(Debug)]
pub struct Interval<'a, I, O> {
    pub input: &'a I,
    /// The response, or `None` if the operation does not return within the prefix of the history
    /// that is being checked. This is what a procedure must explain.
    pub output: Option<&'a O>,
    /// The response in the whole history, even if it arrives after that prefix. A procedure may use
    /// it to learn what the operation did, such as whether a compare-and-set succeeded.
    pub answer: Option<&'a O>,
    /// The position of the call among all calls and returns of the partition.
    pub call: u32,
    /// The position of the return, or [`Interval::NEVER`] if there is none.
    pub end: u32,
}

impl<I, O> Interval<'_, I, O> {
    /// The `end` of an operation that never returned: greater than every position.
    pub const NEVER: u32 = u32::MAX;
}

/// The reason why a built-in decision procedure does not accept a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotAccepted {
    /// The partition is certainly not linearizable.
    Illegal,
    /// The procedure does not apply, or has used up its budget. The search must decide.
    Undecided,
}

/// Converts the result of a built-in procedure into that of
/// [`Model::decide`](crate::Model::decide).
pub(crate) fn to_decision(result: Result<(), NotAccepted>) -> Option<bool> {
    match result {
        Ok(()) => Some(true),
        Err(NotAccepted::Illegal) => Some(false),
        Err(NotAccepted::Undecided) => None,
    }
}

/// Returns the input and the output of the operation at a position in the partition.
pub(crate) type Recorded<'a, I, O> = dyn Fn(usize) -> (&'a I, Option<&'a O>) + 'a;

/// The approximate number of bytes that a decision procedure needs for each operation.
const BYTES_PER_OPERATION: usize = 200;

/// The operations of one partition of a history.
///
/// Positions count the calls and returns in the order of time, and no two are equal. Operation `a`
/// must come before operation `b` if, and only if, `a.end < b.call`. An operation that never
/// returned may be left out. The only exceptions are [links](Partition::linked_intervals).
pub struct Partition<'a, I, O> {
    recorded: &'a Recorded<'a, I, O>,
    timeline: &'a Timeline,
    /// The length of the prefix that is being checked. Later events count as not having happened.
    prefix_len: usize,
    meter: &'a Meter<'a>,
}

impl<I, O> fmt::Debug for Partition<'_, I, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Partition")
            .field("name", &self.timeline.name)
            .field("events", &self.prefix_len)
            .finish_non_exhaustive()
    }
}

impl<'a, I, O> Partition<'a, I, O> {
    /// Returns `None` if the memory budget is too small for a decision procedure.
    pub(crate) fn new(
        recorded: &'a Recorded<'a, I, O>,
        timeline: &'a Timeline,
        prefix_len: usize,
        meter: &'a Meter<'a>,
    ) -> Option<Self> {
        let partition = Partition { recorded, timeline, prefix_len, meter };
        partition.hold(0)?;
        Some(partition)
    }

    /// Charges `steps` to the budget. Returns `None` if it is exhausted, in which case the
    /// procedure must return `None` too. Call it in every loop over the operations.
    #[inline]
    pub fn count(&self, steps: usize) -> Option<()> {
        self.meter.charge(steps as u64).ok()
    }

    /// [`Partition::count`] for the built-in procedures, which return a `Result`.
    #[inline]
    pub(crate) fn charge(&self, steps: usize) -> Result<(), NotAccepted> {
        self.meter.charge(steps as u64).map_err(|_| NotAccepted::Undecided)
    }

    /// Checks that the procedure may use this many bytes, beyond a fixed allowance for each
    /// operation. Returns `None` if it may not; the procedure must then return `None`, too. Call it
    /// if memory grows faster than the number of operations.
    pub fn hold(&self, bytes: usize) -> Option<()> {
        let base_bytes = self.timeline.operations.len().saturating_mul(BYTES_PER_OPERATION);
        self.meter.check_memory(base_bytes.saturating_add(bytes)).ok()
    }

    /// The number of calls and returns. Every position is smaller.
    pub fn positions(&self) -> u32 {
        self.prefix_len as u32
    }

    /// Inputs and outputs of all operations, in the order of the calls, including operations that
    /// were not called yet. This is cheaper than [`Partition::intervals`] and enough to decide
    /// whether a procedure applies.
    pub fn answers(&self) -> impl Iterator<Item = (&'a I, Option<&'a O>)> {
        (0..self.timeline.operations.len()).map(self.recorded)
    }

    /// The operations that were called. `None` if the budget is used up, or if the partition has
    /// [links](Partition::linked_intervals).
    pub fn intervals(&self) -> Option<Vec<Interval<'a, I, O>>> {
        if self.timeline.has_links() {
            return None;
        }
        Some(self.intervals_by_operation()?.into_iter().flatten().collect())
    }

    /// The operations that were called, in the order of [`Interval::call`], each with its link.
    /// `None` if the budget is used up.
    ///
    /// If several clients make their next call at the same instant at which their last one returns,
    /// positions cannot express the order of each client. An operation's *link* fills that gap: it
    /// is the index of the operation that must precede it although their intervals overlap. Only a
    /// model that [asks for it](crate::Model::decides_with_links) gets partitions with links.
    #[expect(clippy::type_complexity, reason = "a list of pairs")]
    pub fn linked_intervals(&self) -> Option<Vec<(Interval<'a, I, O>, Option<usize>)>> {
        let mut by_operation = self.intervals_by_operation()?;
        let calls = self.prefix().iter().filter(|event| !event.is_return());

        // Links refer to the result, whose order may differ from that of the timeline's operations.
        let mut result = Vec::new();
        let mut index_in_result = vec![0; by_operation.len()];
        for call in calls {
            let operation = call.operation();
            index_in_result[operation] = result.len();
            let predecessor = self.timeline.predecessor(operation);
            let link = predecessor.map(|predecessor| index_in_result[predecessor as usize]);
            result.push((by_operation[operation].take()?, link));
        }
        Some(result)
    }

    /// The calls and returns that are being checked.
    fn prefix(&self) -> &'a [TimelineEvent] {
        &self.timeline.events[..self.prefix_len]
    }

    /// The interval of each operation, with a gap for those that were not called within the prefix.
    /// Returns `None` if the budget is used up.
    fn intervals_by_operation(&self) -> Option<Vec<Option<Interval<'a, I, O>>>> {
        let mut intervals: Vec<Option<Interval<'a, I, O>>> = Vec::new();
        intervals.resize_with(self.timeline.operations.len(), || None);
        for (position, event) in (0..).zip(self.prefix()) {
            self.count(1)?;
            let operation = event.operation();
            if !event.is_return() {
                let (input, answer) = (self.recorded)(operation);
                intervals[operation] =
                    Some(Interval { input, output: None, answer, call: position, end: NEVER });
            } else if let Some(interval) = &mut intervals[operation] {
                interval.end = position;
                interval.output = interval.answer;
            }
        }
        Some(intervals)
    }

    /// Calls the decision procedure of another model. `operations` must hold that model's input and
    /// output for each item of [`Partition::answers`]. Returns `None` if the counts differ.
    pub fn translated<J, P>(
        &self,
        operations: &[(J, Option<P>)],
        procedure: impl FnOnce(&Partition<'_, J, P>) -> Option<bool>,
    ) -> Option<bool> {
        let Partition { timeline, prefix_len, meter, .. } = *self;
        if operations.len() != timeline.operations.len() {
            return None;
        }
        let recorded = |operation: usize| {
            let (input, output) = &operations[operation];
            (input, output.as_ref())
        };
        procedure(&Partition { recorded: &recorded, timeline, prefix_len, meter })
    }

    /// Calls a decision procedure whose input type is a part of this one. Use it in a model that
    /// wraps another model.
    pub fn with_part_of_input<J, R>(
        &self,
        part: impl Fn(&I) -> &J,
        procedure: impl FnOnce(&Partition<'_, J, O>) -> R,
    ) -> R {
        let recorded = |operation: usize| {
            let (input, output) = (self.recorded)(operation);
            (part(input), output)
        };
        let Partition { timeline, prefix_len, meter, .. } = *self;
        procedure(&Partition { recorded: &recorded, timeline, prefix_len, meter })
    }
}
