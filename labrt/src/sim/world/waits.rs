//! Blocks and wakes tasks, on behalf of locks, channels, sleeps and the like.
//!
//! A task waits in three steps. It gets a [`Waiter`] from [`World::begin_wait`], stores it where
//! another task or a timer callback will find it, and calls [`World::block`] before it suspends
//! itself. A waiter stands for that one wait, so waking it after the wait has ended does nothing.

use super::World;
use super::tasks::{State, Waiter};
use crate::line::Line;
use crate::time::Instant;
use crate::wait::Wait;

impl World {
    /// Starts a wait of the running task. The returned waiter can end it.
    #[inline]
    pub(crate) fn begin_wait(&mut self) -> Waiter {
        self.tasks.begin_wait()
    }

    /// Marks the running task as blocked until its waiter is woken or its clock shows `deadline`.
    #[inline]
    pub(in crate::sim) fn block(
        &mut self,
        waiter: Waiter,
        wait: Wait,
        at: Line,
        deadline: Option<Instant>,
    ) {
        if let Some(deadline) = deadline {
            let due_at = self.virtual_time_of(deadline).max(self.now);
            self.timers.add_deadline(due_at, waiter, |other| self.tasks.is_latest_wait(*other));
        }

        // If the node crashes at this point, the executor kills the task once it has suspended.
        self.count_down_to_crash();
        self.tasks[waiter.slot].state = State::Blocked { wait, since: self.now, at };
    }

    /// Whether any of these waiters is still blocked.
    pub(crate) fn any_waiting(&self, waiters: &[Waiter]) -> bool {
        waiters.iter().any(|waiter| self.tasks.is_waiting(*waiter))
    }

    /// Ends the wait of `waiter`. Returns false if it had already ended.
    #[inline]
    pub(crate) fn wake(&mut self, waiter: Waiter) -> bool {
        if !self.tasks.is_waiting(waiter) {
            return false;
        }
        self.make_ready(waiter.slot);
        true
    }

    /// Wakes one of the waiters, chosen by the seed. Removes waiters whose wait has already ended.
    pub(crate) fn wake_one(&mut self, waiters: &mut Vec<Waiter>) {
        while !waiters.is_empty() {
            let index = self.choose_waiter(waiters.len());
            let waiter = waiters.swap_remove(index);
            if self.wake(waiter) {
                return;
            }
        }
    }

    /// Wakes all of the waiters, and empties the list.
    pub(crate) fn wake_all(&mut self, waiters: &mut Vec<Waiter>) {
        for waiter in waiters.drain(..) {
            self.wake(waiter);
        }
    }
}
