//! The arguments and results of `Raft::start` and `Raft::propose`.

use labrpc::ClientEnd;
use labrt::Persister;

use crate::types::{Index, Term};

/// What a Raft server needs in order to start.
#[derive(Debug)]
pub struct Options {
    /// RPC endpoints of all servers in the group, including this one, in the same order everywhere.
    pub peers: Vec<ClientEnd>,
    /// This server's index in `peers`.
    pub me: usize,
    /// The server's disk. After a restart it holds what was saved before.
    pub persister: Persister,
    /// Empty in the labs, so you can ignore it.
    pub tuning: Tuning,
}

/// The labs leave heartbeats and election timeouts to each implementation, so nothing is set here.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tuning {}

impl Tuning {
    /// The same as the default, because the labs use only the paper's rules.
    pub fn paper() -> Tuning {
        Tuning {}
    }
}

/// Why a server could not be started.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The saved state cannot be decoded. The text says why.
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
    /// This server is not the leader, so the caller should try another one.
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
