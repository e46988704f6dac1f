//! The calls and returns of one partition, in chronological order.
//!
//! This is the form in which the search reads a history. Timestamps are gone: one operation must
//! precede another if its return comes before the other's call. Equal timestamps can require orders
//! that no sequence of events expresses, and these are recorded separately, as *links*.
//!
//! A timeline numbers its operations from 0, in the order of their calls:
//!
//! ```text
//!   history[7]   ├───────┤           operations: [7, 4]
//!   history[4]       ├───────┤       events:     call 0, call 1, return 0, return 1
//! ```

/// Stands for "none" in the checker's long tables of `u32`, which `Option` would double in size.
pub(crate) const NONE: u32 = u32::MAX;

/// The operations of one partition with their calls and returns, in chronological order.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    /// The name that [`Model::partition`](crate::Model::partition) returns for it.
    pub(crate) name: String,
    /// For each operation's number, its index in the history.
    pub(crate) operations: Vec<u32>,
    /// The calls and returns, in chronological order.
    pub(crate) events: Vec<TimelineEvent>,
    /// For each operation, the one of the same client that must come before it although the two
    /// overlap in `events`, or [`NONE`]. Empty if there is no such operation.
    pub(crate) predecessors: Vec<u32>,
    /// Whether an operation is in [`Timeline::predecessors`], as the earlier or the later one.
    /// Empty if `predecessors` is empty.
    pub(crate) linked: Vec<bool>,
}

impl Timeline {
    /// Whether any operation has a [predecessor](Timeline::predecessors).
    pub(crate) fn has_links(&self) -> bool {
        !self.predecessors.is_empty()
    }

    /// Whether [`Timeline::predecessors`] orders this operation and another one.
    #[inline]
    pub(crate) fn is_linked(&self, operation: usize) -> bool {
        self.linked.get(operation).is_some_and(|linked| *linked)
    }

    /// The operation that must come before `operation` although they overlap in
    /// [`Timeline::events`].
    #[inline]
    pub(crate) fn predecessor(&self, operation: usize) -> Option<u32> {
        self.predecessors.get(operation).copied().filter(|predecessor| *predecessor != NONE)
    }
}

/// The call or the return of an operation, packed into one word.
///
/// The lowest bit is set for a return, and the other bits hold its number. Sorting the events of
/// one client therefore puts them in the order in which they happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TimelineEvent(u32);

impl TimelineEvent {
    /// The length of the longest history whose events can be represented.
    pub(crate) const MAX_OPERATIONS: usize = (u32::MAX >> 1) as usize;

    pub(crate) fn call_of(operation: u32) -> Self {
        TimelineEvent(operation << 1)
    }

    pub(crate) fn return_of(operation: u32) -> Self {
        TimelineEvent(operation << 1 | 1)
    }

    pub(crate) fn operation(self) -> usize {
        (self.0 >> 1) as usize
    }

    pub(crate) fn is_return(self) -> bool {
        self.0 & 1 != 0
    }
}

/// Sorts positions by the time that `time` returns for each, and breaks ties by position.
pub(crate) fn sort_by_time(positions: &mut [usize], time: impl Fn(usize) -> u64) {
    sort_by_times(positions, |position| (time(position), 0));
}

/// Sorts positions by the pair that `times` returns for each, and breaks ties by position.
pub(crate) fn sort_by_times(positions: &mut [usize], times: impl Fn(usize) -> (u64, u64)) {
    let mut keys: Vec<_> = positions.iter().map(|&position| (times(position), position)).collect();
    sort_keys(&mut keys);
    for (target, (_, position)) in positions.iter_mut().zip(keys) {
        *target = position;
    }
}

/// This function is not generic, so that the sort is compiled once, and not for each model.
fn sort_keys(keys: &mut [((u64, u64), usize)]) {
    keys.sort_unstable();
}
