//! The members of a cluster with the ids that operators use, and their form in Raft's log.
//!
//! A server has two names. The operator chooses its *id*, and Raft gives it a *number*, which is
//! its position in the list of members. Removed servers stay in that list, so numbers never shift.

use std::collections::BTreeMap;
use std::fmt;

use raft::ServerId;
use raft::consensus::{Member, MemberKind};
use serde::{Deserialize, Serialize};

/// A member or former member of a cluster.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Peer {
    /// Raft's number of the server.
    pub number: u32,
    /// Ids start at 1. This is 0 if the log entry gives no id.
    pub id: u32,
    /// As in [`Members`](crate::config::Members).
    pub address: String,
    pub role: Role,
}

/// The role of a server in its cluster. A change only ever moves it to a later variant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Receives the log, but does not vote or count towards a majority yet.
    Learner,
    Voter,
    Removed,
}

impl Peer {
    /// Converts Raft's list of members, whose addresses have the form `id=address`.
    pub fn all(list: &[Member]) -> Vec<Peer> {
        list.iter().map(Peer::from_member).collect()
    }

    fn from_member(member: &Member) -> Peer {
        let (id, address) = member.address.split_once('=').unwrap_or(("0", &member.address));
        Peer {
            number: member.id.get() as u32,
            id: id.parse().unwrap_or(0),
            address: address.to_owned(),
            role: match member.kind {
                MemberKind::Voter => Role::Voter,
                MemberKind::Learner => Role::Learner,
                MemberKind::Removed => Role::Removed,
            },
        }
    }

    /// The initial members of a cluster.
    pub fn first(members: &BTreeMap<u32, String>) -> Vec<Peer> {
        (0..)
            .zip(members)
            .map(|(number, (&id, address))| Peer {
                number,
                id,
                address: address.clone(),
                role: Role::Voter,
            })
            .collect()
    }

    /// Whether the server is a voter or a learner.
    pub fn is_member(&self) -> bool {
        self.role != Role::Removed
    }

    /// Converts this peer to an element of Raft's list of members.
    pub(crate) fn to_member(&self) -> Member {
        let kind = match self.role {
            Role::Learner => MemberKind::Learner,
            Role::Voter => MemberKind::Voter,
            Role::Removed => MemberKind::Removed,
        };
        Member { id: ServerId::new(self.number), kind, address: self.to_string() }
    }
}

/// The form `id=address`, as in Raft's list of members.
impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.id, self.address)
    }
}

/// The addresses of the current members, by id.
pub fn present(peers: &[Peer]) -> BTreeMap<u32, String> {
    let present = peers.iter().filter(|peer| peer.is_member());
    present.map(|peer| (peer.id, peer.address.clone())).collect()
}

/// The number of changes that have led to these members, not counting changes of address. Of two
/// lists, the one with more changes is newer.
pub fn changes(peers: &[Peer]) -> usize {
    // A server is added, promoted and removed. Steps that it has skipped count too.
    let steps = peers.iter().map(|peer| match peer.role {
        Role::Learner => 1,
        Role::Voter => 2,
        Role::Removed => 3,
    });
    steps.sum()
}
