//! What an entry of the log holds, and how a machine executes it.
//!
//! To Raft, every entry is a command of opaque bytes. In lab 4, each is an [`Operation`]: a request
//! with the id by which its caller recognises it. The library's leaders also write two kinds of
//! entry by themselves, and only [`Entry::of`] tells the three apart. All of them are stored data.

use std::sync::atomic::Ordering;

use labgob::{Fingerprint, NO_LIMIT};
use labrt::fine::AtomicU64;
use raft::Index;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::StateMachine;
use crate::extensions::agreement::Agreement;
use crate::extensions::upgrade::{Announcement, Format};

/// The command of a no-op. A request begins with a fingerprint, a length and a random id, so it
/// never looks like this.
pub(crate) const NO_OP: &[u8] = b"\0rsm: no operation\x01";

/// A command of the log. Its content stays encoded, because a search of the log needs little of it.
#[derive(Clone, Copy)]
pub(crate) enum Entry<'a> {
    /// An [`Operation`], which a [receipt](crate::extensions::agreement) may follow.
    Request(&'a [u8]),
    /// A [no-op](crate::extensions::no_op), with the bytes that follow [`NO_OP`], such as a
    /// receipt.
    NoOp(&'a [u8]),
    /// An [`Announcement`], which activates a new release of the service in a rolling upgrade.
    Announcement(&'a [u8]),
}

/// A request that the machine has executed.
pub(crate) struct Executed<R> {
    pub(crate) id: OperationId,
    pub(crate) reply: R,
}

impl<'a> Entry<'a> {
    /// The entry that `command` is in the log of the machine `M`.
    #[inline]
    pub(crate) fn of<M: StateMachine>(command: &'a [u8]) -> Entry<'a> {
        if let Some(rest) = command.strip_prefix(NO_OP) {
            Entry::NoOp(rest)
        } else if M::ANNOUNCES
            && Fingerprint::of_value(command) == Some(Fingerprint::of::<Announcement>())
        {
            Entry::Announcement(command)
        } else {
            Entry::Request(command)
        }
    }

    /// Lets `machine` execute this entry, which is at `index`. A leader passes the operation that
    /// it has `decoded` already. Only a request has a result.
    ///
    /// After an error, the machine may be half changed.
    #[inline]
    pub(crate) fn execute<M: StateMachine>(
        self,
        machine: &mut M,
        index: Index,
        decoded: Option<Operation<M::Request>>,
        format: &Format<M>,
        agreement: &Agreement<M>,
    ) -> Result<Option<Executed<M::Reply>>, String> {
        match self {
            Entry::Request(encoded) => {
                let Operation { id, request } = match decoded {
                    Some(operation) => operation,
                    None => Operation::decode(encoded).map_err(advise_newer_build)?,
                };
                format.record_request(encoded);
                let reply = machine.do_op(request);
                agreement.record_reply(machine, index, format);
                Ok(Some(Executed { id, reply }))
            }
            Entry::NoOp(_) => Ok(None),
            Entry::Announcement(encoded) => {
                format.activate(machine, encoded)?;
                Ok(None)
            }
        }
    }
}

/// No check of a rolling upgrade sees that a type accepts more values than before, as an enum does
/// that is stored as a number. So a new leader can commit a request that this build rejects.
fn advise_newer_build(problem: String) -> String {
    format!(
        "{problem}. The data is intact. If another server runs a newer build, which accepts values \
         that this one rejects, start that build here (see docs/services/stored-types.md)"
    )
}

/// Identifies one submission. No id is used twice, not even on another server or after a restart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct OperationId(u64);

/// A request, and the id of its submission.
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
