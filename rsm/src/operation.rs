//! The content of a log entry: a request and the id of its submission.

use std::sync::atomic::Ordering;

use labgob::NO_LIMIT;
use labrt::fine::AtomicU64;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Identifies one submission. No id is used twice, not even on another server or after a restart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct OperationId(u64);

/// A log entry of the replicated state machine.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Operation<R> {
    pub(crate) id: OperationId,
    pub(crate) request: R,
}

impl<R: Serialize + DeserializeOwned + 'static> Operation<R> {
    /// Encodes the command that Raft replicates. Its size is checked when it is proposed.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, labgob::Error> {
        labgob::encode_with_limit(self, NO_LIMIT)
    }

    /// Decodes the operation in a committed command.
    pub(crate) fn decode(command: &[u8]) -> Result<Operation<R>, String> {
        let decoded = labgob::Decoder::with_limit(command, NO_LIMIT).decode();
        decoded.map_err(|problem| format!("it is not an operation of this machine: {problem}"))
    }
}

/// Generates the ids of one server: consecutive numbers, from a new random starting point after
/// each restart. Among 2^64 numbers, two such ranges practically never overlap.
pub(crate) struct IdSource(AtomicU64);

impl IdSource {
    pub(crate) fn new() -> IdSource {
        IdSource(AtomicU64::new(labrt::random_u64()))
    }

    pub(crate) fn next(&self) -> OperationId {
        OperationId(self.0.fetch_add(1, Ordering::Relaxed))
    }
}
