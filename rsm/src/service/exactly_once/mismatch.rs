//! Reports a request or a reply that cannot be encoded or decoded in terms of the user's own type.
//!
//! labgob blames the outermost type of a message. For a service that is one of our envelopes, which
//! the user has never seen.

use std::any::type_name;

use labrpc::{Failure, Unanswered};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::CallError;

/// Converts the error of a call in whose envelopes the user's types `Q` and `R` travel.
#[cold]
pub(crate) fn to_call_error<Q, R>(unanswered: Unanswered) -> CallError
where
    Q: Serialize + DeserializeOwned + 'static,
    R: Serialize + DeserializeOwned + 'static,
{
    let reason = match &unanswered {
        Unanswered::Rejected(labrpc::CallError::Retry(error)) => restate::<Q, R>(error),
        Unanswered::Rejected(error) => restate::<Q, R>(error),
        Unanswered::TimedOut => None,
    };
    match (CallError::from(unanswered), reason) {
        (CallError::Rejected(_), Some(reason)) => CallError::Rejected(reason),
        (CallError::RetryRejected(_), Some(reason)) => CallError::RetryRejected(reason),
        (CallError::Unreadable(_), Some(reason)) => CallError::Unreadable(reason),
        (error, _) => error,
    }
}

/// Another text for `error`, if its own may name an envelope.
fn restate<Q, R>(error: &labrpc::CallError) -> Option<String>
where
    Q: Serialize + DeserializeOwned + 'static,
    R: Serialize + DeserializeOwned + 'static,
{
    use labgob::Error::{Unsupported, WrongType};
    use labrpc::CallError::{Decode, Encode, Remote};

    match (error.failure(), error) {
        (Failure::Arguments { known: Some(_) }, _) => Some(describe_difference::<Q>()),
        (Failure::Reply, Decode { source: WrongType { .. }, .. }) => {
            Some(describe_difference::<R>())
        }
        (Failure::Arguments { .. }, Encode { source: Unsupported { .. }, .. }) => find_flaw::<Q>(),
        // Another process does not tell us the cause, except in words.
        (Failure::Reply, Encode { source: Unsupported { .. }, .. } | Remote(_)) => find_flaw::<R>(),
        _ => None,
    }
}

fn describe_difference<T>() -> String {
    format!(
        "this client and the server have different definitions of `{}`, and the server cannot \
         convert between them. Build the client from the same source as the servers. For the \
         changes that old clients survive, see \"Change a type\" in docs/services/stored-types.md",
        type_name::<T>()
    )
}

fn find_flaw<T: Serialize + DeserializeOwned + 'static>() -> Option<String> {
    labgob::check_type::<T>().err().map(|flaw| flaw.to_string())
}
