//! The ways in which a transaction can end.
//!
//! After a failure, a client must know whether its write may have taken effect, because repeating
//! it could then execute it twice. Only [`Failure::Unknown`] leaves that open. Every other failure
//! guarantees that nothing has changed.

use rsm::{SubmitError, SubmitFailure};
use serde::{Deserialize, Serialize};

use crate::store::{Rejected, Reply};

/// The reason why a transaction has no reply.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum Failure {
    /// The store has rejected the transaction. Nothing has changed. Do not repeat it.
    #[error(transparent)]
    Rejected(#[from] Rejected),
    /// No leader has accepted the transaction. Nothing has changed. Try again.
    #[error("no server leads at the moment, or it is overloaded: nothing happened, try again")]
    Unavailable,
    /// The leader was lost while the transaction waited, or no majority stored it in time. It was
    /// executed once or not at all, or may still be executed.
    #[error("the leader was lost or too slow: the request may or may not take effect")]
    Unknown,
    /// A server runs an older build, which cannot execute such a transaction, or disks are full.
    /// The message names the servers and the remedy. Nothing has changed.
    #[error("{0}")]
    NotYet(String),
}

/// The reply to a transaction, or the reason why there is none.
pub type Outcome = Result<Reply, Failure>;

/// Receives the outcome. Called once, on any thread. Must not block.
pub type Then = Box<dyn FnOnce(Outcome) + Send>;

/// An [`Outcome`] with a separate case for overload. That cannot be a variant of [`Failure`], which
/// is sent to servers that run older builds.
#[derive(Clone, Debug)]
pub(crate) enum Ending {
    Replied(Reply),
    Failed(Failure),
    /// The leader, or the connection to it, is too busy for the transaction. Nothing has changed.
    Overloaded,
}

impl Ending {
    /// No leader has accepted the transaction.
    pub(crate) const UNAVAILABLE: Ending = Ending::Failed(Failure::Unavailable);

    /// The transaction may or may not take effect.
    pub(crate) const UNKNOWN: Ending = Ending::Failed(Failure::Unknown);

    /// Translates the reason why the replicated state machine has returned no reply.
    pub(super) fn from_submit_failure(failure: SubmitFailure) -> Ending {
        if failure.may_take_effect {
            return Ending::UNKNOWN;
        }
        match failure.error {
            // Either way, the transaction has found no room in the log.
            SubmitError::Overloaded | SubmitError::TimedOut => Ending::Overloaded,
            SubmitError::NotYet { .. } | SubmitError::Encode(_) => {
                Ending::Failed(Failure::NotYet(failure.to_string()))
            }
            // The steps of the transaction are too large together.
            SubmitError::TooLarge { bytes, .. } => {
                Ending::Failed(Rejected::Value(bytes as u64).into())
            }
            _ => Ending::UNAVAILABLE,
        }
    }

    /// Turns an unknown outcome into one that invites a retry, because a read never has an effect.
    pub(super) fn for_read(self) -> Ending {
        match self {
            Ending::Failed(Failure::Unknown) => Ending::UNAVAILABLE,
            other => other,
        }
    }

    /// The outcome for a caller that does not distinguish overload from a missing leader.
    pub(crate) fn into_outcome(self) -> Outcome {
        match self {
            Ending::Replied(reply) => Ok(reply),
            Ending::Failed(failure) => Err(failure),
            Ending::Overloaded => Err(Failure::Unavailable),
        }
    }
}

impl From<Outcome> for Ending {
    fn from(outcome: Outcome) -> Ending {
        outcome.map_or_else(Ending::Failed, Ending::Replied)
    }
}
