//! Messages from Raft to the service above it.

use std::sync::Arc;

use crate::types::{Command, Index, Term};

/// One message on the apply channel. Each command comes once, in index order. A snapshot replaces
/// everything up to its index; the next command is the one after that index (§7).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ApplyMsg {
    /// A committed entry, with the term in which it was proposed.
    Command { index: Index, term: Term, command: Command },
    /// A snapshot from the leader, sent because this server lagged behind, or the one on the disk
    /// after a restart. The service replaces its state by the snapshot.
    Snapshot {
        /// The last index that the snapshot includes.
        index: Index,
        term: Term,
        /// The bytes that the service of some server passed to
        /// [`Raft::snapshot`](crate::Raft::snapshot).
        data: Arc<Vec<u8>>,
    },
}

impl ApplyMsg {
    /// The last index that the service's state includes after this message.
    pub fn index(&self) -> Index {
        match self {
            ApplyMsg::Command { index, .. } | ApplyMsg::Snapshot { index, .. } => *index,
        }
    }
}
