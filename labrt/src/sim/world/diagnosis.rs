//! Explains why a run makes no progress.
//!
//! When a run deadlocks or exceeds its time limit, dozens of tasks are blocked, and most of them
//! for good reasons. This module picks the wait that is most likely to be the cause. Its
//! description becomes the beginning of the failure's message. Locks are identified by address.

use std::time::Duration;

use super::World;
use super::clock::VirtualTime;
use super::tasks::{HeldLock, State};
use crate::line::Place;
use crate::sim::ids::{ROOT_TASK, TaskSlot};
use crate::wait::Wait;

impl World {
    /// Describes the most likely reason why the run is stuck. In order of preference, that is a
    /// blocked task whose lock others need, a request that a server has not answered, or whatever
    /// the test itself is waiting for. Only waits that have lasted for `min_wait` count.
    pub(super) fn diagnose(&self, min_wait: Duration) -> Option<String> {
        if let Some(holder) = self.describe_blocked_holder(min_wait) {
            return Some(holder);
        }

        let wait = self
            .describe_unanswered_request(min_wait)
            .or_else(|| self.describe_test_wait(min_wait))
            // If there is no long wait, the test must be repeating a short one.
            .or_else(|| self.describe_test_wait(Duration::ZERO));
        match (self.describe_unread_channel(), wait) {
            (Some(channel), Some(wait)) => Some(format!("{channel}; {wait}")),
            (channel, wait) => channel.or(wait),
        }
    }

    /// Describes the task that has been blocked the longest while it holds a lock that others need.
    /// This finds deadlocks that involve channels as well as locks, and so are not a cycle of
    /// locks.
    fn describe_blocked_holder(&self, min_wait: Duration) -> Option<String> {
        let (slot, lock) = self.longest_blocked_holder()?;
        let State::Blocked { wait, since, at } = self.tasks[slot].state else { return None };
        if self.time_since(since) < min_wait {
            return None;
        }

        Some(format!(
            "{} {} at {} since {:.3} s and holds {}, for which {} tasks wait",
            self.describe_task(slot),
            self.describe_wait(wait),
            Place(at),
            since.since_start().as_secs_f64(),
            Place(lock.created).lock_name(),
            self.lock_waiters(lock.address)
        ))
    }

    /// Of the blocked tasks that hold a lock for which others wait, finds the one that blocked
    /// first. Returns it with that lock.
    fn longest_blocked_holder(&self) -> Option<(TaskSlot, &HeldLock)> {
        let holders = self.tasks.iter().filter_map(|(slot, task)| {
            let State::Blocked { since, .. } = task.state else { return None };
            let lock = self.tasks.held_by(slot).find(|lock| self.lock_waiters(lock.address) > 0)?;
            Some((since, slot, lock))
        });
        let (_, slot, lock) = holders.min_by_key(|&(since, ..)| since)?;
        Some((slot, lock))
    }

    /// The number of tasks that wait for the lock at `address`.
    fn lock_waiters(&self, address: usize) -> usize {
        self.tasks.iter().filter(|(_, task)| task.awaited_lock() == Some(address)).count()
    }

    /// Describes the oldest handler of a request among those that have been blocked for `min_wait`.
    fn describe_unanswered_request(&self, min_wait: Duration) -> Option<String> {
        // The network delivers each request in a timer callback, which spawns the handler.
        let mut handlers: Vec<_> =
            self.tasks.iter().filter(|(_, task)| task.is_from_callback).collect();
        handlers.sort_by_key(|(_, task)| task.number);

        let oldest_wait =
            handlers.iter().find_map(|&(slot, _)| self.describe_long_wait(slot, min_wait))?;
        Some(format!("a request is not answered: {oldest_wait}"))
    }

    /// Describes what the test is waiting for. If it is joining a task, describes that task's wait.
    fn describe_test_wait(&self, min_wait: Duration) -> Option<String> {
        let mut slot = self.tasks.slot_of(ROOT_TASK)?;
        while let State::Blocked { wait: Wait::Join { task: Some(number) }, .. } =
            self.tasks[slot].state
        {
            slot = self.tasks.slot_of(number)?;
        }
        self.describe_long_wait(slot, min_wait)
    }

    /// Describes a task that has been blocked for `min_wait`: on what, where and since when. Sleeps
    /// and pauses do not count, because they end by themselves.
    fn describe_long_wait(&self, slot: TaskSlot, min_wait: Duration) -> Option<String> {
        let State::Blocked { wait, since, at } = self.tasks[slot].state else { return None };
        if self.time_since(since) < min_wait || matches!(wait, Wait::Sleep | Wait::Pause) {
            return None;
        }

        let task = self.describe_task(slot);
        let seconds = since.since_start().as_secs_f64();
        Some(format!("{task} {} at {} since {seconds:.3} s", self.describe_wait(wait), Place(at)))
    }

    pub(super) fn time_since(&self, earlier: VirtualTime) -> Duration {
        Duration::from_nanos(self.now.nanos_since(earlier))
    }
}
