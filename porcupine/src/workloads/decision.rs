//! The result type of the decision procedures in this crate.
//!
//! [`Model::decide`](crate::Model::decide) returns an `Option<bool>`. Within a procedure, a
//! `Result` is more convenient, because `?` then passes on both a contradiction and an exhausted
//! budget.

/// The reason why a decision procedure does not accept a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NotAccepted {
    /// The partition is certainly not linearizable.
    Illegal,
    /// The procedure does not apply, or has used up its budget. The general search must decide.
    Undecided,
}

/// Converts the result of a procedure into that of [`Model::decide`](crate::Model::decide).
pub(super) fn to_decision(result: Result<(), NotAccepted>) -> Option<bool> {
    match result {
        Ok(()) => Some(true),
        Err(NotAccepted::Illegal) => Some(false),
        Err(NotAccepted::Undecided) => None,
    }
}
