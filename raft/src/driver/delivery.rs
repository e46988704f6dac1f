//! Delivers committed commands and installed snapshots from the core to the service, in order.
//!
//! Each step sends them itself. The channel has no capacity limit, so the step never waits for the
//! service, which may itself be waiting for Raft. The size of the log bounds the content of the
//! channel: Raft discards an entry only when the service has included it in a snapshot, and an
//! installed snapshot replaces everything before it.

use labrt::channel::{self, ClearableSender, Receiver};

use crate::apply_msg::ApplyMsg;
use crate::consensus::Node;
use crate::types::{Index, IndexRange, Snapshot};

/// The sending end of the apply channel.
pub(super) struct Delivery {
    apply: ClearableSender<ApplyMsg>,
}

impl Delivery {
    /// Creates the apply channel, whose first message is the snapshot from which the server has
    /// started. The receiver is for the service.
    pub(super) fn new(saved_snapshot: Option<Snapshot>) -> (Delivery, Receiver<ApplyMsg>) {
        let (apply, applied) = channel::clearable();
        if let Some(snapshot) = saved_snapshot {
            apply.send(snapshot.into());
        }
        (Delivery { apply }, applied)
    }

    /// Sends the snapshot that one step has installed and the entries that it has committed, except
    /// for membership entries. Returns the index of the last message, if there was any.
    ///
    /// The caller holds Raft's lock, so the messages are in the order of the steps.
    pub(super) fn send(
        &self,
        node: &Node,
        install: Option<Snapshot>,
        committed: Option<IndexRange>,
    ) -> Option<Index> {
        let mut last_sent = None;
        if let Some(snapshot) = install {
            // The snapshot includes whatever is still waiting in the channel.
            self.clear();
            last_sent = Some(snapshot.last.index);
            self.apply.send(snapshot.into());
        }

        for index in committed.into_iter().flatten().filter(|index| !node.is_change(*index)) {
            let entry = node.entry(index).expect("a committed entry is not in the log");
            let command = entry.command.clone();
            self.apply.send(ApplyMsg::Command { index, term: entry.term, command });
            last_sent = Some(index);
        }
        last_sent
    }

    /// Removes all messages that the service has not received. That takes a single step, because
    /// the service could otherwise receive some of them meanwhile, and execute a log with gaps.
    pub(super) fn clear(&self) {
        self.apply.clear();
    }
}

impl From<Snapshot> for ApplyMsg {
    fn from(snapshot: Snapshot) -> ApplyMsg {
        ApplyMsg::Snapshot {
            index: snapshot.last.index,
            term: snapshot.last.term,
            data: snapshot.data,
        }
    }
}
