//! Requests and replies between clerks and servers.

use rsm::sessions::{RequestId, Stamp};
use serde::{Deserialize, Serialize};

/// Asks for a key's value.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GetArgs {
    pub key: String,
}

/// Answers [`GetArgs`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GetReply {
    /// The value, or `NoKey`, or `WrongLeader`.
    pub outcome: Result<String, kvapi::Error>,
}

/// The effect of a write on the value of its key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Change {
    /// Replaces the value.
    Put(String),
    /// Adds this text at the end of the value.
    Append(String),
}

/// Asks for a write.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PutAppendArgs {
    /// Identifies the write. Retries carry the same id.
    pub write: RequestId,
    pub key: String,
    pub change: Change,
}

/// Answers [`PutAppendArgs`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PutAppendReply {
    /// `Ok` if the write was executed, whether by this request or by an earlier copy of it.
    pub outcome: Result<(), PutAppendError>,
}

/// Asks for the service's logical time, which counts writes. A clerk needs it to open a session.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TimeArgs {}

/// Answers [`TimeArgs`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TimeReply {
    /// The time, or `WrongLeader`. The service may have applied more writes since.
    pub outcome: Result<Stamp, kvapi::Error>,
}

/// Why a write failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PutAppendError {
    /// This server is not the leader, has lost its leadership, or did not reach a majority in time.
    /// Try another server.
    #[error("ErrWrongLeader")]
    WrongLeader,
    /// The key's value would be longer than [`kvapi::MAX_VALUE_BYTES`]. Nothing has changed.
    #[error("ErrTooLarge")]
    TooLarge,
    /// The session has expired. This copy of the write was not executed, but another may have been.
    #[error("the session has ended")]
    SessionEnded {
        /// The current logical time, counted in writes.
        now: Stamp,
    },
}
