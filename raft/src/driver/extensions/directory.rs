//! How a server finds the other members of a group whose members can change (§6).
//!
//! The log lists the members with their addresses, which Raft does not interpret. Whenever that
//! list changes, the server asks its [`Directory`] for new *client ends*, the handles through which
//! it calls the other servers.

use std::fmt;
use std::sync::Arc;

use labrpc::ClientEnd;

use crate::consensus::{Member, MemberKind, Node};
use crate::driver::shared::State;
use crate::types::{Command, Index};

/// Returns a client end to each of these servers, in the same order.
pub type Connect = Arc<dyn Fn(&[Member]) -> Vec<ClientEnd> + Send + Sync>;

/// Tells a server how to reach the others in a group whose membership can change.
#[derive(Clone)]
pub struct Directory {
    /// The initial membership, which applies until the first change. Leave it empty on a server
    /// that joins an existing group.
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

/// What the driver keeps for a group whose membership can change.
pub(in crate::driver) struct DynamicMembership {
    directory: Directory,
    /// The membership entry for which the current client ends were created, or `None` if they were
    /// created for the initial membership.
    connected_entry: Option<Command>,
}

impl DynamicMembership {
    pub(in crate::driver) fn new(directory: Directory) -> DynamicMembership {
        DynamicMembership { directory, connected_entry: None }
    }
}

impl State {
    /// The members and former members, as the log lists them. Empty if the members are fixed.
    pub(in crate::driver) fn members(&self) -> Vec<Member> {
        let Some(membership) = &self.dynamic_membership else { return Vec::new() };
        latest_members_entry(&self.node)
            .and_then(|entry| Member::decode(entry))
            .unwrap_or_else(|| membership.directory.first.clone())
    }

    /// Whether the membership has changed since the client ends were created.
    pub(in crate::driver) fn has_outdated_peers(&self) -> bool {
        let Some(membership) = &self.dynamic_membership else { return false };

        // This runs after every step, so it compares pointers instead of decoding the entries.
        let latest_entry = latest_members_entry(&self.node);
        let is_unchanged = match (latest_entry, &membership.connected_entry) {
            (Some(entry), Some(before)) => Arc::ptr_eq(entry.shared(), before.shared()),
            (None, None) => true,
            _ => false,
        };
        !is_unchanged
    }

    /// Replaces the client ends after a change of the membership.
    pub(in crate::driver) fn reconnect_to_members(&mut self) {
        let Some(membership) = &mut self.dynamic_membership else { return };
        membership.connected_entry = latest_members_entry(&self.node).cloned();
        self.connect_to_members();
    }

    /// Asks the directory for client ends, and keeps those of the current members. Does nothing if
    /// the members are fixed.
    pub(in crate::driver) fn connect_to_members(&mut self) {
        let Some(membership) = &self.dynamic_membership else { return };
        let members = self.members();

        self.peers.clear();
        let client_ends = (membership.directory.connect)(&members);
        for (member, client_end) in members.iter().zip(client_ends) {
            let id = member.id.get();
            if self.peers.len() <= id {
                self.peers.resize_with(id + 1, || None);
            }
            let is_current = member.kind != MemberKind::Removed;
            self.peers[id] = is_current.then_some(client_end);
        }
    }
}

/// The last membership entry, committed or not. `None` if the membership has never changed.
pub(super) fn latest_members_entry(node: &Node) -> Option<&Command> {
    let beyond_the_log = Index::new(u64::MAX);
    node.members_entry(beyond_the_log)
}
