//! A record of what a test has seen its clients do, kept for the failure report.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// A journal keeps this many entries, and drops the oldest.
const MAX_ENTRIES: usize = 10_000;

/// Events with their [times](crate::timeline::run_time), in the order in which they were recorded.
/// Clones are handles to the same journal.
///
/// Recording never blocks and draws no random numbers, so it does not change a simulated run.
pub struct Journal<E> {
    entries: Arc<Mutex<VecDeque<(Duration, E)>>>,
}

impl<E> Default for Journal<E> {
    fn default() -> Journal<E> {
        Journal { entries: Arc::default() }
    }
}

impl<E> Clone for Journal<E> {
    fn clone(&self) -> Journal<E> {
        Journal { entries: Arc::clone(&self.entries) }
    }
}

impl<E: Clone> Journal<E> {
    /// Adds an event at the current time.
    pub fn record(&self, event: E) {
        let time = crate::timeline::run_time();
        let mut entries = self.entries.lock();
        if entries.len() == MAX_ENTRIES {
            entries.pop_front();
        }
        entries.push_back((time, event));
    }

    /// The events, oldest first.
    pub fn entries(&self) -> Vec<(Duration, E)> {
        self.entries.lock().iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_journal_drops_its_oldest_entry() {
        let journal = Journal::default();
        for number in 0..=MAX_ENTRIES {
            journal.record(number);
        }

        let numbers = journal.entries().into_iter().map(|(_, number)| number);
        assert!(numbers.eq(1..=MAX_ENTRIES));
    }
}
