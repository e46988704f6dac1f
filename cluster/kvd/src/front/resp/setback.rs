//! Remembers that the leader has not accepted a connection's last commands.
//!
//! Such commands stay in the connection's input. The thread that learns of the problem records a
//! [`Setback`], from which the parser knows whether to retry them or to answer them with an error.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::router::{Ending, Failure};

/// Why a command has had no effect, and should be sent again.
///
/// The later commands for the store that have already arrived are refused too. Otherwise each would
/// wait in turn. Also, go-redis sends a whole pipeline again if its first command was refused, so
/// the others would be executed twice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    NoLeader,
    Overloaded,
}

impl Refusal {
    /// The refusal that `ending` amounts to, if the write was not accepted.
    pub(super) fn of(ending: &Ending) -> Option<Refusal> {
        match ending {
            Ending::Failed(Failure::Unavailable) => Some(Refusal::NoLeader),
            Ending::Overloaded => Some(Refusal::Overloaded),
            Ending::Replied(_) | Ending::Failed(_) => None,
        }
    }
}

/// What has happened to a connection's last batch, and so decides about its next commands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Setback {
    /// This server seemed to be the leader, but did not accept a write. The write is still in the
    /// input, and has time left to search for the leader.
    NotAccepted,
    /// There is no time left for a retry, so the client gets an error.
    Refused(Refusal),
}

impl Setback {
    pub(super) fn refusal(self) -> Option<Refusal> {
        if let Setback::Refused(refusal) = self { Some(refusal) } else { None }
    }
}

/// A connection's setback, which the thread that finishes a batch leaves for the parser.
pub(super) type LastSetback = Arc<Mutex<Option<Setback>>>;
