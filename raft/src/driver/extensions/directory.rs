//! How a server finds the other members of a group whose members can change (§6).

use std::fmt;
use std::sync::Arc;

use labrpc::ClientEnd;

use crate::consensus::Member;
use crate::types::Command;

/// Returns a client end to each of these servers, in the same order.
pub type Connect = Arc<dyn Fn(&[Member]) -> Vec<ClientEnd> + Send + Sync>;

/// Tells a server how to reach the others in a group whose membership can change.
#[derive(Clone)]
pub struct Directory {
    /// The initial membership, which applies until the first change. Leave it empty on a server
    /// that joins an existing group.
    ///
    /// **Also leave it empty on a founder whose disk was replaced**, once the membership has
    /// changed. An empty disk knows only this list, so a server that is alone in it, or a majority
    /// together with other empty ones, can elect itself beside the real group and lose entries.
    pub first: Vec<Member>,
    /// Called at startup and after each change, with all current and former members. It runs under
    /// Raft's lock, so it must not block.
    pub connect: Connect,
}

impl fmt::Debug for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Directory").field("first", &self.first).finish_non_exhaustive()
    }
}

/// The membership for which the current client ends were created.
pub(in crate::driver) struct Known {
    pub(in crate::driver) directory: Directory,
    /// The entry that defines that membership, or `None` before the first change.
    pub(in crate::driver) entry: Option<Command>,
}
