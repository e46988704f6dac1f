//! How a request enters the log. The public methods differ only in whether they block or take a
//! callback, and in how much their errors tell. Every kind of caller goes through `propose`:
//!
//! ```text
//!   submit, submit_within, try_submit ──▶ propose_and_wait ──┐
//!   submit_then, try_submit_then ────────────────────────────┼──▶ propose ──▶ Pending, and Raft
//!   serve ──▶ submit_for_client ──▶ admission ───────────────┘
//! ```
//! The library's kvraft takes the third path. Admission control, which handouts lack, gives the
//! request its timeout, and passes it straight on unless the server is overloaded.
//!
//! `Pending` is the table in which callers wait until their entries are executed. The calls into
//! `hooks` are the places where features beyond the lab, such as rolling upgrades, can step in.

use std::sync::atomic::Ordering;
use std::time::Duration;

use labrt::oneshot;

use crate::operation::{Operation, OperationId};
use crate::shared::Shared;
use crate::{Rsm, StateMachine, SubmitError, SubmitFailure, hooks};

/// The maximum size of an encoded request, including its id, in bytes. The limit is checked before
/// the request is proposed, so every request in the log can be sent, saved and decoded.
///
/// States and snapshots have no limit.
pub const MAX_REQUEST_BYTES: usize = 33 << 20;

impl<M: StateMachine> Rsm<M> {
    /// Proposes `request` and waits until this server has executed it. Any number of callers may
    /// wait at the same time.
    ///
    /// # Errors
    /// * [`SubmitError::WrongLeader`]: this server does not lead, and nothing has changed; or it
    ///   learned of a newer term during the wait, and the request may still take effect. Stepping
    ///   down within the same term, as a partitioned leader does, does not end the wait.
    /// * [`SubmitError::ShutDown`]: the server was killed.
    /// * [`SubmitError::Overloaded`], [`SubmitError::Transferring`]: nothing has changed.
    /// * [`SubmitError::Encode`], [`SubmitError::TooLarge`]: the request cannot be written to the
    ///   log, or could not be read from it.
    #[track_caller]
    pub fn submit(&self, request: M::Request) -> Result<M::Reply, SubmitError> {
        self.propose_and_wait(None, request).map_err(|failure| failure.error)
    }

    /// [`submit`](Rsm::submit) with a timeout.
    ///
    /// # Errors
    /// [`SubmitError::TimedOut`] after `timeout`; the request may still take effect. Also those of
    /// [`submit`](Rsm::submit).
    #[track_caller]
    pub fn submit_within(
        &self,
        timeout: Duration,
        request: M::Request,
    ) -> Result<M::Reply, SubmitError> {
        self.propose_and_wait(Some(timeout), request).map_err(|failure| failure.error)
    }

    /// Proposes `request` without blocking. The callback `then` is called once, with the reply
    /// after this server has executed the request, or with an error. It typically owns a
    /// [`labrpc::Responder`], so that no task has to wait.
    ///
    /// After `timeout`, `then` gets [`SubmitError::TimedOut`] although the request may still take
    /// effect. Servers need a timeout because a leader does not notice immediately that it is
    /// partitioned from the majority.
    ///
    /// `then` runs without a lock on the task that ends the wait, which may be the caller's own. It
    /// must not block: other callers are answered by the same task. If the server is killed, or
    /// stops because its last handle was dropped, `then` gets [`SubmitError::ShutDown`]. If its
    /// node crashes, `then` is dropped without a call.
    pub fn submit_then(
        &self,
        timeout: Option<Duration>,
        request: M::Request,
        then: impl FnOnce(Result<M::Reply, SubmitError>) + Send + 'static,
    ) {
        let then =
            |outcome: Result<_, SubmitFailure>| then(outcome.map_err(|failure| failure.error));
        self.try_submit_then(timeout, request, then);
    }

    /// [`submit`](Rsm::submit) with an optional timeout, for a caller who must know whether a
    /// failed request may still take effect.
    ///
    /// # Errors
    /// Those of [`submit_within`](Rsm::submit_within), inside a [`SubmitFailure`].
    #[track_caller]
    pub fn try_submit(
        &self,
        timeout: Option<Duration>,
        request: M::Request,
    ) -> Result<M::Reply, SubmitFailure> {
        self.propose_and_wait(timeout, request)
    }

    /// Like [`submit_then`](Rsm::submit_then), with an error that also tells whether the request
    /// may still take effect.
    pub fn try_submit_then(
        &self,
        timeout: Option<Duration>,
        request: M::Request,
        then: impl FnOnce(Result<M::Reply, SubmitFailure>) + Send + 'static,
    ) {
        self.propose(timeout, request, contained(then));
    }
}

/// Wraps the callback of a request. It runs on a task that others need, which a panic must not end.
pub(crate) fn contained<T>(then: impl FnOnce(T) + Send) -> impl FnOnce(T) + Send {
    move |outcome| _ = hooks::contain(&"the callback of a request", || then(outcome))
}

/// The steps of a proposal, which all of the methods above share.
impl<M: StateMachine> Rsm<M> {
    /// Proposes the request, and blocks until it has been executed or has failed.
    #[track_caller]
    pub(crate) fn propose_and_wait(
        &self,
        timeout: Option<Duration>,
        request: M::Request,
    ) -> Result<M::Reply, SubmitFailure> {
        let (sender, outcome) = oneshot::channel();
        self.propose(timeout, request, move |outcome| {
            let _ = sender.send(outcome); // the caller's node may have crashed
        });
        outcome.recv().unwrap_or(Err(SubmitFailure::proposed(SubmitError::ShutDown)))
    }

    /// Gives the request an id and proposes it. `then` is called as for `submit_then`.
    pub(crate) fn propose(
        &self,
        timeout: Option<Duration>,
        request: M::Request,
        then: impl FnOnce(Result<M::Reply, SubmitFailure>) + Send + 'static,
    ) {
        let shared = &self.shared;
        if let Err(error) = self.leads() {
            return then(Err(SubmitFailure::refused(error)));
        }
        // The hook returns both unchanged, unless it takes over the request and answers the caller.
        let Some((request, then)) = hooks::before_submit(self, timeout, request, then) else {
            return;
        };

        let id = shared.ids.next();
        let operation = Operation { id, request };
        match hooks::encode(&operation) {
            Ok(command) => self.propose_encoded(id, timeout, command, then),
            Err(error) => then(Err(SubmitFailure::refused(error.into()))),
        }
    }

    /// Proposes the encoded operation `id`, and calls `then` as [`submit_then`](Rsm::submit_then)
    /// describes.
    pub(crate) fn propose_encoded(
        &self,
        id: OperationId,
        timeout: Option<Duration>,
        command: Vec<u8>,
        then: impl FnOnce(Result<M::Reply, SubmitFailure>) + Send + 'static,
    ) {
        let shared = &self.shared;
        if command.len() > MAX_REQUEST_BYTES {
            let error = SubmitError::TooLarge { bytes: command.len(), limit: MAX_REQUEST_BYTES };
            return then(Err(SubmitFailure::refused(error)));
        }

        if let Err(error) = hooks::check_command(shared, &command) {
            return then(Err(SubmitFailure::refused(error)));
        }

        let deadline = timeout.map(|timeout| shared.now() + timeout);
        // The caller is registered first, because the entry may be executed before its index is
        // known here.
        let registered = shared.pending.lock().register(id, deadline, Box::new(then));
        let new_deadline_check = match registered {
            Ok(check_at) => check_at,
            // The table of a stopped server hands the callback back.
            Err(then) => return then(Err(SubmitFailure::refused(SubmitError::ShutDown))),
        };
        // Callers share a timer, so a new one is needed only if none fires by this deadline.
        if let Some(check_at) = new_deadline_check {
            Shared::expire_at(shared, check_at);
        }

        match hooks::propose(shared, command) {
            Ok(proposed) => {
                // The index may reveal that this caller or another has lost its entry. Their
                // callbacks must run without the lock.
                let mut pending = shared.pending.lock();
                let ended = pending.record_position(id, proposed.index, proposed.term);
                drop(pending);
                ended.call();
            }
            Err(rejected) => self.fail_rejected(id, rejected),
        }
    }

    /// Fails the caller of the operation `id`, which Raft has rejected, if it still waits.
    fn fail_rejected(&self, id: OperationId, rejected: raft::ProposeError) {
        let shared = &self.shared;
        let then = shared.pending.lock().take(id);
        let Some(then) = then else { return };

        // If a failed write has stopped Raft, the entry may be on the disk.
        let may_take_effect = shared.raft.state().is_stopped();
        then(Err(SubmitFailure { error: rejected.into(), may_take_effect }));
    }

    /// Checks whether this server is the leader. It takes no lock, because clients try all servers
    /// in turn and followers should turn them away cheaply.
    pub(crate) fn leads(&self) -> Result<(), SubmitError> {
        match self.shared.raft.state() {
            status if status.is_stopped() => Err(SubmitError::ShutDown),
            status if !status.is_leader() => Err(SubmitError::WrongLeader),
            _ if self.shared.hooks.has_withdrawn() => Err(SubmitError::WrongLeader),
            _ if self.shared.is_stopping.load(Ordering::Relaxed) => Err(SubmitError::Transferring),
            _ => Ok(()),
        }
    }
}
