//! Delivers committed commands and installed snapshots from the core to the service, in order.
//!
//! Each step sends them itself. The channel has no capacity limit, so the step never waits for the
//! service, which may itself be waiting for Raft. The size of the log bounds the content of the
//! channel: Raft discards an entry only when the service has included it in a snapshot, and an
//! installed snapshot replaces everything before it.

use labrt::channel::{self, Receiver, Sender};

use crate::apply_msg::ApplyMsg;
use crate::consensus::Node;
use crate::types::{Index, IndexRange, Snapshot};

/// The sending end of the apply channel.
pub(super) struct Delivery {
    apply: Sender<ApplyMsg>,
    /// The receiving end, used to remove messages that the service has not received yet.
    undelivered: Receiver<ApplyMsg>,
}

impl Delivery {
    pub(super) fn new() -> (Delivery, Receiver<ApplyMsg>) {
        let (apply, applied) = channel::unbounded();
        (Delivery { apply, undelivered: applied.clone() }, applied)
    }

    /// Sends the entries that one step has committed, except for changes of the members. The caller
    /// holds the lock of the core, so the messages are in the order of the steps.
    pub(super) fn send(
        &self,
        node: &Node,
        install: Option<Snapshot>,
        committed: Option<IndexRange>,
    ) -> Option<Index> {
        let mut last = None;
        if let Some(snapshot) = install {
            self.clear();
            last = Some(snapshot.last.index);
            self.send_one(snapshot.into());
        }
        for index in committed.into_iter().flatten().filter(|index| !node.is_change(*index)) {
            let entry = node.entry(index).expect("a committed entry is not in the log");
            let command = entry.command.clone();
            self.send_one(ApplyMsg::Command { index, term: entry.term, command });
            last = Some(index);
        }
        last
    }

    fn send_one(&self, message: ApplyMsg) {
        let _ = self.apply.send(message); // this end has a receiver, too
    }

    /// Removes all messages that the service has not received.
    pub(super) fn clear(&self) {
        while self.undelivered.try_recv().is_ok() {}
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
