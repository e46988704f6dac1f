//! The three RPCs of Figures 2 and 13, and TimeoutNow: requests and replies.
//!
//! They differ from the figures in four ways:
//!
//! - A rejected `AppendEntries` says where the logs diverge, so that the leader can back up
//!   `nextIndex` by whole terms instead of single entries (end of §5.3).
//! - A snapshot is sent in one message, so `InstallSnapshot` has no `offset` and no `done`.
//! - `TimeoutNow` is added for leadership transfer (Ongaro's dissertation §3.10), and
//!   [`VoteKind`] also allows for pre-votes.
//! - The fields `is_member`, `refill` and `recovering` let a server that has lost its disk rejoin
//!   safely. Until it has recovered, it marks its replies with a random number, its *nonce*.

use serde::{Deserialize, Serialize};

use crate::consensus::Refill;
use crate::types::{Entry, Index, LogPosition, ServerId, Snapshot, Term};

/// A candidate's request for a vote (§5.2, Figure 2).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RequestVoteArgs {
    /// The candidate's term. In a pre-vote request: the term that the candidate would enter.
    pub term: Term,
    /// The sender.
    pub candidate: ServerId,
    /// The last entry of the candidate's log, for the election restriction (§5.4.1).
    pub last: LogPosition,
    pub kind: VoteKind,
    /// Whether the candidate has followed a leader or has led
    /// ([`Past::Member`](crate::consensus::Past::Member)).
    pub is_member: bool,
}

/// The kind of vote that a candidate requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum VoteKind {
    /// Whether the receiver would vote for the sender (pre-vote, Ongaro's dissertation §9.6).
    /// Neither the request nor the answer changes a term or a vote.
    PreVote,
    /// The receiver's vote (§5.2). A server that has a live leader rejects the request
    /// (dissertation §4.2.3).
    Vote,
    /// A real vote, requested because the current leader is transferring leadership to the sender
    /// (dissertation §3.10). The receiver considers it even though it has a live leader.
    Transfer,
}

/// The answer to [`RequestVoteArgs`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RequestVoteReply {
    /// The term of the voter. The candidate adopts it if it is later than its own.
    pub term: Term,
    /// Whether the candidate has the voter's vote in `term`.
    pub granted: bool,
}

/// Entries from a leader. Without entries it is a heartbeat (§5.3, §5.2, Figure 2).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AppendEntriesArgs {
    /// The leader's term.
    pub term: Term,
    /// The leader, so that followers can redirect clients.
    pub leader: ServerId,
    /// The entry just before the new ones.
    pub prev: LogPosition,
    /// The entries after `prev`; empty for a heartbeat.
    pub entries: Vec<Entry>,
    /// The leader's commit index, which may be beyond the last of `entries`.
    pub leader_commit: Index,
    /// Ends the recovery of a follower that has lost its disk.
    pub refill: Option<Refill>,
}

/// The answer to [`AppendEntriesArgs`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AppendEntriesReply {
    /// The term of the follower. The leader adopts it if it is later than its own.
    pub term: Term,
    pub outcome: AppendOutcome,
    /// The nonce of a follower that has lost its disk and has not recovered yet.
    pub recovering: Option<u64>,
}

/// The result of an `AppendEntries` request ("success" in Figure 2, with the reason if it is
/// false).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AppendOutcome {
    /// The follower's log equals the leader's up to the last entry of the request.
    Matched,
    /// Rejected: the follower's log ends before `prev`.
    TooShort {
        /// The last index of the follower's log.
        last: Index,
    },
    /// Rejected: the follower's entry at `prev` has a different term.
    Conflict {
        /// The term of that entry.
        term: Term,
        /// The first index with that term in the follower's log, but not below its commit index.
        first: Index,
    },
    /// Rejected: the sender's term is out of date. The reply contains the current term.
    StaleTerm,
}

/// A snapshot from a leader, for a follower that needs entries which the leader has removed (§7,
/// Figure 13).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InstallSnapshotArgs {
    /// The leader's term.
    pub term: Term,
    pub leader: ServerId,
    pub snapshot: Snapshot,
}

/// The answer to [`InstallSnapshotArgs`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InstallSnapshotReply {
    /// The term of the follower. The leader adopts it if it is later than its own.
    pub term: Term,
    /// As [`AppendEntriesReply::recovering`].
    pub recovering: Option<u64>,
}

/// Tells the receiver, whose log is up to date, to start an election without waiting for its
/// election timeout. A leader sends it to transfer leadership (dissertation §3.10).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimeoutNowArgs {
    /// The leader's term.
    pub term: Term,
    /// The sender.
    pub leader: ServerId,
}

/// The answer to [`TimeoutNowArgs`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimeoutNowReply {
    /// The receiver's term. It is later than the leader's if the receiver has started an election.
    pub term: Term,
}

/// Any request from one server to another.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Request {
    Vote(RequestVoteArgs),
    Append(AppendEntriesArgs),
    Snapshot(InstallSnapshotArgs),
    TimeoutNow(TimeoutNowArgs),
}

impl Request {
    /// The sender's term (§5.1). For a pre-vote, the term that it would enter.
    pub fn term(&self) -> Term {
        match self {
            Request::Vote(args) => args.term,
            Request::Append(args) => args.term,
            Request::Snapshot(args) => args.term,
            Request::TimeoutNow(args) => args.term,
        }
    }

    /// The sender.
    pub fn from(&self) -> ServerId {
        match self {
            Request::Vote(args) => args.candidate,
            Request::Append(args) => args.leader,
            Request::Snapshot(args) => args.leader,
            Request::TimeoutNow(args) => args.leader,
        }
    }
}

/// Any answer. It always has the same kind as the request.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Reply {
    Vote(RequestVoteReply),
    Append(AppendEntriesReply),
    Snapshot(InstallSnapshotReply),
    TimeoutNow(TimeoutNowReply),
}

impl Reply {
    /// The term of the server that answers (§5.1).
    pub fn term(&self) -> Term {
        match self {
            Reply::Vote(reply) => reply.term,
            Reply::Append(reply) => reply.term,
            Reply::Snapshot(reply) => reply.term,
            Reply::TimeoutNow(reply) => reply.term,
        }
    }
}
