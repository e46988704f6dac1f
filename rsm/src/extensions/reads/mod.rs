//! Linearizable reads without a log entry (ReadIndex, §8 of the Raft paper).
//!
//! A read takes two steps. Raft confirms that this server still leads, and names the commit index.
//! The read then waits until the machine has executed that index, and runs on its state. A new
//! leader must commit an entry before the first step, for which its reads wait in [`early`].

mod early;
mod queue;

use std::sync::{Arc, Weak};
use std::time::Duration;

use labrt::channel::RecvTimeoutError;
use labrt::oneshot;
use labrt::panics::{contain, discard};

use crate::extensions::admission::prepare_read;
use crate::shared::Shared;
use crate::{Rsm, StateMachine};
pub(crate) use queue::{ReadQueue, run_read};

/// Why a read without a log entry has no result.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// This server is not the leader, or stepped down before the read was confirmed. Try another
    /// server.
    #[error("this server is not the leader: ask another one")]
    NotLeader,
    /// A majority did not confirm this server's leadership in time, or the machine did not execute
    /// the required entries in time. Try another server.
    #[error("the read was not confirmed in time: ask another server")]
    TimedOut,
    /// This server was killed. Ask another server.
    #[error("this server was shut down: ask another one")]
    ShutDown,
    /// The function that reads the machine has panicked. The server keeps running.
    #[error("the read has panicked: see the server's log")]
    Panicked,
}

impl From<raft::ReadError> for ReadError {
    fn from(error: raft::ReadError) -> ReadError {
        match error {
            raft::ReadError::TimedOut => ReadError::TimedOut,
            raft::ReadError::ShutDown => ReadError::ShutDown,
            _ => ReadError::NotLeader,
        }
    }
}

/// Raft's answer to a read: the index that the machine must have executed.
type Confirmation = Result<raft::Index, raft::ReadError>;

/// A read that Raft has yet to confirm.
struct Unconfirmed<C, Run, Then> {
    caller: C,
    is_waiting: fn(&C) -> bool,
    /// Reads the machine, unless an overloaded server skips that.
    read_or_skip: Run,
    /// Answers the caller.
    then: Then,
}

impl<C, Run, Then> Unconfirmed<C, Run, Then> {
    /// Answers the caller without reading the machine.
    fn end<T>(self, outcome: T)
    where
        Then: FnOnce(C, T),
    {
        discard(self.read_or_skip);
        (self.then)(self.caller, outcome);
    }
}

/// Reports a read that [`Rsm::read_for`] has skipped as one that timed out.
fn skipped_as_timeout<R>(outcome: Result<Option<R>, ReadError>) -> Result<R, ReadError> {
    outcome?.ok_or(ReadError::TimedOut)
}

/// Wraps the callback of a read. It runs on a task that others need, which a panic must not end.
fn contained<C, T>(then: impl FnOnce(C, T) + Send) -> impl FnOnce(C, T) + Send {
    move |caller, outcome| _ = contain(&"the callback of a read", || then(caller, outcome))
}

impl<M: StateMachine> Rsm<M> {
    /// Reads the machine without a log entry (§8). The read includes everything that any server had
    /// executed before this call: Raft confirms that this server still leads, and `read` runs once
    /// the machine has executed everything that was committed by then. `then` is called once, with
    /// the result of `read` or with an error.
    ///
    /// `timeout` is the timeout for the confirmation, which Raft checks at each heartbeat. On a new
    /// leader, that includes the time to commit [its first entry](Rsm::write_first_entry_of_term).
    /// The rules of [`submit_then`](Rsm::submit_then) apply to `then`. A server that is overloaded
    /// with reads reports [`ReadError::TimedOut`] too, without running `read`. If `read`
    /// [panics](crate#panics), `then` gets [`ReadError::Panicked`].
    pub fn read_then<R: 'static, F: FnOnce(Result<R, ReadError>) + Send + 'static>(
        &self,
        timeout: Duration,
        read: impl FnOnce(&M) -> R + Send + 'static,
        then: F,
    ) {
        let then = |(), outcome| then(skipped_as_timeout(outcome));
        // There is no caller to watch, so the read is always awaited.
        self.read_for((), |()| true, timeout, read, then);
    }

    /// Like [`read_then`](Rsm::read_then), for a `caller` that is passed on to `then`. The result
    /// is `None` if the read was skipped, because of overload or because `is_waiting` says that the
    /// caller has left.
    pub(crate) fn read_for<C: Send + 'static, R: 'static, F>(
        &self,
        caller: C,
        is_waiting: fn(&C) -> bool,
        timeout: Duration,
        read: impl FnOnce(&M) -> R + Send + 'static,
        then: F,
    ) where
        F: FnOnce(C, Result<Option<R>, ReadError>) + Send + 'static,
    {
        let read_or_skip = prepare_read(&self.shared, read);
        let then = contained(then);
        self.confirm_read(timeout, Unconfirmed { caller, is_waiting, read_or_skip, then });
    }

    /// The first step of [`Rsm::read_for`]: asks Raft to confirm the read within `timeout`.
    fn confirm_read<C: Send + 'static, R: 'static, Run, Then>(
        &self,
        timeout: Duration,
        read: Unconfirmed<C, Run, Then>,
    ) where
        Run: FnOnce(&Shared<M>, &M) -> Option<R> + Send + 'static,
        Then: FnOnce(C, Result<Option<R>, ReadError>) + Send + 'static,
    {
        // A strong reference would be a cycle, because `shared` owns Raft, which holds this
        // closure.
        let weak = Arc::downgrade(&self.shared);
        let on_confirmation =
            move |read: Unconfirmed<_, _, _>, confirmation: Confirmation| match confirmation {
                Ok(read_index) => read_when_executed(weak, read_index, read),
                Err(error) => fail_read(&weak, Box::new(move || read.end(Err(error.into())))),
            };

        // Raft hands the read back if it refuses it immediately.
        let started = self.shared.raft.read_index_then(timeout, read, on_confirmation);
        let Err((error, read)) = started else { return };
        if error != raft::ReadError::NothingCommitted {
            return read.end(Err(error.into()));
        }
        if timeout.is_zero() {
            return read.end(Err(ReadError::TimedOut));
        }

        let refused_at = self.shared.now();
        let retry = move |rsm: &Rsm<M>, read| {
            let time_left = timeout.saturating_sub(rsm.shared.now() - refused_at);
            rsm.confirm_read(time_left, read);
        };
        if let Err(read) = self.postpone_read(read, retry) {
            read.end(Ok(None));
        }
    }

    /// Like [`read_then`](Rsm::read_then), but blocks. It waits at most twice `timeout`: once for
    /// the confirmation, and once for the machine to catch up.
    ///
    /// # Errors
    /// [`ReadError`]. Unless `read` has panicked, ask another server.
    #[track_caller]
    pub fn read<R: Send + 'static>(
        &self,
        timeout: Duration,
        read: impl FnOnce(&M) -> R + Send + 'static,
    ) -> Result<R, ReadError> {
        let deadline = labrt::now() + timeout.saturating_mul(2);
        let (sender, receiver) = oneshot::channel();
        let then = |sender: oneshot::Sender<_>, outcome| {
            let _ = sender.send(skipped_as_timeout(outcome)); // the caller may have timed out
        };
        let begin = move |rsm: &Rsm<M>| {
            rsm.read_for(sender, |sender| !sender.is_closed(), timeout, read, then)
        };

        // A sole voter confirms a read at once, and the task that has asked then waits for the
        // machine's lock. That must not be this one, which has a deadline.
        if self.raft.inspect(|node| node.members().voters.is_single()) {
            let rsm = Rsm::unowned(Arc::clone(&self.shared));
            self.shared.node.spawn_detached("rsm-reads", move || begin(&rsm));
        } else {
            begin(self);
        }

        match receiver.recv_timeout(deadline - labrt::now()) {
            Ok(outcome) => outcome,
            Err(RecvTimeoutError::Timeout) => Err(ReadError::TimedOut),
            Err(RecvTimeoutError::Disconnected) => Err(ReadError::ShutDown),
        }
    }
}

/// Tells a caller that Raft has not confirmed its read, which may be because of a `kill`.
fn fail_read<M: StateMachine>(server: &Weak<Shared<M>>, tell_caller: Box<dyn FnOnce() + Send>) {
    match server.upgrade() {
        Some(shared) => shared.call_back_unlocked(tell_caller),
        None => tell_caller(),
    }
}

/// The second step of [`Rsm::read_for`]: runs the read once the machine has executed `read_index`.
fn read_when_executed<M: StateMachine, C: Send + 'static, R, Run, Then>(
    server: Weak<Shared<M>>,
    read_index: raft::Index,
    read: Unconfirmed<C, Run, Then>,
) where
    Run: FnOnce(&Shared<M>, &M) -> Option<R> + Send + 'static,
    Then: FnOnce(C, Result<Option<R>, ReadError>) + Send + 'static,
{
    let Unconfirmed { caller, is_waiting, read_or_skip, then } = read;
    let Some(shared) = server.upgrade() else { return then(caller, Err(ReadError::ShutDown)) };
    run_read(&shared, read_index, move |turn| {
        let shared = match turn {
            Ok(Some(shared)) => shared,
            Ok(None) => return then(caller, Ok(None)),
            Err(error) => return then(caller, Err(error)),
        };

        let outcome = shared.read_machine(|machine| {
            let is_awaited = is_waiting(&caller);
            let read = move || if is_awaited { read_or_skip(shared, machine) } else { None };
            contain(&"a read", read).map_err(|_| ReadError::Panicked)
        });
        then(caller, outcome.unwrap_or(Err(ReadError::ShutDown)));
    });
}
