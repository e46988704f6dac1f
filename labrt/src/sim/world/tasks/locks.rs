//! Tracks which simulated task holds which lock, in order to detect and explain deadlocks.
//!
//! A lock is identified by its address, which cannot change while it is held or awaited. Few locks
//! are held at a time, so they are kept in one list, which is searched linearly.

use super::Tasks;
use crate::line::Line;
use crate::sim::ids::{NodeId, TaskSlot};

/// A lock that a task holds.
#[derive(Clone, Copy)]
pub(in crate::sim) struct HeldLock {
    pub(super) holder: TaskSlot,
    pub(in crate::sim) address: usize,
    /// The source line that created the lock, by which reports name it.
    pub(in crate::sim) created: Line,
    /// The source line at which the holder took it.
    pub(in crate::sim) taken: Line,
}

impl Tasks {
    /// Records that the running task has taken a lock. Locks of timer callbacks are not recorded.
    #[inline]
    pub(crate) fn record_lock(&mut self, address: usize, created: Line, taken: Line) {
        if let Some(holder) = self.running_slot {
            self.held_locks.push(HeldLock { holder, address, created, taken });
        }
    }

    #[inline]
    pub(crate) fn record_unlock(&mut self, address: usize) {
        // Nearly always, the last lock that was taken is released first.
        if self.held_locks.last().is_some_and(|lock| lock.address == address) {
            self.held_locks.pop();
        } else {
            self.record_unlock_out_of_order(address);
        }
    }

    #[cold]
    fn record_unlock_out_of_order(&mut self, address: usize) {
        if let Some(position) = self.held_locks.iter().rposition(|lock| lock.address == address) {
            self.held_locks.remove(position);
        }
    }

    /// The locks that a task holds.
    pub(in crate::sim) fn held_by(&self, slot: TaskSlot) -> impl Iterator<Item = &HeldLock> {
        self.held_locks.iter().filter(move |lock| lock.holder == slot)
    }

    pub(in crate::sim) fn holds_lock(&self, slot: TaskSlot) -> bool {
        self.held_by(slot).next().is_some()
    }

    /// Whether any task of a node holds a lock.
    pub(in crate::sim) fn node_holds_lock(&self, node: NodeId) -> bool {
        self.held_locks.iter().any(|lock| self[lock.holder].node == node)
    }

    /// The line at which a currently held lock was taken.
    pub(crate) fn taken_at(&self, address: usize) -> Option<Line> {
        self.held_locks.iter().find(|lock| lock.address == address).map(|lock| lock.taken)
    }

    /// The slot of the task that holds a lock.
    pub(in crate::sim) fn holder(&self, address: usize) -> Option<TaskSlot> {
        self.held_locks.iter().find(|lock| lock.address == address).map(|lock| lock.holder)
    }

    /// Whether the running task holds a lock that is taken. For a timer callback, whose locks are
    /// not recorded, that is so if no task holds it.
    pub(crate) fn is_held_by_running_task(&self, address: usize) -> bool {
        self.holder(address) == self.running_slot
    }

    /// The cycle of tasks waiting for each other's locks that would form if the running task waited
    /// for the lock at `address`, if any. It begins with the running task, and each of its tasks
    /// waits for a lock that the next one holds.
    pub(in crate::sim) fn lock_cycle(&self, address: usize) -> Option<Vec<TaskSlot>> {
        let start = self.running_slot?;
        let mut cycle = vec![start];
        let mut awaited_lock = address;
        loop {
            let holder = self.holder(awaited_lock)?;
            if holder == start {
                return Some(cycle);
            }
            if cycle.contains(&holder) {
                return None; // a cycle without the running task has already been reported
            }
            awaited_lock = self[holder].awaited_lock()?;
            cycle.push(holder);
        }
    }
}
