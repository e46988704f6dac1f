//! Extensions that the library crates call, implemented here in terms of the labs' API.
//!
//! Reads without a log entry and leadership transfer are extensions that the labs do not ask for. They
//! report that they are unavailable, and the services then send their reads through the log.

use std::time::Duration;

use labrt::Persister;

use crate::options::Error;
use crate::raft::Raft;
use crate::status::Role;
use crate::types::{Index, ServerId, Term};

/// How often `on_new_term` polls the term.
const TERM_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Why a read without a log entry cannot be answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// This server does not lead: ask another one.
    #[error("this server is not the leader: ask another one")]
    NotLeader,
    /// The read needs a log entry: submit it as a command instead.
    #[error("read through the log")]
    NothingCommitted,
    /// Not confirmed in time.
    #[error("no majority has confirmed the leader in time: ask another server")]
    TimedOut,
    /// This server was killed: ask another one.
    #[error("this server was shut down: ask another one")]
    ShutDown,
}

/// The snapshot on a disk, if there is one.
///
/// # Errors
/// None: this Raft has no checksum.
pub fn read_snapshot(persister: &Persister) -> Result<Option<Vec<u8>>, Error> {
    let snapshot = persister.read_snapshot();
    Ok((!snapshot.is_empty()).then_some(snapshot))
}

/// Leadership cannot be handed over.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this Raft does not hand leadership over")]
pub struct TransferError;

impl Raft {
    /// Always refers to the log: rsm then submits the read like a write.
    ///
    /// # Errors
    /// [`ReadError::NothingCommitted`], with what was carried.
    pub fn read_index_then<T: Send + 'static>(
        &self,
        _timeout: Duration,
        carried: T,
        _then: impl FnOnce(T, Result<Index, ReadError>) + Send + 'static,
    ) -> Result<(), (ReadError, T)> {
        let error = match self.state().role {
            Role::Leader => ReadError::NothingCommitted,
            Role::Stopped => ReadError::ShutDown,
            Role::Follower | Role::Candidate => ReadError::NotLeader,
        };
        Err((error, carried))
    }

    /// Polls the term, and calls `then` whenever it has increased.
    pub fn on_new_term(&self, then: impl Fn(Term) + Send + Sync + 'static) {
        let raft = self.clone();
        labrt::spawn_named("terms", move || {
            let mut last = raft.state();
            while !last.is_stopped() {
                labrt::sleep(TERM_POLL_INTERVAL);
                let now = raft.state();
                if now.term > last.term {
                    then(now.term);
                }
                last = now;
            }
        });
    }

    /// Another handle to this server, which runs until it is killed.
    #[doc(hidden)]
    pub fn unowned(&self) -> Raft {
        self.clone()
    }

    /// Does nothing.
    ///
    /// # Errors
    /// Always.
    pub fn transfer_leadership(&self, _target: Option<ServerId>) -> Result<(), TransferError> {
        Err(TransferError)
    }

    /// The same as [`kill`](Raft::kill).
    pub fn shutdown(&self) {
        self.kill();
    }
}
