//! What a server is given when it starts, and what it answers to a proposal.

use labrpc::ClientEnd;
use labrt::Persister;

use crate::types::{Index, Term};

/// The parts of a Raft server.
#[derive(Debug)]
pub struct Options {
    /// Ends to all servers of the group, this one included, in the same order everywhere.
    pub peers: Vec<ClientEnd>,
    /// This server's index in `peers`.
    pub me: usize,
    /// The server's disk. After a restart it holds what was saved before.
    pub persister: Persister,
    /// See there.
    pub tuning: Tuning,
}

/// The labs leave heartbeats and election timeouts to each implementation, so nothing is set here.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tuning {}

impl Tuning {
    /// The same: there is one set of rules, the paper's.
    pub fn paper() -> Tuning {
        Tuning {}
    }
}

/// Why a server could not be started.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The disk holds bytes that this implementation has not saved.
    #[error("the saved Raft state cannot be read: {0}")]
    Corrupt(String),
}

/// The position of a proposal. It may never be committed there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Proposed {
    /// Its index, if it is ever committed.
    pub index: Index,
    /// The term it was proposed in.
    pub term: Term,
}

/// Why a proposal was rejected. It was not added to the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProposeError {
    /// This server does not lead: ask another one.
    #[error("this server is not the leader: ask another one")]
    NotLeader,
    /// This server was killed: ask another one.
    #[error("this server was shut down: ask another one")]
    ShutDown,
    /// An implementation may limit how many of its entries wait for a majority.
    #[error("the leader has too many uncommitted entries: try again later")]
    Overloaded,
    /// An implementation may let a leader hand its leadership over.
    #[error("the leader hands its leadership over: ask another server")]
    Transferring,
}
