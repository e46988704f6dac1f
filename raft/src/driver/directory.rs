//! How a server finds the other members of a group whose members can change (§6).

use std::fmt;
use std::sync::Arc;

use labrpc::ClientEnd;

use crate::consensus::Member;
use crate::types::Command;

/// Returns a client end to each of these servers, in the same order.
pub type Connect = Arc<dyn Fn(&[Member]) -> Vec<ClientEnd> + Send + Sync>;

/// How a server finds the others if the members of its group can change.
#[derive(Clone)]
pub struct Directory {
    /// The members at the beginning of the log. They count until the first change. Empty on a
    /// server that joins an existing group.
    pub first: Vec<Member>,
    /// Called at the start and after each change, with all members and all former ones. Raft's lock
    /// is held, so it must not block.
    pub connect: Connect,
}

impl fmt::Debug for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Directory").field("first", &self.first).finish_non_exhaustive()
    }
}

/// The members that the client ends belong to.
pub(super) struct Known {
    pub(super) directory: Directory,
    /// The entry with them. `None`: there was no change yet.
    pub(super) entry: Option<Command>,
}

impl Known {
    pub(super) fn new(directory: Directory) -> Known {
        Known { directory, entry: None }
    }
}
