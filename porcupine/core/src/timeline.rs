//! The calls and returns of one partition, in chronological order.

/// A placeholder position, for a return that never happens or a slot that is not in use.
pub(crate) const NONE: u32 = u32::MAX;

/// The operations of one partition with their calls and returns, in chronological order.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    /// The name that [`Model::partition`](crate::Model::partition) returns for it.
    pub(crate) name: String,
    /// Positions in the history, in the order of the calls.
    pub(crate) operations: Vec<u32>,
    /// The calls and returns, in chronological order.
    pub(crate) events: Vec<Happening>,
    /// For each operation, the one of the same client that must come before it although the two
    /// overlap in `events`, or [`NONE`]. Empty if there is no such operation.
    pub(crate) after: Vec<u32>,
    /// Whether an operation is in [`Timeline::after`], as the earlier or the later one. Empty if
    /// `after` is empty.
    pub(crate) linked: Vec<bool>,
}

impl Timeline {
    /// Whether [`Timeline::after`] orders this operation and another one.
    #[inline]
    pub(crate) fn is_linked(&self, operation: usize) -> bool {
        self.linked.get(operation).is_some_and(|linked| *linked)
    }

    /// The operation that must come before `operation` although they overlap in
    /// [`Timeline::events`].
    #[inline]
    pub(crate) fn before(&self, operation: usize) -> Option<u32> {
        self.after.get(operation).copied().filter(|before| *before != NONE)
    }
}

/// One call or return of the operation at some position of [`Timeline::operations`].
///
/// The events of each client are in the order in which they happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Happening(u32);

impl Happening {
    pub(crate) fn call(operation: u32) -> Self {
        Happening(operation << 1)
    }

    pub(crate) fn ret(operation: u32) -> Self {
        Happening(operation << 1 | 1)
    }

    pub(crate) fn operation(self) -> usize {
        (self.0 >> 1) as usize
    }

    pub(crate) fn is_return(self) -> bool {
        self.0 & 1 != 0
    }
}

/// Sorts positions by the pair that `times` returns for each, and breaks ties by position.
///
/// The sorting is compiled once, and not for each model.
pub(crate) fn sort_by_times(positions: &mut [usize], times: impl Fn(usize) -> (u64, u64)) {
    let mut keys: Vec<_> = positions.iter().map(|at| (times(*at), *at)).collect();
    sort(&mut keys);
    for (position, (_, at)) in positions.iter_mut().zip(keys) {
        *position = at;
    }
}

fn sort(keys: &mut [((u64, u64), usize)]) {
    keys.sort_unstable();
}
