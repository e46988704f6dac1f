//! The timers of a run: the deadlines of waits, and callbacks.
//!
//! Timers fire in order of their time, and those with the same time in order of creation. They are
//! never cancelled. If a wait ends early, as most do, its deadline merely becomes *stale*, and is
//! discarded when it reaches the top of its heap or when the heap has grown too large.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use slab::Slab;

use super::clock::VirtualTime;
use super::tasks::Waiter;

pub(crate) type Callback = Box<dyn FnOnce() + Send>;

/// A timer whose time has come.
pub(super) enum Due {
    /// The deadline of a wait, which may already have ended.
    Deadline(Waiter),
    /// A callback, with the number that identifies it in the trace.
    Callback { number: u64, callback: Callback },
}

/// Stale deadlines are purged only if the heap has more than this many entries.
const MIN_PURGE_THRESHOLD: usize = 256;

/// An entry of a heap. The order of the fields determines the order in which timers fire.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Timer<T> {
    due_at: VirtualTime,
    /// The position in the order of creation, among timers of both kinds.
    number: u64,
    target: T,
}

impl<T> Timer<T> {
    #[inline]
    fn fires_before<U>(&self, other: &Timer<U>) -> bool {
        (self.due_at, self.number) < (other.due_at, other.number)
    }
}

type MinHeap<T> = BinaryHeap<Reverse<T>>;

/// Which of the two heaps a timer is in.
#[derive(Clone, Copy)]
enum Kind {
    Deadline,
    Callback,
}

/// All pending timers. Each kind has its own heap, so that stale deadlines do not slow down
/// callbacks.
pub(super) struct Timers {
    next_number: u64,
    /// No timer is due before this time, so until then the heaps need not be consulted.
    idle_until: VirtualTime,
    deadlines: MinHeap<Timer<Waiter>>,
    /// Stale deadlines are purged when the heap grows beyond this size.
    purge_threshold: usize,
    /// The target of each timer is a key of `callbacks`.
    callback_timers: MinHeap<Timer<usize>>,
    callbacks: Slab<Callback>,
}

impl Timers {
    pub(super) fn new() -> Timers {
        Timers {
            next_number: 0,
            idle_until: VirtualTime::MAX,
            deadlines: MinHeap::new(),
            purge_threshold: MIN_PURGE_THRESHOLD,
            callback_timers: MinHeap::new(),
            callbacks: Slab::new(),
        }
    }

    /// Accounts for a new timer, and returns its number.
    #[inline]
    fn register(&mut self, due_at: VirtualTime) -> u64 {
        self.idle_until = self.idle_until.min(due_at);
        let number = self.next_number;
        self.next_number += 1;
        number
    }

    /// Adds a deadline. `is_current` returns whether a waiter's wait is still the latest one of its
    /// task, and thereby decides which deadlines survive a purge.
    #[inline]
    pub(super) fn add_deadline(
        &mut self,
        due_at: VirtualTime,
        waiter: Waiter,
        is_current: impl Fn(&Waiter) -> bool,
    ) {
        let number = self.register(due_at);
        self.deadlines.push(Reverse(Timer { due_at, number, target: waiter }));

        // The heap must double between two purges, which keeps their amortised cost constant.
        if self.deadlines.len() > self.purge_threshold {
            self.deadlines.retain(|Reverse(timer)| is_current(&timer.target));
            self.purge_threshold = (2 * self.deadlines.len()).max(MIN_PURGE_THRESHOLD);
        }
    }

    pub(super) fn add_callback(&mut self, due_at: VirtualTime, callback: Callback) {
        let number = self.register(due_at);
        let target = self.callbacks.insert(callback);
        self.callback_timers.push(Reverse(Timer { due_at, number, target }));
    }

    /// The time and kind of the timer that fires next, even if it is stale.
    #[inline]
    fn peek(&self) -> Option<(VirtualTime, Kind)> {
        let deadline = self.deadlines.peek().map(|Reverse(timer)| timer);
        if let Some(Reverse(callback)) = self.callback_timers.peek()
            && deadline.is_none_or(|deadline| callback.fires_before(deadline))
        {
            return Some((callback.due_at, Kind::Callback));
        }
        deadline.map(|deadline| (deadline.due_at, Kind::Deadline))
    }

    /// Removes the next timer if it is due.
    #[inline]
    pub(super) fn take_due(&mut self, now: VirtualTime) -> Option<Due> {
        // Nearly all calls return here.
        if now < self.idle_until {
            return None;
        }

        let (due_at, kind) = self.peek()?;
        if due_at > now {
            self.idle_until = due_at;
            return None;
        }

        match kind {
            Kind::Deadline => {
                let Reverse(timer) = self.deadlines.pop()?;
                Some(Due::Deadline(timer.target))
            }
            Kind::Callback => {
                let Reverse(timer) = self.callback_timers.pop()?;
                let callback = self.callbacks.remove(timer.target);
                Some(Due::Callback { number: timer.number, callback })
            }
        }
    }

    /// Discards timers up to the first that is not stale, and returns when that one is due.
    pub(super) fn skip_stale(
        &mut self,
        is_waiting: impl Fn(Waiter) -> bool,
    ) -> Option<VirtualTime> {
        while let Some((due_at, kind)) = self.peek() {
            let is_stale = matches!(kind, Kind::Deadline)
                && self.deadlines.peek().is_some_and(|Reverse(timer)| !is_waiting(timer.target));
            if !is_stale {
                return Some(due_at);
            }
            self.deadlines.pop();
        }
        None
    }

    /// Removes all timers. Returns the callbacks, because their destructors are user code, which
    /// must not run while the simulation's state is borrowed.
    pub(super) fn take_callbacks(&mut self) -> Vec<Callback> {
        self.deadlines.clear();
        self.callback_timers.clear();
        std::mem::take(&mut self.callbacks).into_iter().map(|(_, callback)| callback).collect()
    }
}
