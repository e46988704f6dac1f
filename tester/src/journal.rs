//! A record of what a test has seen its clients do, kept for the failure report.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// A journal keeps this many entries, and drops the oldest.
const KEPT: usize = 10_000;

/// Events with their [times](crate::run_time), in the order in which they were recorded. Clones are
/// handles to the same journal.
///
/// Recording never blocks and draws no random numbers, so it does not change a simulated run.
pub struct Journal<E>(Arc<Mutex<VecDeque<(Duration, E)>>>);

impl<E> Default for Journal<E> {
    fn default() -> Journal<E> {
        Journal(Arc::default())
    }
}

impl<E> Clone for Journal<E> {
    fn clone(&self) -> Journal<E> {
        Journal(Arc::clone(&self.0))
    }
}

impl<E: Clone> Journal<E> {
    /// Adds an event at the current time.
    pub fn record(&self, event: E) {
        let time = crate::run_time();
        let mut entries = self.0.lock();
        if entries.len() == KEPT {
            entries.pop_front();
        }
        entries.push_back((time, event));
    }

    /// The events, oldest first.
    pub fn entries(&self) -> Vec<(Duration, E)> {
        self.0.lock().iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_journal_drops_its_oldest_entry() {
        let journal = Journal::default();
        (0..=KEPT).for_each(|number| journal.record(number));
        let entries = journal.entries();
        assert_eq!((entries.len(), entries[0].1, entries[KEPT - 1].1), (KEPT, 1, KEPT));
    }
}
