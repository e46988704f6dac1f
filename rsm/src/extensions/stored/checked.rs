//! The operations that a leader has decoded in order to check them, before it proposed them. It
//! executes these copies, so that it need not decode the same bytes again.
//!
//! A copy is found by the index and the term of its entry, which identify the entry in all logs
//! (§5.3). Without a copy, the entry is simply decoded, so any of them may be dropped.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;

use labrt::fine::AtomicBool;
use labrt::panics::discard;
use raft::{Index, Proposed, Term};

use crate::entry::Operation;

/// The most operations that are kept.
const MAX_OPERATIONS: usize = 1024;

/// The encoded size of the largest operation that is kept, so that all take about 16 MiB at most.
const MAX_OPERATION_BYTES: usize = 16 << 10;

/// The copies, in the order of their proposals. Their destructors are user code, and so run after
/// the lock has been released.
pub(crate) struct Checked<Q> {
    copies: labrt::Mutex<VecDeque<(Proposed, Operation<Q>)>>,
    /// Spares a follower, which has no copies, the lock. Changes only under that lock.
    has_copies: AtomicBool,
}

impl<Q> Checked<Q> {
    pub(crate) fn new() -> Checked<Q> {
        Checked { copies: labrt::Mutex::new(VecDeque::new()), has_copies: AtomicBool::new(false) }
    }

    /// Keeps the operation of `entry`, whose encoding has `bytes`, if the limits allow.
    pub(crate) fn keep(&self, entry: Proposed, operation: Operation<Q>, bytes: usize) {
        let mut copies = self.copies.lock_briefly();
        if bytes <= MAX_OPERATION_BYTES && copies.len() < MAX_OPERATIONS {
            self.has_copies.store(true, Relaxed);
            return copies.push_back((entry, operation));
        }
        drop(copies);
        discard(operation);
    }

    /// Removes the operation of the committed entry at `index`, and drops the outdated ones before.
    pub(crate) fn take(&self, index: Index, term: Term) -> Option<Operation<Q>> {
        while self.has_copies.load(Relaxed) {
            let mut copies = self.copies.lock_briefly();
            if copies.front()?.0.index > index {
                return None;
            }
            let (entry, operation) = copies.pop_front()?;
            self.has_copies.store(!copies.is_empty(), Relaxed);
            drop(copies);

            if entry.index == index && entry.term == term {
                return Some(operation);
            }
            discard(operation);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::IdSource;

    const TERM: Term = Term::new(1);

    /// Keeps an operation of `bytes` for the entry at `index`. Its request is that index.
    fn keep(checked: &Checked<u64>, index: u64, bytes: usize) {
        let operation = Operation { id: IdSource::new().next(), request: index };
        checked.keep(Proposed { index: Index::new(index), term: TERM }, operation, bytes);
    }

    fn take(checked: &Checked<u64>, index: u64, term: Term) -> Option<u64> {
        checked.take(Index::new(index), term).map(|operation| operation.request)
    }

    #[test]
    fn a_copy_stands_only_for_its_own_entry() {
        let checked = Checked::new();
        for index in 2..=5 {
            keep(&checked, index, 0);
        }
        assert_eq!(take(&checked, 1, TERM), None);
        assert_eq!(take(&checked, 2, TERM), Some(2));
        assert_eq!(take(&checked, 4, TERM), Some(4), "a snapshot has covered entry 3");
        assert_eq!(take(&checked, 5, TERM.next()), None, "another leader has overwritten it");
        assert!(checked.copies.lock().is_empty());
    }

    #[test]
    fn the_copies_are_limited_in_size_and_number() {
        let checked = Checked::new();
        keep(&checked, 1, MAX_OPERATION_BYTES + 1);
        assert_eq!(take(&checked, 1, TERM), None);

        for index in 0..2 * MAX_OPERATIONS as u64 {
            keep(&checked, index, MAX_OPERATION_BYTES);
        }
        assert_eq!(checked.copies.lock().len(), MAX_OPERATIONS);
    }
}
