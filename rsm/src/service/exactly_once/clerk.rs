//! The client of a service.
//!
//! A call takes one of the clerk's sessions, numbers its request in it, and sends it to the servers
//! in turn until the leader answers. The servers recognise a repeated request by its number.
//! Blocking and async methods share one async body, `execute`, whose [`Waiting`] argument says how
//! it waits.
//!
//! The servers store each session's last reply, in case the request is repeated. A [`Release`]
//! tells them that they can discard it.
//!
//! Two hooks serve the test harness, and do nothing otherwise: a *watcher* learns which calls are
//! in progress, and a *witness* records requests and their outcomes for a failure report.

use std::any::Any;
use std::fmt;
use std::marker::PhantomData;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use labrpc::waiting::{Effect, Waiting};
use labrpc::{ClientEnd, NoServers, Servers, Unanswered};
use labrt::Instant;

use super::mismatch::to_call_error;
use super::pool::{Lease, Pool};
use super::release::Release;
use super::turns::Turns;
use super::{Answer, Call, Numbered, Open, Service};
use crate::internal::witness::WitnessedCall;
use crate::sessions::{SessionId, Stamp};
use crate::typed::{Accepts, Request};

/// The number of calls that can wait in one clerk for their turn. Further ones fail immediately
/// with [`CallError::Rejected`].
pub const MAX_QUEUED_CALLS: usize = 1 << 16;

/// The number of async queries that one clerk has in progress at a time. Up to
/// [`MAX_QUEUED_CALLS`] more wait for their turn.
pub const MAX_ASYNC_QUERIES: usize = 1024;

/// The number of async waits that one clerk has in progress at a time. Further ones are rejected
/// rather than queued, because the earlier ones may never end.
pub const MAX_ASYNC_WAITS: usize = 8192;

/// The largest reply that a clerk leaves in its session when it is dropped, in encoded bytes.
const MAX_ABANDONED_REPLY_BYTES: usize = 1024;

/// The reason why a clerk has no reply.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The client's session expired during the call, or the service was restored from a backup. The
    /// request was executed once or not at all.
    #[error("the client's session has expired: the request took effect once or not at all")]
    Unknown,
    /// The deadline has passed. The request was executed once or not at all, or may still be
    /// executed.
    #[error("no server answered in time: the request may or may not take effect")]
    TimedOut,
    /// The service or the clerk cannot accept the request, for this reason. It was not executed,
    /// and never will be.
    #[error("the service rejects the request: {0}")]
    Rejected(String),
    /// A server has rejected one copy of the request for this reason, but the fate of another copy
    /// is unknown. The request was executed once or not at all, or may still be executed.
    #[error("the service rejects a retry, but an earlier copy may or may not take effect: {0}")]
    RetryRejected(String),
    /// The request was executed, but its reply uses something that this client's build lacks, and
    /// that the text names. That is a new variant, or a new field that does not have its default,
    /// in a struct that also occurs in requests: the client would drop the field if it wrote the
    /// struct back. Other calls are not affected.
    #[error("the request was executed, but this client is too old for its reply: {0}")]
    NewerReply(String),
    /// The reply cannot be sent or read, for this reason: it is too large, or the servers have an
    /// incompatible type for it. The request was executed once or not at all, or may still be
    /// executed.
    #[error("the reply is unreadable, and the request may or may not take effect: {0}")]
    Unreadable(String),
}

impl From<Unanswered> for CallError {
    fn from(unanswered: Unanswered) -> CallError {
        match unanswered {
            Unanswered::TimedOut => CallError::TimedOut,
            Unanswered::Rejected(labrpc::CallError::Retry(error)) => {
                CallError::RetryRejected(error.to_string())
            }
            // Only `Answer::Done` contains a type that can grow.
            Unanswered::Rejected(labrpc::CallError::OlderClient { reason }) => {
                CallError::NewerReply(reason)
            }
            Unanswered::Rejected(error) if error.failure().precedes_handler() => {
                CallError::Rejected(error.to_string())
            }
            Unanswered::Rejected(error) => CallError::Unreadable(error.to_string()),
        }
    }
}

/// A client of one group of servers. Each request is executed exactly once, however often it is
/// sent. Several tasks may share a clerk. One that comes from [`Clerk::new`] sends their requests
/// one after the other, whereas the clerk inside a `daemon::Client` sends them concurrently.
/// Calls that have to wait are served in their order of arrival, except that under overload, a call
/// that has too little time left to succeed is passed over. If the leader is busy, a call backs off
/// and asks it again ([`Servers`]).
///
/// | to | use |
/// |---|---|
/// | execute a request | [`call`](Clerk::call) |
/// | execute one kind of [`requests!`](crate::requests), and get its type of reply | [`request`](Clerk::request) |
/// | read without a log entry | [`query`](Clerk::query) |
/// | wait until a query has an answer | [`wait`](Clerk::wait) |
///
/// Each of these blocks, and has three more forms: `_within` takes a timeout, `_async` returns a
/// future, and `_async_within` does both. You can mix them on the same clerk. A `daemon::Client`
/// and the clerk of a simulated test dereference to this type, so code that takes a `&Clerk` works
/// with both.
///
/// The servers keep the last reply of each session. When you drop the clerk, it sends a
/// [release](crate::sessions#releasing-a-reply) for those of more than 1 KiB, but neither waits for
/// an answer nor retries. To be sure, call [`release_replies`](Clerk::release_replies) first.
pub struct Clerk<M> {
    pub(crate) servers: Servers,
    /// The same servers, for releases, which go to all of them.
    ends: Arc<[ClientEnd]>,
    /// The timeout of one attempt, which `servers` has too.
    pub(crate) timeout: Duration,
    pub(crate) sessions: Pool,
    /// These two keep futures below the 10,000 calls that a real connection carries at a time, so
    /// that they leave room for requests. Blocking queries are limited by their threads.
    pub(crate) async_queries: Turns,
    pub(crate) async_waits: Turns,
    pub(crate) watcher: Option<Box<Watcher>>,
    /// The group id under which the witness records its calls, if it belongs to a test harness.
    pub(crate) gid: Option<u64>,
    machine: PhantomData<fn(M)>,
}

/// See [`Clerk::with_watcher`].
type Watcher = dyn Fn(Option<&dyn Any>) -> Result<WatchGuard, CallError> + Send + Sync;

/// A call holds this while it is in progress, so that the watcher notices its end.
pub(crate) type WatchGuard = Box<dyn Send>;

impl<M: Service> Clerk<M> {
    /// A clerk for the group of these servers.
    ///
    /// # Errors
    /// [`NoServers`] when the list is empty.
    pub fn new(servers: Vec<ClientEnd>) -> Result<Clerk<M>, NoServers> {
        Ok(Clerk {
            servers: Servers::new(servers.clone())?,
            ends: servers.into(),
            timeout: labrpc::servers::TRY_TIME,
            sessions: Pool::new(NonZeroUsize::MIN),
            async_queries: Turns::new(MAX_ASYNC_QUERIES, MAX_QUEUED_CALLS),
            async_waits: Turns::new(MAX_ASYNC_WAITS, 0),
            watcher: None,
            gid: None,
            machine: PhantomData,
        })
    }

    /// Sets how long the clerk waits for one server's reply before it asks the next. The default is
    /// 2 s. Choose twice the timeout of the servers, and more than your slowest request takes. This
    /// is not the deadline of a call, which [`call_within`](Clerk::call_within) sets.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Clerk<M> {
        Clerk { servers: self.servers.with_timeout(timeout), timeout, ..self }
    }

    /// Tells the watcher, if there is one, that a call begins.
    fn watch_call(&self, request: &M::Request) -> Result<Option<WatchGuard>, CallError> {
        self.watcher.as_ref().map(|watcher| watcher(Some(request))).transpose()
    }

    /// Tells the watcher, if there is one, that a query begins.
    pub(crate) fn watch_query(&self) -> Result<Option<WatchGuard>, CallError> {
        self.watcher.as_ref().map(|watcher| watcher(None)).transpose()
    }

    /// The session that will carry the next request, unless it is busy with another one.
    pub(crate) fn next_session(&self) -> SessionId {
        self.sessions.first_id()
    }

    /// Blocks until the request has been executed, and returns its reply.
    ///
    /// # Errors
    /// [`CallError::Unknown`] if the session ended during the call. That takes a restore from a
    /// backup, or [many requests](crate::sessions::SESSION_WINDOW) of other clients, which a busy
    /// service executes within seconds.
    /// [`CallError::Rejected`] if the service cannot accept the request, or if
    /// [`MAX_QUEUED_CALLS`] calls are already waiting for their turn.
    /// [`CallError::RetryRejected`] if the service says so only after an unanswered attempt.
    /// [`CallError::NewerReply`] if this client's build is too old for the reply.
    /// [`CallError::Unreadable`] if the reply cannot be sent or read for another reason.
    pub fn call(&self, request: M::Request) -> Result<M::Reply, CallError> {
        self.call_until(labrpc::NEVER, request)
    }

    /// Like [`call_until`](Clerk::call_until), with a deadline that is `timeout` from now.
    ///
    /// # Errors
    /// The same as for [`call_until`](Clerk::call_until).
    pub fn call_within(
        &self,
        timeout: Duration,
        request: M::Request,
    ) -> Result<M::Reply, CallError> {
        self.call_until(labrt::now() + timeout, request)
    }

    /// Like [`call`](Clerk::call), with a deadline. Any time spent waiting for other tasks that
    /// share the clerk counts towards it.
    ///
    /// # Errors
    /// [`CallError::TimedOut`] after the deadline, and those of [`call`](Clerk::call).
    pub fn call_until(
        &self,
        deadline: Instant,
        request: M::Request,
    ) -> Result<M::Reply, CallError> {
        Waiting::block(|waiting| self.execute(waiting, deadline, request))
    }

    /// Like [`call`](Clerk::call), but returns a future, which works on any executor and occupies
    /// no thread while it waits. It is `Send` if the request is `Sync`.
    ///
    /// The call takes its place in the queue when it is first polled. Once its turn has come, it
    /// holds a session until it completes or is dropped, so a future that you stop polling holds up
    /// other calls.
    ///
    /// # Cancellation
    /// The call has no deadline. To give up, drop the future, as an executor's `timeout` does. The
    /// clerk then sends nothing more for it, and the outcome is that of [`CallError::TimedOut`]:
    ///
    /// * If the call was still waiting for its turn, the request is never executed.
    /// * Otherwise a copy may have been sent. The request is executed at most once, possibly later,
    ///   and even after requests that you make afterwards. So if you repeat it, both may take
    ///   effect.
    ///
    /// Other calls are not affected. Each is still executed exactly once, and gets its own reply.
    ///
    /// # Errors
    /// The same as for [`call`](Clerk::call).
    pub async fn call_async(&self, request: M::Request) -> Result<M::Reply, CallError> {
        self.execute(Waiting::Polled, labrpc::NEVER, request).await
    }

    /// Like [`call_async`](Clerk::call_async), with a deadline that is `timeout` after the first
    /// poll. Prefer it to your executor's timeout. Under overload, a clerk that does not know the
    /// deadlines spends its turns on the oldest calls, which are dropped before their replies come.
    ///
    /// # Errors
    /// The same as for [`call_until`](Clerk::call_until).
    pub async fn call_async_within(
        &self,
        timeout: Duration,
        request: M::Request,
    ) -> Result<M::Reply, CallError> {
        self.execute(Waiting::Polled, labrt::now() + timeout, request).await
    }

    /// Like [`call`](Clerk::call), for one kind of [`requests!`](crate::requests). Returns the
    /// reply of that kind, or the same errors.
    pub fn request<Q: Request<M>>(&self, request: Q) -> Result<Q::Reply, CallError>
    where
        M: Accepts<Q>,
    {
        self.call(M::request(request)).map(M::reply)
    }

    /// [`request`](Clerk::request) in the form of [`call_within`](Clerk::call_within).
    pub fn request_within<Q: Request<M>>(
        &self,
        timeout: Duration,
        request: Q,
    ) -> Result<Q::Reply, CallError>
    where
        M: Accepts<Q>,
    {
        self.call_within(timeout, M::request(request)).map(M::reply)
    }

    /// [`request`](Clerk::request) in the form of [`call_async`](Clerk::call_async).
    pub async fn request_async<Q: Request<M>>(&self, request: Q) -> Result<Q::Reply, CallError>
    where
        M: Accepts<Q>,
    {
        self.call_async(M::request(request)).await.map(M::reply)
    }

    /// [`request`](Clerk::request) in the form of [`call_async_within`](Clerk::call_async_within).
    pub async fn request_async_within<Q: Request<M>>(
        &self,
        timeout: Duration,
        request: Q,
    ) -> Result<Q::Reply, CallError>
    where
        M: Accepts<Q>,
    {
        self.call_async_within(timeout, M::request(request)).await.map(M::reply)
    }

    /// Makes the servers discard this clerk's replies of more than 1 KiB, and blocks until they
    /// have. Call it before a short-lived program exits. It does nothing if there are none, and
    /// leaves out the sessions of calls in progress. You can go on using the clerk.
    ///
    /// # Errors
    /// [`CallError::TimedOut`] if no leader has confirmed it within `timeout`. A reply may then
    /// stay until its session expires.
    pub fn release_replies(&self, timeout: Duration) -> Result<(), CallError> {
        Waiting::block(|waiting| self.release(waiting, timeout))
    }

    /// Like [`release_replies`](Clerk::release_replies), with the same errors, but returns a
    /// future, as [`call_async`](Clerk::call_async) does.
    pub async fn release_replies_async(&self, timeout: Duration) -> Result<(), CallError> {
        self.release(Waiting::Polled, timeout).await
    }
}

/// The steps of a call and of a release, which all of the forms above share.
impl<M: Service> Clerk<M> {
    /// The body of every call, whether it blocks or is polled.
    async fn execute(
        &self,
        waiting: Waiting,
        deadline: Instant,
        request: M::Request,
    ) -> Result<M::Reply, CallError> {
        let witnessed = WitnessedCall::begin_request::<M>(self.gid, &request);
        let outcome = self.send(waiting, deadline, request, &witnessed).await;
        witnessed.end(outcome)
    }

    /// Sends the request in an idle session, and retries until its outcome is final.
    async fn send(
        &self,
        waiting: Waiting,
        deadline: Instant,
        request: M::Request,
        witnessed: &WitnessedCall,
    ) -> Result<M::Reply, CallError> {
        let _watch_guard = self.watch_call(&request)?;
        let mut lease = self.sessions.take(waiting, deadline).await?;
        let client = &mut lease.client;
        if client.is_stale() {
            client.open(self.ask_logical_time(waiting, deadline).await?);
        }

        let args = Numbered { id: client.next_request(), request };
        witnessed.record_send(args.id);
        let answered =
            self.servers.ask_until_with::<Call<M>, _>(waiting, deadline, &args, final_outcome);
        let outcome = answered
            .await
            .map_err(to_call_error::<M::Request, M::Reply>)
            .and_then(|answered| answered.answer);
        client.answered(outcome.is_ok());

        self.update_pending_release(&mut lease, args, &outcome);
        outcome
    }

    /// Notes in the session whether the servers may now hold a large reply, which needs a release.
    fn update_pending_release(
        &self,
        lease: &mut Lease<'_>,
        request: Numbered<M::Request>,
        outcome: &Result<M::Reply, CallError>,
    ) {
        let scratch = &mut lease.scratch;
        scratch.clear();
        let mut is_small =
            |reply| labgob::encode_into(reply, MAX_ABANDONED_REPLY_BYTES, scratch).is_ok();
        match outcome {
            Ok(reply) if is_small(reply) => lease.release = None,
            Ok(_) | Err(CallError::NewerReply(_) | CallError::Unreadable(_)) => {
                lease.release = Some(Release::of::<M>(request, Arc::clone(&self.ends)));
            }
            Err(_) => {} // the session may still hold the previous reply
        }
    }

    /// Asks the leader for the logical time, a count of requests, at which a session can be opened.
    async fn ask_logical_time(
        &self,
        waiting: Waiting,
        deadline: Instant,
    ) -> Result<Stamp, CallError> {
        let time_in = |answer, _| match answer {
            Answer::Done(now) => Some(now),
            _ => None,
        };
        let answered = self.servers.ask_until_with::<Open<M>, _>(waiting, deadline, &(), time_in);
        Ok(answered.await?.answer)
    }

    /// Releases the large replies of the idle sessions, and waits for the confirmations.
    async fn release(&self, waiting: Waiting, timeout: Duration) -> Result<(), CallError> {
        if !self.sessions.has_releases() {
            return Ok(());
        }
        let deadline = labrt::now() + timeout;
        // A release is sent once, so wait for a leader.
        self.ask_logical_time(waiting, deadline).await?;

        let mut confirmations = Vec::new();
        for release in self.sessions.take_releases() {
            let (confirm, confirmation) = waiting.channel();
            release.send(Some(confirm));
            confirmations.push(confirmation);
        }
        for confirmation in confirmations {
            confirmation.recv(Some(deadline - labrt::now())).await.ok_or(CallError::TimedOut)?;
        }
        Ok(())
    }
}

/// What a server's answer means for the caller. `None` means that another server must be asked.
fn final_outcome<R>(answer: Answer<R>, effect: Effect) -> Option<Result<R, CallError>> {
    match answer {
        Answer::Done(reply) => Some(Ok(reply)),
        // Another copy may have been executed before the session expired.
        Answer::SessionEnded => Some(Err(CallError::Unknown)),
        // The reason may go away before another copy arrives, as it does at the end of a rollout.
        Answer::Rejected(reason) => Some(Err(match effect {
            Effect::Impossible => CallError::Rejected(reason),
            Effect::Possible => CallError::RetryRejected(reason),
        })),
        Answer::NotLeader => None,
    }
}

impl<M> fmt::Debug for Clerk<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clerk").field("servers", &self.servers).finish_non_exhaustive()
    }
}
