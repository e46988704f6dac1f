//! Why a server does not start, and why it rejects a proposal.

use labrt::WriteError;

use super::CorruptState;
use crate::timing::TimingError;

/// Why a server could not be started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The saved state is not that of a Raft server, or cannot have been written by this one.
    /// Nothing was overwritten.
    #[error(transparent)]
    Corrupt(#[from] CorruptState),
    /// The saved state is valid, but the disk cannot be written.
    #[error("cannot write to the disk: {0}")]
    Disk(WriteError),
    /// The saved state is valid, but the service cannot read the log.
    #[error("{0}")]
    Unreadable(String),
    /// `me` is not an index of `peers`.
    #[error("`me` is {me}, but there are only {peers} peers: it is an index that starts at 0")]
    NotAMember { me: usize, peers: usize },
    /// `peers` has this many entries, which is more than 128.
    #[error("there are {0} peers, but a group has at most 128 servers")]
    TooManyPeers(usize),
    /// The disk was written by a server with another `me`, or with another number of `peers`.
    /// Nothing was overwritten.
    #[error(
        "the disk belongs to server {saved_me} of {saved_peers}, but this is server {me} of \
         {peers}: correct `me` and `peers`, or give the server its own disk. To begin a new group \
         from copies of this disk, call `raft::offline::begin_group` on each"
    )]
    OtherServer { me: usize, peers: usize, saved_me: usize, saved_peers: usize },
    /// The timeouts in [`Tuning::timing`](crate::Tuning::timing) are inconsistent. The disk was not
    /// read.
    #[error(transparent)]
    Timing(#[from] TimingError),
}

/// `#[from]` would make the cause a source too, and a chain of errors would then print it twice.
impl From<WriteError> for Error {
    fn from(cause: WriteError) -> Error {
        Error::Disk(cause)
    }
}

/// The reason why a proposal was rejected. The command was not added to the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProposeError {
    /// This server is not the leader: ask another one.
    #[error("this server is not the leader: ask another one")]
    NotLeader,
    /// This server was killed, or its disk has failed: ask another one.
    #[error("this server was shut down: ask another one")]
    ShutDown,
    /// This leader has as many uncommitted entries or bytes as its [`Tuning`](crate::Tuning)
    /// allows (`max_uncommitted_entries`, `max_uncommitted_bytes`), or too much is waiting for its
    /// disk. Try again later, or ask another server, because this one may have lost its majority.
    #[error("the leader has too many uncommitted entries: try again later")]
    Overloaded,
    /// This leader is transferring its leadership. Try another server, or this one again if the
    /// transfer fails.
    #[error("the leader is transferring its leadership: ask another server")]
    Transferring,
    /// The command starts with the prefix that is reserved for membership entries. No encoded value
    /// starts that way.
    #[error("the command starts with the prefix reserved for membership entries: change it")]
    Reserved,
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    use super::*;

    #[test]
    fn an_error_that_prints_its_cause_has_no_source() {
        let corrupt = Error::from(CorruptState::InUse);
        assert_eq!(corrupt.to_string(), CorruptState::InUse.to_string());
        assert!(corrupt.source().is_none());

        let disk = Error::from(WriteError::Io);
        assert!(disk.to_string().ends_with(&WriteError::Io.to_string()));
        assert!(disk.source().is_none());
    }
}
