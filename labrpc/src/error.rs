//! Errors of calls, and of connecting a network.

use labgob::Fingerprint;

use crate::Name;

/// Why a call has no reply.
// Other processes parse the first words of these messages: see `Failure::from_remote_text`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// No reply came. The handler may have run, may still run, or may never run. If running it
    /// twice does no harm, repeat the call or call another server.
    #[error("no reply: the request may or may not have been executed")]
    NoReply,
    /// The server has no service of this name, only the known ones. No handler ran.
    #[error("the server has no service {service:?}, only {known:?}: add it, or correct the name")]
    UnknownService { service: String, known: Vec<String> },
    /// The service has no method of this name, only the known ones. No handler ran.
    #[error(
        "service {service:?} has no method {method:?}, only {known:?}: add it, or correct the name"
    )]
    UnknownMethod { service: String, method: String, known: Vec<String> },
    /// A value cannot be encoded. If it is the `"arguments"`, nothing was sent. If it is the
    /// `"reply"`, the handler has run.
    #[error("cannot encode the {what}: {source}")]
    Encode { what: &'static str, source: labgob::Error },
    /// The bytes do not contain a value of the expected type: caller and handler use different
    /// types. With `"arguments"`, the handler did not run; otherwise it is the `"reply"`.
    #[error("cannot decode the {what}, use the same types on both sides: {source}")]
    Decode { what: &'static str, source: labgob::Error },
    /// The server runs an older build, which does not know such arguments. No handler ran. Upgrade
    /// the server first. `server` is its id, or its position in the list of the clerk, from 1.
    #[error("server {server} runs an older build: {source}")]
    OlderServer { server: usize, source: labgob::Error },
    /// A server in another process has reported one of the errors above, as text.
    #[error("the server rejects the call: {0}")]
    Remote(String),
}

/// The step at which a call has failed, whichever process has noticed it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Failure {
    /// The server has no such service or method. No handler ran.
    NoHandler,
    /// The arguments could not be encoded or decoded. No handler ran.
    Arguments {
        /// The definition of the arguments that the server knows, if it differs from the caller's.
        known: Option<Fingerprint>,
    },
    /// The handler ran, but its reply could not be encoded or decoded.
    Reply,
    /// The handler may or may not have run.
    Unknown,
}

impl Failure {
    /// Whether this failure proves that the call was not executed.
    pub fn precedes_handler(self) -> bool {
        matches!(self, Failure::NoHandler | Failure::Arguments { .. })
    }

    /// Recovers the failure from the text in which a server in another process reports it.
    ///
    /// This is the only function that interprets such text. All releases send and expect these
    /// words, so they are part of the protocol and must not change in [`CallError`].
    fn from_remote_text(text: &str) -> Failure {
        let known = || {
            let (_, expected) = text.split_once(", expected ")?;
            expected.split_once('(')?.1.split_once(')')?.0.parse().ok()
        };
        let begins = |words| text.starts_with(words);
        if begins("cannot decode the arguments") {
            Failure::Arguments { known: known() }
        } else if begins("cannot encode the arguments") {
            Failure::Arguments { known: None }
        } else if begins("cannot encode the reply") || begins("cannot decode the reply") {
            Failure::Reply
        } else if begins("the server has no service ")
            || begins("service \"") && text.contains("\" has no method \"")
        {
            Failure::NoHandler
        } else {
            Failure::Unknown
        }
    }
}

impl CallError {
    /// The step at which the call has failed. Use this, and not the text of the error, to decide
    /// whether a request was executed.
    pub fn failure(&self) -> Failure {
        match self {
            CallError::NoReply => Failure::Unknown,
            CallError::UnknownService { .. } | CallError::UnknownMethod { .. } => {
                Failure::NoHandler
            }
            CallError::Decode {
                what: "arguments",
                source: labgob::Error::WrongType { expected, .. },
            } => Failure::Arguments { known: Some(*expected) },
            CallError::Encode { what: "arguments", .. }
            | CallError::Decode { what: "arguments", .. }
            | CallError::OlderServer { .. } => Failure::Arguments { known: None },
            CallError::Encode { .. } | CallError::Decode { .. } => Failure::Reply,
            CallError::Remote(text) => Failure::from_remote_text(text),
        }
    }

    /// The definition of the arguments that the server knows, if it could not decode the arguments.
    /// No handler ran. [`Encoded::older`](crate::Encoded::older) encodes them for this server.
    pub fn known_arguments(&self) -> Option<Fingerprint> {
        match self.failure() {
            Failure::Arguments { known } => known,
            _ => None,
        }
    }
}

/// A [`Network`](crate::Network) was set up with a wrong name. The network remains unchanged.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NetworkError {
    /// Names of ends are unique in a network.
    #[error("there is an end named {0} already: delete it first, or choose another name")]
    NameTaken(Name),
    /// There is no end of this name, or it was deleted.
    #[error("there is no end named {0}: make it first")]
    UnknownEnd(Name),
    /// There is no server of this name, or it was deleted.
    #[error("there is no server named {0}: add it first")]
    UnknownServer(Name),
}
