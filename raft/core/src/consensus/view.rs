//! Read access to a server's state for drivers, tests and checkers. This file has no rules of Raft.

use std::sync::Arc;

use super::{Config, Node, Role, RoleKind};
use crate::messages::VoteKind;
use crate::types::{Entry, Index, LogPosition, ServerId, Snapshot, Term};

/// The leader's knowledge about one follower: Figure 2's volatile state on leaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ProgressView {
    /// The highest index known to be replicated on the follower (`matchIndex`).
    pub matched: Index,
    /// The index of the next entry to send to the follower (`nextIndex`).
    pub next: Index,
    /// Whether entries, a probe or a snapshot are in flight.
    pub outstanding: bool,
}

/// A summary of one server's state, for logs, tests and checkers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct View {
    pub id: ServerId,
    pub role: RoleKind,
    /// The latest term that the server has seen (`currentTerm` in Figure 2).
    pub term: Term,
    /// The candidate that it voted for in this term (`votedFor`).
    pub voted_for: Option<ServerId>,
    /// The highest index known to be committed (`commitIndex`).
    pub commit: Index,
    /// The highest index delivered to the service (`lastApplied`).
    pub applied: Index,
    /// The position before the first entry of the log, which is the end of the snapshot.
    pub base: LogPosition,
    /// The end of the log.
    pub last: LogPosition,
}

impl Node {
    /// This server's id.
    #[inline]
    pub fn id(&self) -> ServerId {
        self.config.id
    }

    /// The configuration with which the server was started.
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

    /// Whether this server believes that it is the leader.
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

    /// The latest term that this server has seen (`currentTerm` in Figure 2).
    #[inline]
    pub fn term(&self) -> Term {
        self.durable.term()
    }

    /// The candidate that this server voted for in the current term (`votedFor` in Figure 2).
    #[inline]
    pub fn voted_for(&self) -> Option<ServerId> {
        self.durable.voted_for()
    }

    /// The highest index known to be committed (`commitIndex` in Figure 2).
    #[inline]
    pub fn commit(&self) -> Index {
        self.commit
    }

    /// The highest index delivered through [`Effects`](super::Effects) (`lastApplied` in Figure 2).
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

    /// Moves the snapshot's data out of the node, to save memory when the driver can reread it from
    /// disk. From then on the snapshot is empty, even in outgoing requests, so the driver must fill
    /// in the data before it sends them.
    pub fn release_snapshot(&mut self) -> Arc<Vec<u8>> {
        self.durable.release_snapshot()
    }

    /// The last index of the log that is on the disk, as far as the driver has reported it.
    #[inline]
    pub fn durable_last(&self) -> Index {
        if self.config.delayed_saves { self.durable.durable_last() } else { self.last().index }
    }

    /// What this leader knows about a follower's log. `None` if this server is not the leader.
    #[inline]
    pub fn progress(&self, peer: ServerId) -> Option<ProgressView> {
        let Role::Leader(leader) = &self.role else { return None };
        leader.follower(peer).map(|progress| ProgressView {
            matched: progress.matched(),
            next: progress.next(),
            outstanding: progress.latest().is_some(),
        })
    }

    /// A summary of this server's state.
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
