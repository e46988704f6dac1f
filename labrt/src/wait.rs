//! The reasons why a task is blocked, for both back ends.

use crate::line::{Line, Place};

/// The reason why a task is blocked. Reports show its `Display` text.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Wait {
    /// A lock. Its address identifies it, and reports name it by the line that created it.
    Lock { address: usize, created: Line },
    /// A notification on a condition variable.
    Condvar,
    /// A value on a channel.
    Receive,
    /// Space in a channel, or the receiver of a rendezvous.
    Send,
    /// The value of a oneshot channel.
    Answer,
    /// The end of a task. `None` on threads, where the number of the task is not known.
    Join { task: Option<u64> },
    /// A connection, bytes, or buffer space on a simulated network.
    Network,
    /// The end of a sleep that the task has asked for.
    Sleep,
    /// The end of a pause that the simulator has injected.
    Pause,
}

impl std::fmt::Display for Wait {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Wait::Lock { created, .. } => write!(f, "waits for {}", Place(created).lock_name()),
            Wait::Condvar => f.write_str("waits to be notified"),
            Wait::Receive => f.write_str("waits to receive"),
            Wait::Send => f.write_str("waits to send"),
            Wait::Answer => f.write_str("waits for an answer"),
            Wait::Join { task: Some(task) } => write!(f, "waits for task #{task} to end"),
            Wait::Join { task: None } => f.write_str("waits for a task to end"),
            Wait::Network => f.write_str("waits for the network"),
            Wait::Sleep => f.write_str("sleeps"),
            Wait::Pause => f.write_str("is paused by the simulator"),
        }
    }
}
