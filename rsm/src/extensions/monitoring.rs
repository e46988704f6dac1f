//! Tells a server's monitoring what holds the machine's lock, so that it can name a stuck machine.
//!
//! Reading the clock at every lock would cost too much. So each holder only takes a new number, and
//! the monitoring notices when that stays the same.

use std::cell::Cell;
use std::sync::atomic::Ordering::Relaxed;

use labrt::fine::AtomicU64;
use raft::Index;

thread_local! {
    static IN_PROGRESS: Cell<Option<Index>> = const { Cell::new(None) };
}

/// Sets the entry on which a panic of this thread is blamed.
#[inline]
pub(crate) fn set_entry_in_progress(index: Option<Index>) {
    IN_PROGRESS.set(index);
}

pub(crate) fn entry_in_progress() -> Option<Index> {
    IN_PROGRESS.get()
}

/// The purpose for which the machine is locked.
#[derive(Clone, Copy)]
pub(crate) enum Holder {
    Request,
    Read,
    Snapshot,
    Restore,
    Program,
}

/// What the log says that a machine is busy with, by the discriminant of its [`Holder`].
const ACTIVITIES: [&str; 5] = [
    "a request",
    "a query or a read",
    "the encoding of a snapshot",
    "the restoring of a snapshot",
    "the program's own code in `with_machine`",
];

/// The number of low bits of [`LastHolder`] that have the holder.
const HOLDER_BITS: u32 = 3;

/// The last holder, and above it the number of times that the lock was taken. It changes only under
/// that lock.
#[derive(Default)]
pub(crate) struct LastHolder(AtomicU64);

impl LastHolder {
    pub(crate) fn record(&self, holder: Holder) {
        let count = self.0.load(Relaxed) >> HOLDER_BITS;
        self.0.store(((count + 1) << HOLDER_BITS) | holder as u64, Relaxed);
    }

    /// The number of the last use of the machine, and its purpose in words.
    pub(crate) fn activity(&self) -> (u64, &'static str) {
        let word = self.0.load(Relaxed);
        (word >> HOLDER_BITS, ACTIVITIES[(word % (1 << HOLDER_BITS)) as usize])
    }
}
