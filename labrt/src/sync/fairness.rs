//! Decides when a thread that releases a [`Mutex`](super::Mutex) hands it to one that waits.
//!
//! A loop that unlocks and immediately locks again would win every time, because a waiter needs a
//! moment to wake up. A *handover* cures that, but costs a context switch. If every unlock were
//! one, a lock with hundreds of waiters would never work off its queue. So there is at most one in
//! each [`HANDOVER_INTERVAL`].
//!
//! A thread in [`Condvar::wait`](super::Condvar::wait) counts as a waiter for the whole call,
//! because we cannot see when a notification or a timeout makes it queue for the lock. Until then,
//! it costs each unlock a reading of the clock, but no context switch: a handover to an empty queue
//! is an ordinary unlock.

use std::mem::DropGuard;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::time::Duration;

const HANDOVER_INTERVAL: Duration = Duration::from_millis(1);

/// The threads that wait for one lock.
pub(super) struct Fairness {
    waiters: AtomicU32,
    /// The earliest time for the next handover, in nanoseconds. Only the lock's holder uses it.
    next_handover: AtomicU64,
}

impl Fairness {
    pub(super) const fn new() -> Fairness {
        Fairness { waiters: AtomicU32::new(0), next_handover: AtomicU64::new(0) }
    }

    /// Counts the calling thread as a waiter until the result is dropped.
    pub(super) fn count_waiter(&self) -> impl Sized {
        self.waiters.fetch_add(1, Relaxed);
        DropGuard::new(&self.waiters, |waiters| _ = waiters.fetch_sub(1, Relaxed))
    }

    /// Whether a thread waits for the lock.
    #[inline]
    pub(super) fn has_waiters(&self) -> bool {
        self.waiters.load(Relaxed) > 0
    }

    /// Begins the next interval if the last one is over. If so, the holder should hand the lock
    /// over now.
    pub(super) fn begin_interval(&self) -> bool {
        let now = crate::now();
        let is_over = now.as_nanos() >= self.next_handover.load(Relaxed);
        if is_over {
            self.next_handover.store((now + HANDOVER_INTERVAL).as_nanos(), Relaxed);
        }
        is_over
    }
}
