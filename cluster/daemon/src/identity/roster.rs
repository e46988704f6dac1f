//! The members of a cluster and their addresses, as a server records them in `identity.json`.
//!
//! At first, the file ([`Stored`]) lists only the ids from `--cluster`. Once the running cluster
//! has changed its members, Raft's log is the authority, and the file keeps a copy of the committed
//! list, the [`Roster`]. A server needs that copy before its Raft has started.
//!
//! Two commands with similar names change addresses. `member move` goes through the log, whereas
//! `members` edits the file of a stopped server. Those edits are called *moves* below.
//!
//! # Which address wins
//! A member's address can come from five places. The first one in this table that applies wins:
//!
//! | source | written by | applies |
//! |---|---|---|
//! | `moved` in the file | the command `members`, while all servers are stopped | once the membership has changed, until the log has committed the new address or a later `member move` |
//! | Raft's log | `member add`, `replace` and `move` | while the server runs, from the first change on, committed or not |
//! | `roster` in the file | the server, when a change is committed | at the start; a newer committed list from a running member replaces it |
//! | `--cluster` | the operator | until the membership first changes |
//! | `addresses` in the file | the server, at each start | likewise, if there is no `--cluster`; a running member's list replaces it |
//!
//! Two fallbacks keep a mistyped address from locking a server out. If it cannot listen at its own
//! address, it uses that of its last start (`address` in the file), or the one in `--cluster`. If a
//! peer does not answer at its address, the one from that peer's handshake is tried next.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::stored::Stored;
use crate::peer::{Peer, Role, changes, present};

/// All members and former members of a cluster.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct Roster {
    /// The number of members at the beginning of this server's log, or 0 if the server joined
    /// later.
    pub(crate) first: usize,
    /// The current and former members, indexed by their numbers in Raft.
    pub(crate) peers: Vec<Peer>,
    /// The commit index at which the list was read from the log. 0 if it is not known. If two lists
    /// differ only in an address, this shows which is newer.
    #[serde(default)]
    pub(crate) index: u64,
}

impl Roster {
    /// The roster of a cluster whose membership has never changed.
    pub(crate) fn initial(members: &BTreeMap<u32, String>) -> Roster {
        Roster { first: members.len(), peers: Peer::first(members), index: 0 }
    }
}

/// The members and their addresses.
impl Stored {
    /// The ids of the members with a vote.
    pub(super) fn voters(&self) -> Vec<u32> {
        let Some(Roster { peers, .. }) = &self.roster else { return self.members.clone() };
        peers.iter().filter(|peer| peer.role == Role::Voter).map(|peer| peer.id).collect()
    }

    /// Whether the roster lists this server as a former member.
    pub(crate) fn has_removed(&self, id: u32) -> bool {
        let mut peers = self.roster.iter().flat_map(|roster| &roster.peers);
        peers.any(|peer| peer.id == id && !peer.is_member())
    }

    /// Raft's number of a member.
    pub(super) fn raft_number(&self, id: u32) -> Option<usize> {
        match &self.roster {
            Some(roster) => roster.peers.iter().position(|peer| peer.id == id),
            None => self.members.iter().position(|member| *member == id),
        }
    }

    /// Of two files from one cluster, the one with the higher value has the newer members.
    pub(super) fn membership_changes(&self) -> usize {
        self.roster.as_ref().map_or(0, |roster| changes(&roster.peers))
    }

    /// The roster, with the addresses from the command `members` applied.
    pub(crate) fn roster_with_moves(&self) -> Option<Roster> {
        let mut roster = self.roster.clone()?;
        self.apply_moves(&mut roster.peers);
        Some(roster)
    }

    /// Replaces addresses in the log by those of the command `members`.
    pub(crate) fn apply_moves(&self, peers: &mut [Peer]) {
        for peer in peers {
            if let Some((_, new_address)) = self.moved.get(&peer.id) {
                peer.address.clone_from(new_address);
            }
        }
    }

    /// Drops the addresses from the command `members` that no longer need to override the log.
    /// `others` are the files of the servers that this one has admitted. Call it only when an entry
    /// of the current leader is committed: until then, a change from before the command can still
    /// commit.
    ///
    /// The log may have an address that is neither the old nor the new one. If all other servers
    /// still override it too, it comes from before the command, and the override stays. Otherwise
    /// it comes from a later `member move`, which wins.
    pub(super) fn settle_moves(&mut self, others: &[&Stored]) {
        let committed = self.roster.as_ref().map(|roster| present(&roster.peers));
        self.moved.retain(|id, (old, new)| {
            let Some(in_log) = committed.as_ref().and_then(|committed| committed.get(id)) else {
                return false;
            };
            let all_override = others
                .iter()
                .all(|other| other.moved.get(id).is_some_and(|(_, their_new)| their_new == new));
            let predates_command = in_log == old || all_override;
            in_log != new && predates_command
        });
    }

    /// The addresses of all members at the last start, if the file has them.
    pub(super) fn all_addresses(&self) -> Option<BTreeMap<u32, String>> {
        self.addresses.keys().eq(&self.members).then(|| self.addresses.clone())
    }
}
