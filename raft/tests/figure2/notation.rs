//! A short notation for the ids, logs and messages in the tests of the consensus core.
//!
//! | notation | meaning |
//! |---|---|
//! | `S1`, `T2`, `index(3)` | server 1, term 2, log index 3 |
//! | `at(3, T2)` | the position of the entry with index 3 and term 2 |
//! | `[1, 1, 2]` | a log, written as the terms of its entries, as in the paper's figures |
//! | `append(T2).after(1, T1).entries(&[2]).commit(1)` | an AppendEntries request of term 2 |
//!
//! S0 is usually the server under test, so all requests that only a leader sends come from S1.

use std::sync::Arc;

use raft_core::consensus::{Event, Member, MemberKind, Members, Saved};
use raft_core::messages::{
    AppendEntriesArgs, AppendEntriesReply, AppendOutcome, InstallSnapshotArgs,
    InstallSnapshotReply, Reply, Request, RequestVoteArgs, RequestVoteReply, TimeoutNowArgs,
    VoteKind,
};
use raft_core::types::{Command, Entry, Index, IndexRange, LogPosition, ServerId, Snapshot, Term};

pub const S0: ServerId = ServerId::new(0);
pub const S1: ServerId = ServerId::new(1);
pub const S2: ServerId = ServerId::new(2);
pub const S3: ServerId = ServerId::new(3);
pub const S4: ServerId = ServerId::new(4);

pub const T0: Term = Term::new(0);
pub const T1: Term = Term::new(1);
pub const T2: Term = Term::new(2);
pub const T3: Term = Term::new(3);
pub const T4: Term = Term::new(4);
pub const T5: Term = Term::new(5);
pub const T6: Term = Term::new(6);
pub const T7: Term = Term::new(7);
pub const T8: Term = Term::new(8);
pub const T9: Term = Term::new(9);

/// The position before the first entry, at which an empty log ends.
pub const LOG_START: LogPosition = LogPosition::ZERO;

/// The first `count` peers of S0: S1, S2, and so on.
pub fn first_peers(count: u32) -> impl Iterator<Item = ServerId> {
    (1..=count).map(ServerId::new)
}

// --- Logs and snapshots --------------------------------------------------------------------------

pub fn index(number: u64) -> Index {
    Index::new(number)
}

/// A range of log indexes, in the form in which the core reports committed or unsaved entries.
pub fn indexes(range: std::ops::RangeInclusive<u64>) -> IndexRange {
    IndexRange { first: index(*range.start()), last: index(*range.end()) }
}

/// The log position with this index and term.
pub fn at(index: u64, term: Term) -> LogPosition {
    LogPosition { index: Index::new(index), term }
}

/// The entry at this position. It is the same in every log, because index and term determine it
/// (Log Matching).
pub fn entry_at(index: u64, term: Term) -> Entry {
    Entry { term, command: Command::from(format!("{index}@{}", term.get()).as_str()) }
}

/// Entries with these terms, which follow the entry at `prev`.
fn entries_after(prev: Index, terms: &[u64]) -> Vec<Entry> {
    (prev.next().get()..)
        .zip(terms)
        .map(|(index, &term)| entry_at(index, Term::new(term)))
        .collect()
}

/// The disk of a server with this log. It is in the term of its last entry, and has not voted.
pub fn saved_log(terms: &[u64]) -> Saved {
    Saved {
        term: terms.last().copied().map_or(T0, Term::new),
        entries: entries_after(Index::ZERO, terms),
        ..Saved::default()
    }
}

/// The core never reads the checksum of a snapshot, so any value will do.
const ANY_CHECKSUM: u32 = 0;

/// The snapshot whose last entry is at this position.
pub fn snapshot_at(index: u64, term: Term) -> Snapshot {
    Snapshot::new(at(index, term), service_state_at(index), ANY_CHECKSUM)
}

/// The event with which the service hands over its state after the entry at `last`.
pub fn snapshot_taken(last: u64) -> Event {
    Event::SnapshotTaken {
        index: index(last),
        data: service_state_at(last),
        checksum: ANY_CHECKSUM,
    }
}

/// The content of a snapshot. It depends only on the index, so the snapshots of all servers agree.
fn service_state_at(index: u64) -> Arc<Vec<u8>> {
    Arc::new(format!("state at {index}").into_bytes())
}

// --- Requests ------------------------------------------------------------------------------------

/// A request for a vote in `term`, from a candidate whose log ends at `last`.
pub fn vote_request(candidate: ServerId, term: Term, last: LogPosition) -> Request {
    Request::Vote(vote_args(candidate, term, last))
}

/// The arguments of [`vote_request`]. The candidate is an established member of the group.
pub fn vote_args(candidate: ServerId, term: Term, last: LogPosition) -> RequestVoteArgs {
    RequestVoteArgs { term, candidate, last, kind: VoteKind::Vote, is_member: true }
}

/// Builds an AppendEntries request. Call `after` before `entries`, because each entry's command is
/// derived from its index.
#[derive(Clone)]
pub struct AppendBuilder {
    pub args: AppendEntriesArgs,
}

/// Begins a request from the leader of `term`. Unless you add something, it refers to the start of
/// the log, has no entries, and has the commit index 0.
pub fn append(term: Term) -> AppendBuilder {
    let args = AppendEntriesArgs {
        term,
        leader: S1,
        prev: LOG_START,
        entries: Vec::new(),
        leader_commit: Index::ZERO,
        refill: None,
    };
    AppendBuilder { args }
}

/// The same as [`append`], for a request that gets no entries.
pub fn heartbeat(term: Term) -> AppendBuilder {
    append(term)
}

impl AppendBuilder {
    /// Sets `prevLogIndex` and `prevLogTerm`.
    pub fn after(mut self, index: u64, term: Term) -> AppendBuilder {
        self.args.prev = at(index, term);
        self
    }

    /// Sets the entries, given by their terms.
    pub fn entries(mut self, terms: &[u64]) -> AppendBuilder {
        self.args.entries = entries_after(self.args.prev.index, terms);
        self
    }

    /// Sets the entries, for tests in which their commands matter.
    pub fn exact_entries(mut self, entries: &[Entry]) -> AppendBuilder {
        self.args.entries = entries.to_vec();
        self
    }

    /// Sets `leaderCommit`.
    pub fn commit(mut self, index: u64) -> AppendBuilder {
        self.args.leader_commit = Index::new(index);
        self
    }
}

impl From<AppendBuilder> for Request {
    fn from(builder: AppendBuilder) -> Request {
        Request::Append(builder.args)
    }
}

/// An InstallSnapshot request from the leader of `term`.
pub fn install(term: Term, snapshot: Snapshot) -> Request {
    Request::Snapshot(InstallSnapshotArgs { term, leader: S1, snapshot })
}

/// The request with which the leader of `term` asks a server to take over.
pub fn timeout_now(term: Term) -> Request {
    Request::TimeoutNow(TimeoutNowArgs { term, leader: S1 })
}

// --- Replies, each with the term of its sender ---------------------------------------------------

pub fn vote_granted(term: Term) -> Reply {
    Reply::Vote(RequestVoteReply { term, granted: true })
}

pub fn vote_refused(term: Term) -> Reply {
    Reply::Vote(RequestVoteReply { term, granted: false })
}

/// The reply of a healthy follower to AppendEntries.
pub fn append_reply(term: Term, outcome: AppendOutcome) -> Reply {
    Reply::Append(AppendEntriesReply { term, outcome, recovering: None })
}

/// An arbitrary value for the number with which a server marks its replies after losing its disk.
pub const NONCE: u64 = 7;

/// The reply of a follower that is recovering from the loss of its disk.
pub fn recovering_reply(term: Term, outcome: AppendOutcome, nonce: u64) -> Reply {
    Reply::Append(AppendEntriesReply { term, outcome, recovering: Some(nonce) })
}

/// The reply of a healthy follower to InstallSnapshot, which has no outcome besides the term.
pub fn snapshot_reply(term: Term) -> Reply {
    Reply::Snapshot(InstallSnapshotReply { term, recovering: None })
}

// --- Memberships ---------------------------------------------------------------------------------

/// A list of members, written as `voters([S0, S1]).learners([S2])`.
pub struct Membership {
    pub list: Vec<Member>,
}

/// A membership with these voters and no learners.
pub fn voters(ids: impl IntoIterator<Item = ServerId>) -> Membership {
    Membership { list: Vec::new() }.with(MemberKind::Voter, ids)
}

impl Membership {
    pub fn learners(self, ids: impl IntoIterator<Item = ServerId>) -> Membership {
        self.with(MemberKind::Learner, ids)
    }

    fn with(mut self, kind: MemberKind, ids: impl IntoIterator<Item = ServerId>) -> Membership {
        self.list.extend(ids.into_iter().map(|id| Member { id, kind, address: String::new() }));
        self
    }

    /// The sets of voters and learners, as a server reports them.
    pub fn sets(&self) -> Members {
        Members::of(&self.list)
    }

    /// The log entry with this membership, created in term 1.
    pub fn entry(&self) -> Entry {
        Entry { term: T1, command: Member::encode(&self.list) }
    }
}
