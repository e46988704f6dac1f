//! The blocking calls of a channel that was created outside a simulation.
//!
//! Each call first tries to finish without waiting, because only a wait has to be checked and
//! registered. The parameter `at` is the user's source line, for reports.

use std::time::Duration;

use super::{RecvTimeoutError, SendError};
use crate::line::Line;
use crate::sim::{self, Context};
use crate::threads::{self, Blocked};
use crate::wait::Wait;

/// Waits for a value, for at most `timeout` if there is one.
pub(super) fn recv<T>(
    receiver: &crossbeam_channel::Receiver<T>,
    timeout: Option<Duration>,
    at: Line,
) -> Result<T, RecvTimeoutError> {
    match receiver.try_recv() {
        Ok(value) => return Ok(value),
        Err(error) if error.is_disconnected() || !check_may_wait(at) => {
            return Err(RecvTimeoutError::Disconnected);
        }
        Err(_) => {}
    }

    // Register the wait, so that the report of a hang can show it.
    let deadline = timeout.map(|timeout| threads::now().saturating_add(timeout));
    let _blocked = Blocked::on(Wait::Receive, at, deadline);
    let Some(timeout) = timeout else {
        return receiver.recv().map_err(|_| RecvTimeoutError::Disconnected);
    };
    receiver.recv_timeout(timeout).map_err(|error| {
        if error.is_timeout() { RecvTimeoutError::Timeout } else { RecvTimeoutError::Disconnected }
    })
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
