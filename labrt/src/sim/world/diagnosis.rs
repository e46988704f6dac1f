//! Explains why a run makes no progress.
//!
//! When a run deadlocks or exceeds its time limit, dozens of tasks are blocked, and most of them
//! for good reasons. This module picks the wait that is most likely to be the cause. It also keeps
//! two clues that cannot be reconstructed afterwards: channels that nobody reads, and tasks that
//! held a lock for a long time. Locks and channels are identified by their addresses.

use std::time::Duration;

use super::World;
use super::clock::VirtualTime;
use super::tasks::State;
use crate::line::Line;
use crate::sim::ids::{NodeId, ROOT_TASK, TaskSlot};
use crate::wait::Wait;

/// A channel is reported as unread once its first value has waited this long.
const UNREAD_AFTER: Duration = Duration::from_millis(500);

/// The holder of a lock is reported as slow if another task has waited this long for the lock.
const SLOW_LOCK_WAIT: Duration = Duration::from_millis(100);

/// What a run has to remember in case it gets stuck later.
#[derive(Default)]
pub(super) struct Clues {
    /// The last task that kept another waiting for its lock for a long time.
    slow_holder: Option<BlockedHolder>,
    unread_channels: Vec<UnreadChannel>,
}

/// A task that waits while it holds a lock.
#[derive(Clone, Copy)]
pub(in crate::sim) struct BlockedHolder {
    node: NodeId,
    name: &'static str,
    wait: Wait,
    at: Line,
}

/// What became of the first value that was sent to a channel.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FirstSend {
    Queued,
    /// The send failed, because the channel had no receiver left.
    Refused,
}

/// A channel to which a server has sent a value, and from which no task has received one.
struct UnreadChannel {
    address: usize,
    created: Line,
    sender: NodeId,
    send_line: Line,
    send_time: VirtualTime,
    outcome: FirstSend,
}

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
        let holders = self.tasks.iter().filter_map(|(slot, task)| {
            let State::Blocked { since, .. } = task.state else { return None };
            let lock = self.tasks.held_by(slot).find(|lock| self.lock_waiters(lock.address) > 0)?;
            Some((since, slot, lock))
        });
        let (since, slot, lock) = holders.min_by_key(|&(since, slot, _)| (since, slot))?;
        if self.time_since(since) < min_wait {
            return None;
        }

        let State::Blocked { wait, at, .. } = self.tasks[slot].state else { return None };
        Some(format!(
            "{} {} at {at} since {:.3} s and holds the lock of {}, for which {} tasks wait",
            self.describe_task(slot),
            self.describe_wait(wait),
            since.since_start().as_secs_f64(),
            lock.created,
            self.lock_waiters(lock.address)
        ))
    }

    /// The number of tasks that wait for the lock at `address`.
    fn lock_waiters(&self, address: usize) -> usize {
        self.tasks.iter().filter(|(_, task)| task.awaited_lock() == Some(address)).count()
    }

    /// Describes the oldest handler of a request among those that have been blocked for `min_wait`.
    fn describe_unanswered_request(&self, min_wait: Duration) -> Option<String> {
        let handlers = self.tasks.iter().filter(|(_, task)| task.is_from_callback);
        let (_, oldest_wait) = handlers
            .filter_map(|(slot, task)| {
                Some((task.number, self.describe_long_wait(slot, min_wait)?))
            })
            .min()?;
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
        Some(format!("{task} {} at {at} since {seconds:.3} s", self.describe_wait(wait)))
    }

    fn time_since(&self, earlier: VirtualTime) -> Duration {
        Duration::from_nanos(self.now.nanos_since(earlier))
    }

    // ---- unread channels -----------------------------------------------------------------------

    /// Records the first value that is sent to a channel, unless the test itself sends it.
    #[cold]
    pub(crate) fn record_first_send(
        &mut self,
        address: usize,
        created: Line,
        send_line: Line,
        outcome: FirstSend,
    ) {
        let Some(sender) = self.tasks.running_task().map(|task| task.node) else { return };
        if sender == NodeId::TEST {
            return;
        }

        // Refused sends are never removed from the list, so keep only one of each origin.
        let has_same_origin =
            |other: &UnreadChannel| other.created == created && other.sender == sender;
        if outcome == FirstSend::Refused && self.clues.unread_channels.iter().any(has_same_origin) {
            return;
        }

        let send_time = self.now;
        let channel = UnreadChannel { address, created, sender, send_line, send_time, outcome };
        self.clues.unread_channels.push(channel);
    }

    /// Forgets a channel's queued first value, because it has been received or never will be.
    #[cold]
    pub(crate) fn forget_first_send(&mut self, address: usize) {
        self.clues
            .unread_channels
            .retain(|channel| channel.address != address || channel.outcome == FirstSend::Refused);
    }

    /// Describes the first channel of a running server from which no task has ever received.
    pub(in crate::sim) fn describe_unread_channel(&self) -> Option<String> {
        let channel = self.clues.unread_channels.iter().find(|channel| {
            let sender_has_tasks = self.tasks.iter().any(|(_, task)| task.node == channel.sender);
            let is_overdue = self.time_since(channel.send_time) >= UNREAD_AFTER;
            sender_has_tasks && (channel.outcome == FirstSend::Refused || is_overdue)
        })?;

        let UnreadChannel { created, send_line, .. } = channel;
        let node = self.nodes.name(channel.sender);
        let seconds = channel.send_time.since_start().as_secs_f64();
        let problem = match channel.outcome {
            FirstSend::Queued => "never receives from",
            FirstSend::Refused => "has dropped the receiver of",
        };
        Some(format!(
            "{node} {problem} the channel created at {created}; it first sent to that channel at \
             {seconds:.3} s, from {send_line}"
        ))
    }

    // ---- slow holders of locks -----------------------------------------------------------------

    /// The task that holds a lock, if it waits for something itself.
    pub(in crate::sim) fn blocked_holder(&self, address: usize) -> Option<BlockedHolder> {
        let task = &self.tasks[self.tasks.holder(address)?];
        let State::Blocked { wait, at, .. } = task.state else { return None };
        Some(BlockedHolder { node: task.node, name: task.name, wait, at })
    }

    /// Records that the running task has waited for `holder`'s lock from `since` until now.
    pub(in crate::sim) fn record_lock_wait(&mut self, holder: BlockedHolder, since: VirtualTime) {
        if self.time_since(since) >= SLOW_LOCK_WAIT {
            self.clues.slow_holder = Some(holder);
        }
    }

    /// Describes the last task that kept another waiting for [`SLOW_LOCK_WAIT`], and what it was
    /// waiting for itself.
    pub(in crate::sim) fn describe_slow_holder(&self) -> Option<String> {
        let BlockedHolder { node, name, wait, at } = self.clues.slow_holder?;
        Some(format!("{}/{name} {wait} at {at}", self.nodes.name(node)))
    }
}
