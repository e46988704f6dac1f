//! The phrases in error messages that are part of the wire protocol. **They must never change.**
//!
//! A server in another process sends a [`CallError`] as text, without an error code. Clients of
//! every release parse that text to find out whether the handler ran, so after a rewording they
//! would misjudge whether their request took effect.

use labgob::Fingerprint;

use crate::{CallError, Failure};

/// These two start a message, and are followed by [`ARGUMENTS`] or [`REPLY`].
pub(crate) const CANNOT_ENCODE: &str = "cannot encode the";
pub(crate) const CANNOT_DECODE: &str = "cannot decode the";
pub(crate) const ARGUMENTS: &str = "arguments";
pub(crate) const REPLY: &str = "reply";
/// Starts a message, and is followed by the name of the service.
pub(crate) const NO_SERVICE: &str = "the server has no service";
/// These two form `service "Name" has no method "Name"`, at the start of a message.
pub(crate) const SERVICE: &str = "service";
pub(crate) const NO_METHOD: &str = "has no method";
/// Starts a message, and is followed by the reason. Like all failures of a reply, it begins with
/// [`CANNOT_ENCODE`] and [`REPLY`].
pub(crate) const OLDER_CLIENT: &str =
    "cannot encode the reply for an older client, although the handler has run: ";
/// In [`labgob::Error::WrongType`], this precedes `Type (fingerprint)`.
const EXPECTED: &str = ", expected ";

/// Turns the text of a [`CallError::OlderClient`] back into that error, on which callers act.
#[inline]
pub(crate) fn restore(error: CallError) -> CallError {
    match &error {
        CallError::Remote(text) if let Some(reason) = text.strip_prefix(OLDER_CLIENT) => {
            CallError::OlderClient { reason: reason.to_owned() }
        }
        _ => error,
    }
}

/// Classifies an error that a server has sent. No other file may interpret such text.
pub(crate) fn classify(text: &str) -> Failure {
    let starts = |first, second| text.starts_with(&format!("{first} {second}"));
    let is_unknown_method = starts(SERVICE, "\"") && text.contains(&format!("\" {NO_METHOD} \""));

    if starts(CANNOT_DECODE, ARGUMENTS) {
        Failure::Arguments { known: expected_type(text) }
    } else if starts(CANNOT_ENCODE, ARGUMENTS) {
        Failure::Arguments { known: None }
    } else if starts(CANNOT_ENCODE, REPLY) || starts(CANNOT_DECODE, REPLY) {
        Failure::Reply
    } else if starts(NO_SERVICE, "") || is_unknown_method {
        Failure::NoHandler
    } else {
        Failure::Unknown
    }
}

/// Extracts the fingerprint from a message that contains `, expected Type (fingerprint)`.
fn expected_type(text: &str) -> Option<Fingerprint> {
    let (_, expected) = text.split_once(EXPECTED)?;
    let (_type_name, rest) = expected.split_once('(')?;
    let (fingerprint, _) = rest.split_once(')')?;
    fingerprint.parse().ok()
}
