//! Why a value was not sent or received.

use std::fmt;

/// No receiver is left, so the value could not be sent. Contains the value.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("cannot send: every receiver has been dropped")]
pub struct SendError<T>(pub T);

/// Why a value was not sent without waiting.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TrySendError<T> {
    /// The channel is full or, for a rendezvous channel, no task is waiting to receive.
    #[error("the channel is full")]
    Full(T),
    /// No receiver is left.
    #[error("cannot send: every receiver has been dropped")]
    Disconnected(T),
}

impl<T> fmt::Debug for SendError<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SendError(..)")
    }
}

impl<T> fmt::Debug for TrySendError<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TrySendError::Full(_) => f.write_str("Full(..)"),
            TrySendError::Disconnected(_) => f.write_str("Disconnected(..)"),
        }
    }
}

/// The channel is empty and no sender is left, so no value will come.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the channel is empty and every sender has been dropped")]
pub struct RecvError;

/// Why nothing was received without waiting.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TryRecvError {
    /// The channel is empty at the moment.
    #[error("the channel is empty")]
    Empty,
    /// The channel is empty and no sender is left.
    #[error("the channel is empty and every sender has been dropped")]
    Disconnected,
}

impl TryRecvError {
    /// The error to return when a wait with a timeout has ended without a value.
    pub(crate) fn into_timeout_error(self) -> RecvTimeoutError {
        match self {
            TryRecvError::Empty => RecvTimeoutError::Timeout,
            TryRecvError::Disconnected => RecvTimeoutError::Disconnected,
        }
    }
}

/// Why nothing was received in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecvTimeoutError {
    /// The timeout expired.
    #[error("timed out waiting for a value")]
    Timeout,
    /// The channel is empty and no sender is left.
    #[error("the channel is empty and every sender has been dropped")]
    Disconnected,
}
