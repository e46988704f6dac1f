//! The timers of a run: deadlines of waits, and callbacks.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use slab::Slab;

use super::tasks::Waiter;

pub(crate) type Callback = Box<dyn FnOnce() + Send>;

/// The next timer that is due.
pub(super) enum Due {
    Deadline(Waiter),
    Callback(u64, Callback),
}

/// Stale deadlines are purged only if the heap has more than this many entries.
const DEADLINES_MIN: usize = 256;

/// Timers by the time at which they are due. If two are due at the same time, the one with the
/// lower number fires first.
type Heap<T> = BinaryHeap<Reverse<(u64, u64, T)>>;

pub(super) struct Timers {
    /// The number of timers so far.
    count: u64,
    /// No timer is due before this time.
    soonest: u64,
    /// The deadlines of waits. Most waits end sooner, so nearly all deadlines are stale. They are
    /// in a heap of their own, so that callbacks are found quickly.
    deadlines: Heap<Waiter>,
    /// Stale deadlines are purged when the heap grows beyond this size.
    deadlines_max: usize,
    /// The time at which each of `callbacks` is due.
    calls: Heap<usize>,
    callbacks: Slab<Callback>,
}

impl Timers {
    pub(super) fn new() -> Timers {
        Timers {
            count: 0,
            soonest: u64::MAX,
            deadlines: Heap::new(),
            deadlines_max: DEADLINES_MIN,
            calls: Heap::new(),
            callbacks: Slab::new(),
        }
    }

    /// Registers a new timer that is due at `at`, and returns its number.
    #[inline]
    fn number(&mut self, at: u64) -> u64 {
        self.soonest = self.soonest.min(at);
        self.count += 1;
        self.count - 1
    }

    /// Adds a deadline. `is_current` returns whether a waiter's wait is still the current one of
    /// its task.
    #[inline]
    pub(super) fn add_deadline(
        &mut self,
        at: u64,
        waiter: Waiter,
        is_current: impl Fn(&Waiter) -> bool,
    ) {
        let number = self.number(at);
        self.deadlines.push(Reverse((at, number, waiter)));
        // Stale deadlines stay in the heap until there are too many of them.
        if self.deadlines.len() > self.deadlines_max {
            self.deadlines.retain(|Reverse((.., waiter))| is_current(waiter));
            self.deadlines_max = (2 * self.deadlines.len()).max(DEADLINES_MIN);
        }
    }

    pub(super) fn add_callback(&mut self, at: u64, callback: Callback) {
        let number = self.number(at);
        self.calls.push(Reverse((at, number, self.callbacks.insert(callback))));
    }

    /// The time of the next timer, and whether it is a deadline.
    #[inline]
    fn next(&self) -> Option<(u64, bool)> {
        let deadline = self.deadlines.peek().map(|Reverse((at, number, _))| (*at, *number));
        let call = self.calls.peek().map(|Reverse((at, number, _))| (*at, *number));
        match (deadline, call) {
            (Some(deadline), Some(call)) if call < deadline => Some((call.0, false)),
            (Some((at, _)), _) => Some((at, true)),
            (None, call) => call.map(|(at, _)| (at, false)),
        }
    }

    /// Removes the next timer if it is due.
    #[inline]
    pub(super) fn take_due(&mut self, now: u64) -> Option<Due> {
        // Nearly all calls return here.
        if now < self.soonest {
            return None;
        }
        let (at, is_deadline) = self.next()?;
        if at > now {
            self.soonest = at;
            return None;
        }
        if is_deadline {
            let Reverse((.., waiter)) = self.deadlines.pop()?;
            return Some(Due::Deadline(waiter));
        }
        let Reverse((_, number, callback)) = self.calls.pop()?;
        Some(Due::Callback(number, self.callbacks.remove(callback)))
    }

    /// The time of the next relevant timer. Removes deadlines whose wait has ended.
    pub(super) fn next_due(&mut self, is_waiting: impl Fn(Waiter) -> bool) -> Option<u64> {
        while let Some((at, is_deadline)) = self.next() {
            let is_stale = |Reverse((.., waiter)): &Reverse<(_, _, Waiter)>| !is_waiting(*waiter);
            if !is_deadline || !self.deadlines.peek().is_some_and(is_stale) {
                return Some(at);
            }
            self.deadlines.pop();
        }
        None
    }

    /// Removes all timers. Returns the callbacks, which the caller must drop.
    pub(super) fn take_callbacks(&mut self) -> Vec<Callback> {
        self.deadlines.clear();
        self.calls.clear();
        std::mem::take(&mut self.callbacks).into_iter().map(|(_, callback)| callback).collect()
    }
}
