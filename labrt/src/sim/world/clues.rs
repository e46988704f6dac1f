//! Remembers two common mistakes while a run goes on, in case it fails later.
//!
//! A server may send to a channel that nobody reads, such as Raft's apply channel, or wait for
//! something while it holds a lock. Neither is a failure in itself, but either may explain one, and
//! neither can be reconstructed afterwards. Locks and channels are identified by their addresses.

use std::time::Duration;

use super::World;
use super::clock::VirtualTime;
use super::tasks::State;
use crate::line::{Line, Place};
use crate::sim::ids::NodeId;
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

        let created = Place(channel.created);
        let send_line = Place(channel.send_line);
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
        Some(format!("{}/{name} {wait} at {}", self.nodes.name(node), Place(at)))
    }
}
