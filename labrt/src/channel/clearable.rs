//! A channel whose sender can take back all waiting values in one step.
//!
//! A loop of `try_recv` cannot do that. If the loop takes value 5 while the receiver takes value 6,
//! the receiver sees a sequence with a gap. So on threads, both sides remove values only under a
//! lock, the [`RemovalLock`](super::on_threads::RemovalLock).

use std::panic::Location;
use std::sync::Arc;

use super::{Receiver, ReceiverKind, Sender, on_threads, unbounded};

/// Like [`unbounded`], with a sender that can [clear](ClearableSender::clear) the channel.
#[track_caller]
pub fn clearable<T>() -> (ClearableSender<T>, Receiver<T>) {
    let (sender, mut receiver) = unbounded();
    if let ReceiverKind::Threads(receiver) = &mut receiver.0 {
        receiver.removal_lock = Some(Arc::default());
    }
    (ClearableSender { sender, waiting: receiver.clone() }, receiver)
}

/// The only sending end of a [`clearable`] channel. Dropping it disconnects the channel.
#[derive(Debug)]
pub struct ClearableSender<T> {
    sender: Sender<T>,
    /// The end through which waiting values are taken back.
    waiting: Receiver<T>,
}

impl<T> ClearableSender<T> {
    /// Sends a value without waiting.
    #[track_caller]
    pub fn send(&self, value: T) {
        // Sending cannot fail, because `waiting` keeps the channel connected.
        let _ = self.sender.send(value);
    }

    /// Drops all values that are waiting. Of the values that were sent so far, the receivers have
    /// then got a prefix.
    #[track_caller]
    pub fn clear(&self) {
        let values = match &self.waiting.0 {
            ReceiverKind::Threads(receiver) => on_threads::take_all(receiver),
            ReceiverKind::Simulated(channel) => channel.take_all(Location::caller()),
        };
        drop(values); // outside the locks: destructors are user code
    }
}
