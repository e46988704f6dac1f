//! The blocking calls of a channel that was created outside a simulation.
//!
//! Each call first tries to finish without waiting, because only a wait has to be checked and
//! registered. The parameter `at` is the user's source line, for reports.

use std::sync::Arc;
use std::time::Duration;

use super::{RecvTimeoutError, SendError, TryRecvError};
use crate::line::Line;
use crate::sim::{self, Context};
use crate::threads::{self, Blocked};
use crate::wait::Wait;

/// Held while values are removed from a [clearable](super::clearable()) channel.
pub(super) type RemovalLock = parking_lot::Mutex<()>;

/// The receiving end of a channel between threads.
pub(super) struct ThreadReceiver<T> {
    pub(super) values: crossbeam_channel::Receiver<T>,
    /// `None` unless the channel is clearable.
    pub(super) removal_lock: Option<Arc<RemovalLock>>,
}

impl<T> Clone for ThreadReceiver<T> {
    fn clone(&self) -> ThreadReceiver<T> {
        ThreadReceiver { values: self.values.clone(), removal_lock: self.removal_lock.clone() }
    }
}

/// Removes the oldest value, if there is one.
pub(super) fn try_recv<T>(receiver: &ThreadReceiver<T>) -> Result<T, TryRecvError> {
    let _removing = receiver.removal_lock.as_deref().map(RemovalLock::lock);
    receiver.values.try_recv().map_err(|error| match error {
        crossbeam_channel::TryRecvError::Empty => TryRecvError::Empty,
        crossbeam_channel::TryRecvError::Disconnected => TryRecvError::Disconnected,
    })
}

/// Removes all values of a clearable channel, while no other thread removes any.
pub(super) fn take_all<T>(receiver: &ThreadReceiver<T>) -> Vec<T> {
    let _removing = receiver.removal_lock.as_deref().map(RemovalLock::lock);
    receiver.values.try_iter().collect()
}

/// Waits for a value, for at most `timeout` if there is one.
pub(super) fn recv<T>(
    receiver: &ThreadReceiver<T>,
    timeout: Option<Duration>,
    at: Line,
) -> Result<T, RecvTimeoutError> {
    match try_recv(receiver) {
        Ok(value) => return Ok(value),
        Err(error) if error == TryRecvError::Disconnected || !check_may_wait(at) => {
            return Err(RecvTimeoutError::Disconnected);
        }
        Err(_) => {}
    }

    // Register the wait, so that the report of a hang can show it.
    let deadline = timeout.map(|timeout| threads::now().saturating_add(timeout));
    let _blocked = Blocked::on(Wait::Receive, at, deadline);
    if receiver.removal_lock.is_some() {
        return wait_and_remove(receiver, deadline);
    }
    let Some(timeout) = timeout else {
        return receiver.values.recv().map_err(|_| RecvTimeoutError::Disconnected);
    };
    receiver.values.recv_timeout(timeout).map_err(|error| {
        if error.is_timeout() { RecvTimeoutError::Timeout } else { RecvTimeoutError::Disconnected }
    })
}

/// Receives from a clearable channel. The wait must not hold the lock, so it removes nothing, and
/// the value for which it ends may be gone again.
fn wait_and_remove<T>(
    receiver: &ThreadReceiver<T>,
    deadline: Option<Duration>,
) -> Result<T, RecvTimeoutError> {
    let mut arrival = crossbeam_channel::Select::new();
    arrival.recv(&receiver.values);
    loop {
        let has_timed_out = match deadline {
            Some(at) => arrival.ready_timeout(at.saturating_sub(threads::now())).is_err(),
            None => {
                arrival.ready();
                false
            }
        };
        match try_recv(receiver) {
            Err(TryRecvError::Empty) if !has_timed_out => {}
            outcome => return outcome.map_err(TryRecvError::into_timeout_error),
        }
    }
}

/// Sends a value, and waits while the channel is full.
pub(super) fn send<T>(
    sender: &crossbeam_channel::Sender<T>,
    value: T,
    at: Line,
) -> Result<(), SendError<T>> {
    let value = match sender.try_send(value) {
        Ok(()) => return Ok(()),
        Err(crossbeam_channel::TrySendError::Disconnected(value)) => return Err(SendError(value)),
        Err(crossbeam_channel::TrySendError::Full(value)) => value,
    };
    if !check_may_wait(at) {
        return Ok(()); // a dying task's value is lost with it
    }

    let _blocked = Blocked::on(Wait::Send, at, None);
    sender.send(value).map_err(|error| SendError(error.into_inner()))
}

/// Whether the caller may block on a channel that was created outside a simulation. A simulated
/// task may not, because it would block the only OS thread, so its run fails instead. Only a
/// task that is already unwinding gets `false`.
fn check_may_wait(at: Line) -> bool {
    if sim::context() == Context::Threads {
        return true;
    }
    if sim::may_block() {
        sim::fail_by_foreign_wait("channel", at);
    }
    false
}
