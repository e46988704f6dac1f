//! A clerk's retry loop, which tries the servers of a group in turn until it finds the leader.

use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use labrt::Instant;

use crate::retry::{Attempts, InProgress, Next};
use crate::waiting::Waiting;
use crate::{CallError, ClientEnd, Method};

/// The servers of one group, as a clerk sees them. Several tasks may share it.
///
/// A clerk does not know which server is the leader, so it starts with the one that served its last
/// request. If that server is not the leader or does not reply, it tries the next. After each full
/// round it backs off: the pause starts at 10 ms and doubles up to [`LONGEST_PAUSE`], and half of
/// it is random (jitter), so that clerks do not all retry at the same moment. A leader that is
/// [busy](crate::Refusal::Busy) is asked again, after a pause that doubles from 10 ms up to
/// 320 ms. If too little time is left for its reply, the call waits for its deadline instead.
#[derive(Debug)]
pub struct Servers {
    pub(crate) ends: Vec<ClientEnd>,
    /// The server to try first: the last one that served a request or, after a timeout, the one
    /// after the last that was tried.
    pub(crate) first: AtomicUsize,
    /// The timeout of one attempt.
    pub(crate) timeout: Duration,
    last_error: parking_lot::Mutex<Option<CallError>>,
}

/// The maximum pause between two rounds of retries: 80 ms.
pub const LONGEST_PAUSE: Duration = Duration::from_millis(80);

/// The default timeout of one attempt on one server: 2 s. A healthy server replies sooner, if only
/// to say that it is busy or not the leader, so one that takes longer has probably hung.
pub const TRY_TIME: Duration = Duration::from_secs(2);

/// A deadline that never expires, for retrying indefinitely.
pub const NEVER: Instant = Instant::from_nanos(u64::MAX);

/// The error for an empty list of servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a clerk needs at least one server")]
pub struct NoServers;

/// The result of a successful request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Answered<R> {
    /// The value that `decide` returned for the reply that it accepted.
    pub answer: R,
    /// Whether there was no earlier attempt, apart from [refused](crate::Refusal) ones. Otherwise
    /// one of them may have been executed too, which matters for a request that is not idempotent.
    pub first_try: bool,
}

/// Why the retry loop gave up.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unanswered {
    /// The deadline passed before any reply was accepted. The request may have been executed, or
    /// may still be executed later.
    #[error("no server answered in time: the request may or may not take effect")]
    TimedOut,
    /// The request or its reply cannot be encoded or decoded, for example because it is too large,
    /// so retrying will not help. [`CallError::failure`] tells you whether the handler ran.
    #[error("the request failed, and retrying will not help: {0}")]
    Rejected(CallError),
}

/// Whether every server would fail in the same way, because it encodes or decodes the same values.
fn is_final(error: &CallError) -> bool {
    matches!(error.failure(), crate::Failure::Arguments { .. } | crate::Failure::Reply)
}

impl Servers {
    /// Creates the list from a client end to each server, in any order.
    ///
    /// # Errors
    /// [`NoServers`] if the list is empty.
    pub fn new(ends: Vec<ClientEnd>) -> Result<Servers, NoServers> {
        if ends.is_empty() {
            return Err(NoServers);
        }
        let (first, last_error) = Default::default();
        Ok(Servers { ends, first, timeout: TRY_TIME, last_error })
    }

    /// Sets how long to wait for one server's reply before asking the next, instead of
    /// [`TRY_TIME`]. Choose twice the timeout of the servers, and more than the slowest request
    /// takes. A server that has just said that it is busy gets twice as long. Less than 1 ms counts
    /// as 1 ms. A transport may have a shorter timeout of its own.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Servers {
        Servers { timeout, ..self }
    }

    /// The last error, other than a lost message, after which a call tried another server. It
    /// explains timeouts that are due to a misspelled name, or to servers of another service.
    pub fn last_error(&self) -> Option<CallError> {
        self.last_error.lock().clone()
    }

    /// Calls the method `G` on each server in turn until `decide` accepts a reply or `deadline`
    /// passes. `decide` returns `None` for a reply such as "not the leader", which moves on to the
    /// next server. At least one server is tried, even if the deadline has already passed.
    ///
    /// # Errors
    /// [`Unanswered::TimedOut`] if the deadline passes, which [`NEVER`] does not, and
    /// [`Unanswered::Rejected`] if retrying cannot help.
    pub fn ask_until<G: Method, R>(
        &self,
        deadline: Instant,
        args: &G::Args,
        decide: impl FnMut(G::Reply) -> Option<R>,
    ) -> Result<Answered<R>, Unanswered> {
        self.ask_within::<G, R>(deadline, deadline, args, decide)
    }

    /// [`ask_until`](Servers::ask_until) for a caller that blocks or polls.
    #[doc(hidden)] // for rsm's clerk
    pub async fn ask_until_with<G: Method, R>(
        &self,
        waiting: Waiting,
        deadline: Instant,
        args: &G::Args,
        decide: impl FnMut(G::Reply) -> Option<R>,
    ) -> Result<Answered<R>, Unanswered> {
        let mut attempts = Attempts::new(self, deadline);
        let gives_up = |_, error: &CallError| is_final(error);
        self.ask::<G, R>(waiting, &mut attempts, deadline, args, decide, gives_up).await
    }

    /// Like [`ask_until`](Servers::ask_until), but stops retrying at `until`, and waits for the
    /// reply to the last attempt until `deadline`. A slow reply then does not cause a second
    /// request.
    ///
    /// # Errors
    /// The same as for [`ask_until`](Servers::ask_until).
    pub fn ask_within<G: Method, R>(
        &self,
        until: Instant,
        deadline: Instant,
        args: &G::Args,
        decide: impl FnMut(G::Reply) -> Option<R>,
    ) -> Result<Answered<R>, Unanswered> {
        let mut attempts = Attempts::new(self, deadline);
        let gives_up = |_, error: &CallError| is_final(error);
        Waiting::block(|it| self.ask::<G, R>(it, &mut attempts, until, args, decide, gives_up))
    }

    /// Like [`ask_within`](Servers::ask_within), but keeps trying if a server rejects the call, for
    /// example because it uses other types. This suits a clerk whose error type cannot report such
    /// a mismatch. The cause is logged and kept in [`last_error`](Servers::last_error).
    ///
    /// Clears `first_try` if a failed attempt may take effect, even if the result is an error, so
    /// that the call can continue with another group.
    ///
    /// # Errors
    /// [`Unanswered::TimedOut`], or [`Unanswered::Rejected`] if the arguments cannot be encoded.
    #[doc(hidden)] // for the key/value clerks
    pub fn keep_asking<G: Method, R>(
        &self,
        until: Instant,
        deadline: Instant,
        first_try: &mut bool,
        args: &G::Args,
        decide: impl FnMut(G::Reply) -> Option<R>,
    ) -> Result<Answered<R>, Unanswered> {
        let mut attempts = Attempts::new(self, deadline);
        let gives_up = |_, error: &CallError| {
            matches!(error, CallError::Encode { .. }) && error.failure().precedes_handler()
        };
        let answered =
            Waiting::block(|it| self.ask::<G, R>(it, &mut attempts, until, args, decide, gives_up));
        *first_try &= attempts.is_first_try();
        answered
    }

    /// Like [`ask_until`](Servers::ask_until), for a method that the servers may not implement. It
    /// gives up once a majority has twice reported the method as unknown, unless any server has
    /// replied to it. Use it only for read-only requests, because a server whose reply was lost may
    /// have executed the request.
    ///
    /// # Errors
    /// [`Unanswered::Rejected`] if the method is missing; otherwise the same as for `ask_until`.
    pub fn ask_if_offered<G: Method, R>(
        &self,
        deadline: Instant,
        args: &G::Args,
        decide: impl FnMut(G::Reply) -> Option<R>,
    ) -> Result<Answered<R>, Unanswered> {
        Waiting::block(|waiting| self.ask_if_offered_with::<G, R>(waiting, deadline, args, decide))
    }

    /// [`ask_if_offered`](Servers::ask_if_offered) for a caller that blocks or polls.
    #[doc(hidden)] // for rsm's clerk
    pub async fn ask_if_offered_with<G: Method, R>(
        &self,
        waiting: Waiting,
        deadline: Instant,
        args: &G::Args,
        mut decide: impl FnMut(G::Reply) -> Option<R>,
    ) -> Result<Answered<R>, Unanswered> {
        use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
        // During a rolling upgrade, the first server that offers the method may not lead yet.
        let is_offered = AtomicBool::new(false); // a `Cell` would keep the future on one thread
        let decide = |reply| {
            is_offered.store(true, Relaxed);
            decide(reply)
        };
        let mut refusals = vec![0_usize; self.ends.len()];
        let gives_up = |server: usize, error: &CallError| {
            refusals[server] += usize::from(error.failure() == crate::Failure::NoHandler);
            let lacking = refusals.iter().filter(|refusals| **refusals >= 2).count();
            // A list may have spare ends for future members, which have no id until then.
            let members = self.ends.iter().filter(|end| end.server_id().is_some()).count();
            let servers = if members > 0 { members } else { self.ends.len() };
            is_final(error) || !is_offered.load(Relaxed) && lacking > servers / 2
        };
        let mut attempts = Attempts::new(self, deadline);
        self.ask::<G, R>(waiting, &mut attempts, deadline, args, decide, gives_up).await
    }

    /// The retry loop. `gives_up` is called with the server's position for each error other than
    /// a lost message, and ends the loop by returning `true`.
    ///
    /// It is `async` so that it can serve futures too. With [`Waiting::Blocking`], as in the labs,
    /// each `await` simply blocks the task.
    async fn ask<G: Method, R>(
        &self,
        waiting: Waiting,
        attempts: &mut Attempts,
        until: Instant,
        args: &G::Args,
        mut decide: impl FnMut(G::Reply) -> Option<R>,
        mut gives_up: impl FnMut(usize, &CallError) -> bool,
    ) -> Result<Answered<R>, Unanswered> {
        let mut older = crate::early_builds::OlderServers::default();
        loop {
            let (server, timeout) = (attempts.server(), attempts.timeout(self));
            let in_progress = InProgress(self, server);
            let (outcome, refusal) = waiting.attempt::<G>(&self.ends[server], timeout, args).await;
            let outcome = older.retry::<G>(waiting, &self.ends, server, timeout, args, outcome);
            let outcome = outcome.await;
            in_progress.finish();
            match outcome {
                Ok(reply) => {
                    if let Some(answer) = decide(reply) {
                        attempts.answered(self);
                        return Ok(Answered { answer, first_try: attempts.is_first_try() });
                    }
                }
                Err(CallError::NoReply) => {}
                Err(error) if gives_up(server, &error) => {
                    return Err(Unanswered::Rejected(error));
                }
                // The network is misconfigured. That may be corrected during the run, so retry.
                Err(error) => {
                    log::error!(target: "rpc", "{}: {error}", G::METHOD);
                    *self.last_error.lock() = Some(error);
                }
            }
            let next = attempts.failed(self, refusal, until);
            let (Next::RetryAfter(pause) | Next::TimeOutAfter(pause)) = next;
            if !pause.is_zero() {
                waiting.sleep(pause).await;
            }
            if let Next::TimeOutAfter(_) = next {
                return Err(Unanswered::TimedOut);
            }
        }
    }
}
