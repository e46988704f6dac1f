//! What drivers, tests and checkers can see of a server. No rule of Raft is here.

use std::sync::Arc;

use super::{Config, Node, Role, RoleKind};
use crate::messages::VoteKind;
use crate::types::{Entry, Index, LogPosition, ServerId, Snapshot, Term};

/// The leader's knowledge about one follower: Figure 2's volatile state on leaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ProgressView {
    /// "matchIndex".
    pub matched: Index,
    /// "nextIndex".
    pub next: Index,
    /// Whether entries, a probe or a snapshot are in flight.
    pub outstanding: bool,
}

/// The state of one server in numbers, for logs, tests and checkers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct View {
    pub id: ServerId,
    pub role: RoleKind,
    /// "currentTerm".
    pub term: Term,
    /// "votedFor".
    pub voted_for: Option<ServerId>,
    /// "commitIndex".
    pub commit: Index,
    /// "lastApplied".
    pub applied: Index,
    pub base: LogPosition,
    /// The end of the log.
    pub last: LogPosition,
}

impl Node {
    /// This server.
    #[inline]
    pub fn id(&self) -> ServerId {
        self.config.id
    }

    /// The configuration from the start of the server.
    #[inline]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The role in [`term`](Node::term).
    #[inline]
    pub fn role(&self) -> RoleKind {
        match &self.role {
            Role::Follower(_) => RoleKind::Follower,
            Role::Candidate(candidate) if candidate.kind == VoteKind::PreVote => {
                RoleKind::PreCandidate
            }
            Role::Candidate(_) => RoleKind::Candidate,
            Role::Leader(_) => RoleKind::Leader,
        }
    }

    /// Whether this server believes that it leads.
    #[inline]
    pub fn is_leader(&self) -> bool {
        self.role() == RoleKind::Leader
    }

    /// The leader of the current term, if it is known.
    #[inline]
    pub fn leader(&self) -> Option<ServerId> {
        match &self.role {
            Role::Follower(follower) => follower.leader,
            Role::Candidate(_) => None,
            Role::Leader(_) => Some(self.config.id),
        }
    }

    /// "currentTerm".
    #[inline]
    pub fn term(&self) -> Term {
        self.durable.term()
    }

    /// "votedFor".
    #[inline]
    pub fn voted_for(&self) -> Option<ServerId> {
        self.durable.voted_for()
    }

    /// "commitIndex".
    #[inline]
    pub fn commit(&self) -> Index {
        self.commit
    }

    /// "lastApplied": the highest index handed out in [`Effects`](super::Effects).
    #[inline]
    pub fn applied(&self) -> Index {
        self.applied
    }

    /// The position before the first entry of the log: the end of the snapshot.
    #[inline]
    pub fn base(&self) -> LogPosition {
        self.durable.log().base()
    }

    /// The position of the last entry. If the log is empty, the base.
    #[inline]
    pub fn last(&self) -> LogPosition {
        self.durable.log().last()
    }

    /// The entry at `index`; `None` if it is in the snapshot or does not exist.
    #[inline]
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.durable.log().entry(index)
    }

    /// The term of the entry at `index`, which may be the base.
    #[inline]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.durable.log().term_at(index)
    }

    /// All entries after the base, with their indexes.
    pub fn entries(&self) -> impl Iterator<Item = (Index, &Entry)> {
        self.durable.log().iter()
    }

    /// The snapshot, if there is one; it ends at the base.
    #[inline]
    pub fn snapshot(&self) -> Option<&Snapshot> {
        self.durable.snapshot()
    }

    /// Gives the data of the snapshot away, for a driver that can read it from its disk again. From
    /// then on, the snapshot has no data, also in requests: the driver adds the data to them.
    pub fn release_snapshot(&mut self) -> Arc<Vec<u8>> {
        self.durable.release_snapshot()
    }

    /// The last index of the log that is on the disk, as far as the driver has reported it.
    #[inline]
    pub fn durable_last(&self) -> Index {
        if self.config.delayed_saves { self.durable.durable_last() } else { self.last().index }
    }

    /// On a leader: the state of a follower, as far as it is known.
    #[inline]
    pub fn progress(&self, peer: ServerId) -> Option<ProgressView> {
        let Role::Leader(leader) = &self.role else { return None };
        leader.follower(peer).map(|progress| ProgressView {
            matched: progress.matched(),
            next: progress.next(),
            outstanding: progress.latest().is_some(),
        })
    }

    /// The state of this server in numbers.
    pub fn view(&self) -> View {
        View {
            id: self.config.id,
            role: self.role(),
            term: self.term(),
            voted_for: self.voted_for(),
            commit: self.commit,
            applied: self.applied,
            base: self.base(),
            last: self.last(),
        }
    }
}
