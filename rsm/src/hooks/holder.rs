//! Tells a server's monitoring what holds the machine's lock, so that it can name a stuck machine.
//!
//! Reading the clock at every lock would cost too much. So each holder only takes a new number, and
//! the monitoring notices when that stays the same.

use std::sync::atomic::Ordering::Relaxed;

use labrt::fine::AtomicU64;

use crate::{Rsm, StateMachine};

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
pub(super) struct LastHolder(AtomicU64);

impl LastHolder {
    pub(super) fn record(&self, holder: Holder) {
        let count = self.0.load(Relaxed) >> HOLDER_BITS;
        self.0.store(((count + 1) << HOLDER_BITS) | holder as u64, Relaxed);
    }
}

impl<M: StateMachine> Rsm<M> {
    /// What the machine is busy with, if anything, and a number that is different for every use of
    /// the machine. Does not wait.
    #[doc(hidden)] // for the server framework
    pub fn machine_activity(&self) -> Option<(u64, &'static str)> {
        if self.shared.machine.try_lock().is_some() {
            return None;
        }
        let word = self.shared.hooks.last_holder.0.load(Relaxed);
        Some((word >> HOLDER_BITS, ACTIVITIES[(word % (1 << HOLDER_BITS)) as usize]))
    }
}
