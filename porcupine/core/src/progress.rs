//! The progress of a check, for progress bars and estimates of the remaining time.
//!
//! Partitions are searched concurrently, and some of them several times. Each therefore has a
//! [`PartitionProgress`], which adds only new ground to the [`Progress`] that the user reads.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The progress of a check. Another thread, or [`Budget::stop`](crate::Budget::stop), can read it
/// while the check runs; see [`Options::progress`](crate::Options::progress).
///
/// It counts the calls and returns that the search has passed, in all partitions. In most histories
/// each of them takes about the same time. Progress stalls while the search backtracks.
#[derive(Debug, Default)]
pub struct Progress {
    /// The number of calls and returns in the history; 0 until the check has counted them.
    total: AtomicUsize,
    /// Never more than `total`. Never decreases while a check runs.
    done: AtomicUsize,
}

impl Progress {
    /// The progress of a check that has not started.
    pub const fn new() -> Self {
        Progress { total: AtomicUsize::new(0), done: AtomicUsize::new(0) }
    }

    /// The finished share of the history, from 0 to 1.
    pub fn fraction(&self) -> f64 {
        let total = self.total.load(Ordering::Relaxed);
        if total == 0 { 0.0 } else { self.done.load(Ordering::Relaxed) as f64 / total as f64 }
    }

    /// Estimates the remaining time. `elapsed` is the time since the start of the check. The
    /// estimate assumes that the rest of the history is like the finished part. `None` if less than
    /// a hundredth is finished.
    pub fn remaining(&self, elapsed: Duration) -> Option<Duration> {
        let fraction = self.fraction();
        if fraction < 0.01 {
            return None;
        }
        Duration::try_from_secs_f64(elapsed.as_secs_f64() * (1.0 - fraction) / fraction).ok()
    }

    /// Starts a check of the given number of calls and returns.
    pub(crate) fn begin(&self, total: usize) {
        self.done.store(0, Ordering::Relaxed);
        self.total.store(total, Ordering::Relaxed);
    }
}

/// One partition's share of a [`Progress`].
#[derive(Debug)]
pub(crate) struct PartitionProgress<'a> {
    progress: Option<&'a Progress>,
    /// Calls and returns that are done. Never decreases, even if a search restarts.
    done: AtomicUsize,
}

impl<'a> PartitionProgress<'a> {
    pub(crate) fn new(progress: Option<&'a Progress>) -> Self {
        PartitionProgress { progress, done: AtomicUsize::new(0) }
    }

    /// Reports how many calls and returns of the partition are done.
    pub(crate) fn advance_to(&self, events: usize) {
        let Some(progress) = self.progress else { return };
        let before = self.done.fetch_max(events, Ordering::Relaxed);
        if events > before {
            progress.done.fetch_add(events - before, Ordering::Relaxed);
        }
    }
}
