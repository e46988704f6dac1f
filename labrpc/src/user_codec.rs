//! Runs a user's `Serialize` or `Deserialize` for one call, so that a panic on threads becomes an
//! error of that call.

use labrt::panics::contain;

/// Runs `encode`, which calls `Serialize`.
///
/// # Errors
/// That of `encode`, or [`labgob::Error::Refused`] with the message of its panic.
#[inline]
pub fn encode<T>(encode: impl FnOnce() -> Result<T, labgob::Error>) -> Result<T, labgob::Error> {
    match contain(&"the `Serialize` of a request or a reply", encode) {
        Ok(result) => result,
        Err(message) => Err(labgob::Error::Refused { what: describe("Serialize", &message) }),
    }
}

/// Runs `decode`, which calls `Deserialize`.
///
/// # Errors
/// That of `decode`, or [`labgob::Error::Corrupt`] with the message of its panic.
#[inline]
pub fn decode<T>(decode: impl FnOnce() -> Result<T, labgob::Error>) -> Result<T, labgob::Error> {
    match contain(&"the `Deserialize` of a request or a reply", decode) {
        Ok(result) => result,
        Err(message) => {
            Err(labgob::Error::Corrupt { offset: 0, what: describe("Deserialize", &message) })
        }
    }
}

fn describe(serde_trait: &str, message: &str) -> String {
    format!("its `{serde_trait}` has panicked: {message}")
}
