//! The events of a Raft server.
//!
//! Any Raft can emit these events, because they contain only plain numbers. The timeline then shows
//! its roles and terms, its table of indexes, and the content of its messages. Two calls are
//! enough:
//!
//! - [`Reporter::report`] after any possible change of the state, at the end of a critical section;
//! - [`What::Sent`] before a call and [`What::Received`] after it, in the task that makes the call.
//!   The timeline uses that task to match them with the RPC.
//!
//! The page also draws the logs if it gets [`What::Entries`]. In lab tests, the crate `tester`
//! emits that event.

mod text;

use serde::{Deserialize, Serialize};

use crate::{Level, Topic};

/// An event of one Raft server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Raft {
    /// The number of the server in its group, from 0.
    pub server: u32,
    pub what: What,
}

/// What has happened to a Raft server. In the descriptions below, "it" is that server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum What {
    /// Its state has changed. `change` is the most important change.
    State { state: State, change: Change },
    /// Its term and role, as it reports them to a test that asks. For a Raft that emits no
    /// [`State`](What::State).
    Reported { term: u64, role: Role },
    /// It writes its term and vote, or this number of entries, to the disk. `bytes` is the size of
    /// their commands.
    Saved { term_and_vote: bool, entries: u64, bytes: u64 },
    /// It writes a snapshot, which ends with the entry `last`, to the disk.
    SavedSnapshot { last: Position, bytes: u64 },
    /// It replaces its log by a snapshot from the leader.
    InstalledSnapshot { last: Position, bytes: u64 },
    /// It sends a request.
    Sent { to: u32, message: Message },
    /// It has received the reply to a request.
    Received { from: u32, reply: Reply },
    /// The service has received every entry up to an index.
    Applied { index: u64 },
    /// The membership of its group has changed, according to its own log. Learners receive entries,
    /// but do not vote.
    Members { voters: Vec<u32>, learners: Vec<u32> },
    /// The last record of the log was incomplete and has been dropped. Its write had never
    /// returned.
    DroppedTornRecord,
    /// It was killed.
    Killed,
    /// Its log has changed: from index `first` on, it now consists of exactly these entries.
    Entries { first: u64, entries: Vec<Entry> },
    /// A checker has found that it violates a rule, at this log index if the rule concerns one.
    Violation { rule: String, index: Option<u64> },
}

impl Raft {
    /// The subject by which readers can show or hide this event.
    pub(crate) fn topic(&self) -> Topic {
        match &self.what {
            What::State { change, .. } => match change {
                Change::Started | Change::Role | Change::Term | Change::Vote => Topic::Election,
                Change::Snapshot => Topic::Snapshot,
                Change::Commit | Change::Log { .. } => Topic::Append,
            },
            What::Reported { .. } => Topic::Election,
            What::SavedSnapshot { .. } | What::InstalledSnapshot { .. } => Topic::Snapshot,
            What::Saved { .. } | What::Applied { .. } | What::DroppedTornRecord => Topic::Append,
            What::Entries { .. } | What::Violation { index: Some(_), .. } => Topic::Append,
            What::Violation { index: None, .. } => Topic::Election,
            What::Sent { message, .. } => message.topic(),
            What::Received { reply, .. } => reply.topic(),
            What::Members { .. } | What::Killed => Topic::Election,
        }
    }

    /// The level of the log line. The more frequent an event is in a healthy run, the lower it is.
    pub(crate) fn level(&self) -> Level {
        match &self.what {
            What::Violation { .. } => Level::Error,
            What::DroppedTornRecord => Level::Warn,

            // The turning points of a run.
            What::State { change: Change::Started | Change::Role, .. }
            | What::Reported { role: Role::Leader, .. }
            | What::InstalledSnapshot { .. }
            | What::Members { .. }
            | What::Killed => Level::Info,

            // What happens for every entry or heartbeat.
            What::State { change: Change::Commit | Change::Log { .. }, .. }
            | What::Saved { .. }
            | What::Applied { .. }
            | What::Entries { .. } => Level::Trace,
            What::Sent { message, .. } if message.topic() == Topic::Append => Level::Trace,
            What::Received { reply, .. } if reply.topic() == Topic::Append => Level::Trace,

            // The remaining steps of elections and snapshots.
            What::State { .. }
            | What::Reported { .. }
            | What::SavedSnapshot { .. }
            | What::Sent { .. }
            | What::Received { .. } => Level::Debug,
        }
    }
}

// ---- the state of a server ---------------------------------------------------------------------

/// A log entry, as a picture of the log shows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Entry {
    pub term: u64,
    /// A hash of the command, which tells different commands with the same description apart.
    pub hash: u32,
    /// A short description of the command.
    pub command: String,
}

impl Entry {
    /// An entry that the leader of `term` has created.
    pub fn new(term: u64, hash: u32, command: String) -> Entry {
        Entry { term, hash, command }
    }
}

/// The state of a server, in numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    pub term: u64,
    pub role: Role,
    /// The candidate it voted for in this term.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vote: Option<u32>,
    /// Last entry of the log. If the log is empty: the last entry that the snapshot includes.
    pub last: Position,
    /// The highest index that the server knows to be committed.
    pub commit: u64,
    /// The last entry that the snapshot includes; zero without a snapshot.
    pub base: Position,
}

impl State {
    /// The most important difference from `before`; `None` if the states are equal.
    pub fn change_since(&self, before: &State) -> Option<Change> {
        // A candidate that starts another election keeps its role, but "becomes Candidate" again.
        let has_new_campaign = self.term != before.term && self.role != Role::Follower;
        if self == before {
            None
        } else if self.role != before.role || has_new_campaign {
            Some(Change::Role)
        } else if self.term != before.term {
            Some(Change::Term)
        } else if self.vote != before.vote {
            Some(Change::Vote)
        } else if self.base != before.base {
            Some(Change::Snapshot)
        } else if self.commit != before.commit {
            Some(Change::Commit)
        } else {
            Some(Change::Log { before: before.last })
        }
    }
}

/// The role of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    #[default]
    Follower,
    /// A server that asks the others for a pre-vote and has not entered a new term.
    PreCandidate,
    Candidate,
    Leader,
}

impl Role {
    /// The role in lower case.
    pub fn word(self) -> &'static str {
        match self {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        }
    }
}

/// The position of an entry: its index and its term.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Position {
    /// Index, from 1; 0 is before the first entry.
    pub index: u64,
    /// Term of the entry; 0 before the first entry.
    pub term: u64,
}

/// The most important difference between two [`State`]s. The variants are listed in descending
/// order of importance.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Change {
    /// The server starts with the state on its disk.
    Started,
    /// The role, or the term of a candidate or leader.
    Role,
    /// The term of a follower.
    Term,
    /// The vote.
    Vote,
    /// The end of the snapshot.
    Snapshot,
    /// The commit index.
    Commit,
    /// The log. `before` was its last entry.
    Log { before: Position },
}

/// Turns states into events, for a Raft that does not track its own changes.
///
/// ```
/// use events::raft::{Reporter, State};
///
/// let mut reporter = Reporter::new(1);
/// let started = reporter.report(State::default()).expect("the first state is an event");
/// assert_eq!(
///     started.to_string(),
///     "S1 T0 starts as a follower: log up to 0@T0, snapshot up to 0@T0"
/// );
/// assert_eq!(reporter.report(State::default()), None);
///
/// let new_term = State { term: 1, ..State::default() };
/// let later = reporter.report(new_term).expect("the term has changed");
/// assert_eq!(later.to_string(), "S1 T1 is a follower in a new term");
/// ```
#[derive(Clone, Debug)]
pub struct Reporter {
    server: u32,
    last: Option<State>,
}

impl Reporter {
    /// A reporter for the server with this number in its group.
    pub fn new(server: u32) -> Reporter {
        Reporter { server, last: None }
    }

    /// The event to emit; `None` if `state` equals the state of the last call.
    pub fn report(&mut self, state: State) -> Option<Raft> {
        let change = match &self.last {
            None => Change::Started,
            Some(before) => state.change_since(before)?,
        };
        self.last = Some(state);
        Some(Raft { server: self.server, what: What::State { state, change } })
    }
}

// ---- requests and replies ----------------------------------------------------------------------

/// What a request contains. Entries are counted, not listed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Message {
    /// RequestVote (§5.2). `last` is the last entry of the candidate's log.
    RequestVote {
        term: u64,
        last: Position,
        #[serde(default)]
        kind: VoteKind,
    },
    /// AppendEntries (§5.3).
    AppendEntries {
        term: u64,
        /// The entry before those sent.
        prev: Position,
        entries: u64,
        /// Terms of the first and of the last of these entries.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        terms: Option<(u64, u64)>,
        commit: u64,
    },
    /// InstallSnapshot (§7).
    InstallSnapshot {
        term: u64,
        /// Last entry in the snapshot.
        last: Position,
        bytes: u64,
    },
    /// The receiver must start an election at once (Ongaro's dissertation, §3.10).
    TimeoutNow { term: u64 },
    /// A message of another kind, as text.
    Other { text: String },
}

impl Message {
    fn topic(&self) -> Topic {
        match self {
            Message::RequestVote { .. } | Message::TimeoutNow { .. } => Topic::Election,
            Message::AppendEntries { .. } | Message::Other { .. } => Topic::Append,
            Message::InstallSnapshot { .. } => Topic::Snapshot,
        }
    }
}

/// The kind of vote that a candidate requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VoteKind {
    /// The receiver's vote.
    #[default]
    Vote,
    /// A pre-vote, which only asks whether the receiver would vote for the sender (Ongaro's
    /// dissertation, §9.6).
    PreVote,
    /// The receiver's vote, requested because the leader transfers its leadership to the sender.
    Transfer,
}

/// What a reply contains. The term is that of the server that replies.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Reply {
    /// The reply to RequestVote.
    Vote { term: u64, granted: bool },
    /// The reply to AppendEntries.
    Append { term: u64, outcome: Outcome },
    /// The reply to InstallSnapshot.
    Snapshot { term: u64 },
    /// The reply to TimeoutNow.
    TimeoutNow { term: u64 },
    /// A reply of another kind, as text.
    Other { text: String },
}

impl Reply {
    fn topic(&self) -> Topic {
        match self {
            Reply::Vote { .. } | Reply::TimeoutNow { .. } => Topic::Election,
            Reply::Append { .. } | Reply::Other { .. } => Topic::Append,
            Reply::Snapshot { .. } => Topic::Snapshot,
        }
    }
}

/// Whether a follower's log now contains the entries of an AppendEntries request, and if not, why.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Outcome {
    /// It contains the entries.
    Matched,
    /// The follower's log is too short, and ends at index `last`.
    TooShort { last: u64 },
    /// The follower has an entry of another term at the request's `prev` index. `first` is its
    /// first index of that term.
    Conflict { term: u64, first: u64 },
    /// The request came from an earlier term.
    StaleTerm,
    /// The request was rejected, and no reason was given.
    Rejected,
}
