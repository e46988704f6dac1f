//! The errors of the key/value services, and the size limits behind [`Error::TooLarge`].
//!
//! One enum serves both between server and clerk and between clerk and application. What a caller
//! most needs to know about an error is whether its Put may have taken effect all the same.

use std::fmt;
use std::str::FromStr;

use labrpc::{CallError, Unanswered};
use serde::{Deserialize, Serialize};

/// The reason why a Get or Put did not succeed, or may not have succeeded.
///
/// | error | made by | seen by | meaning |
/// |---|---|---|---|
/// | [`NoKey`](Error::NoKey) | server | clerk, application | not executed |
/// | [`Version`](Error::Version) | server | clerk, application | not executed |
/// | [`Maybe`](Error::Maybe) | clerk | application | a retry was rejected: executed once or not at all |
/// | [`WrongLeader`](Error::WrongLeader) | server | clerk | ask another server |
/// | [`WrongGroup`](Error::WrongGroup) | server | clerk | fetch the configuration again |
/// | [`TooLarge`](Error::TooLarge) | clerk, server | application | not executed |
/// | [`TimedOut`](Error::TimedOut) | clerk | application | executed once or not at all, or still to be executed |
///
/// The first five are the course's. The enum is not `#[non_exhaustive]`, because a clerk has to
/// handle every error.
///
/// `Display` and [`FromStr`] use texts in the form of the course (`ErrNoKey` …).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Error {
    /// The key is absent. For a Put: the key is absent, and the version in the request is not 0.
    NoKey,
    /// The key has another version than the Put names. Get the key again, then decide.
    ///
    /// From a clerk, it means that the Put has had no effect. That assumes a network that never
    /// duplicates a request, because a copy that the clerk knows nothing of could have succeeded.
    Version,
    /// A server has rejected a retry of the Put, and an earlier copy may have been executed; at
    /// most one was. Get the key to find out. A call without an answer ends with `TimedOut`.
    Maybe,
    /// This server does not lead its group, or it lost its leadership before it could answer.
    WrongLeader,
    /// This group does not serve the key's shard at the moment.
    WrongGroup,
    /// The key or the value is longer than the service accepts ([`MAX_KEY_BYTES`],
    /// [`MAX_VALUE_BYTES`]). Do not repeat the request.
    TooLarge,
    /// No server answered before the caller's deadline. A reply that cannot be decoded, such as
    /// that of another service, is no answer: see [`labrpc::Servers::last_error`].
    TimedOut,
}

/// The longest key that a service accepts, in bytes of UTF-8.
pub const MAX_KEY_BYTES: usize = 64 * 1024;

/// The longest value that a service accepts, in bytes of UTF-8. It also limits values that grow by
/// appending.
pub const MAX_VALUE_BYTES: usize = 32 * 1024 * 1024;

/// Checks a key against [`MAX_KEY_BYTES`] and a value against [`MAX_VALUE_BYTES`]. For a request
/// without a value, pass `""`.
///
/// # Errors
/// [`Error::TooLarge`].
pub fn check_sizes(key: &str, value: &str) -> Result<(), Error> {
    if key.len() > MAX_KEY_BYTES || value.len() > MAX_VALUE_BYTES {
        return Err(Error::TooLarge);
    }
    Ok(())
}

impl Error {
    /// All errors, in the order of their declaration.
    pub const ALL: [Error; 7] = [
        Error::NoKey,
        Error::Version,
        Error::Maybe,
        Error::WrongLeader,
        Error::WrongGroup,
        Error::TooLarge,
        Error::TimedOut,
    ];

    /// The text in the form of the course, such as `ErrNoKey`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Error::NoKey => "ErrNoKey",
            Error::Version => "ErrVersion",
            Error::Maybe => "ErrMaybe",
            Error::WrongLeader => "ErrWrongLeader",
            Error::WrongGroup => "ErrWrongGroup",
            Error::TooLarge => "ErrTooLarge",
            Error::TimedOut => "ErrTimedOut",
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl std::error::Error for Error {}

/// What a clerk tells its caller when the retry loop has ended without an answer.
impl From<Unanswered> for Error {
    fn from(unanswered: Unanswered) -> Error {
        match unanswered {
            // The request never reached a handler, because it could not be encoded. For keys and
            // values, the only possible reason is their size.
            Unanswered::Rejected(error @ CallError::Encode { .. })
                if error.failure().precedes_handler() =>
            {
                Error::TooLarge
            }
            // There is no usable answer, and the request may have been executed.
            Unanswered::TimedOut | Unanswered::Rejected(_) => Error::TimedOut,
        }
    }
}

impl FromStr for Error {
    type Err = UnknownError;

    fn from_str(text: &str) -> Result<Error, UnknownError> {
        Error::ALL
            .into_iter()
            .find(|error| error.as_str() == text)
            .ok_or_else(|| UnknownError(text.to_owned()))
    }
}

/// A text that names no [`Error`]. `OK` is such a text, because success is not an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownError(String);

impl fmt::Display for UnknownError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = Error::ALL.map(Error::as_str).join(", ");
        write!(f, "{:?} names no key/value error; expected one of {all}", self.0)
    }
}

impl std::error::Error for UnknownError {}
