//! The values in which a Raft server describes its steps, its disk and its messages to the checker,
//! through its [`Server`](crate::Server) handle. They hold only plain numbers, so that any
//! implementation of Raft can supply them.
//!
//! A *step* is the handling of one input, such as a message or a timeout.

/// The changes of a step, as far as the server describes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Changes {
    pub log: Log,
    /// In this step, the server's own service has taken a snapshot. It must end at an entry that
    /// the service has received.
    pub own_snapshot: bool,
    /// The step has replaced the beginning of the log by a snapshot: its own, or one from a leader.
    pub snapshot: bool,
    /// `Some((term, index))` if the step's reply tells the leader of `term` that this server's log
    /// matches the leader's up to `index`, as [`Message::Matched`] does.
    pub acknowledged: Option<(u64, u64)>,
    /// The step's term and vote are not on disk yet, and no message has revealed them, so a crash
    /// may undo them. Call [`Server::promises`](crate::Server::promises) once they are saved.
    pub unsaved: bool,
}

/// How a step has changed the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Log {
    /// The server does not say what has changed, so the checker compares the whole log with the
    /// previous one.
    #[default]
    Unknown,
    /// No change, except that a snapshot may have replaced the beginning.
    Same,
    /// The entries from this index on are new. The old entries from there on were removed.
    From(u64),
}

/// The state on the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Saved {
    pub term: u64,
    pub voted_for: Option<usize>,
    /// Index of the first entry after the snapshot.
    pub first_index: u64,
    pub last_index: u64,
}

/// A message that a server reports to the checker. See [`Server::sends`](crate::Server::sends).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A request for votes. It proves that the sender has voted for itself.
    RequestVote {
        /// The candidate's term.
        term: u64,
    },
    /// A reply that grants a vote.
    VoteGranted {
        /// The voter's term.
        term: u64,
        /// The server that gets the vote.
        candidate: usize,
    },
    /// Entries, or a heartbeat. It proves that the sender leads.
    AppendEntries {
        /// The leader's term.
        term: u64,
        /// Index of the entry before the first one sent.
        prev_index: u64,
        prev_term: u64,
        /// Term and [`hash`](crate::hash) of each entry.
        entries: Vec<(u64, u64)>,
    },
    /// The acknowledgement that the log equals the leader's up to an index.
    Matched {
        /// The leader's term.
        term: u64,
        index: u64,
    },
}
