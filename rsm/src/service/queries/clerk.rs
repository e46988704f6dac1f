//! The clerk's side of queries.
//!
//! | methods | private body | if the machine has no answer |
//! |---|---|---|
//! | `query…` | `ask_once` | they return `None` |
//! | `wait…` | `ask_until_answered` | the leader *holds* the call, and the clerk then renews it |
//!
//! Blocking and async methods share these bodies, whose argument `mode` says whether to block.
//!
//! Two hooks serve the test harness, and do nothing otherwise: `watch_query` tells it that a query
//! is in progress, and a [`WitnessedCall`] records the query and its outcome for a failure report.

use std::time::Duration;

use labrpc::NEVER;
use labrpc::waiting::{FirstServer, Waiting};
use labrt::Instant;

use super::{Ask, HOLD_TIME, Queries, Question, Wait};
use crate::exactly_once::mismatch::to_call_error;
use crate::exactly_once::{Answer as Reply, CallError, Clerk};
use crate::internal::witness::WitnessedCall;

/// The time to allow for a call that the leader holds for as long as it can: the hold itself, and
/// as much again for the network and for the confirmation of its leadership.
const HELD_CALL_BUDGET: Duration = HOLD_TIME.saturating_mul(2);

/// Tasks that share a clerk can query concurrently, even while another task is sending a request.
impl<M: Queries> Clerk<M> {
    /// Blocks until the leader has run the query, and returns its result.
    ///
    /// # Errors
    /// [`CallError::Rejected`] if the servers offer no queries or do not know this one, or if it
    /// panics. [`CallError::NewerReply`] if this client's build is too old for the answer, and
    /// [`CallError::Unreadable`] if it cannot be sent or read for another reason.
    pub fn query(&self, query: M::Query) -> Result<Option<M::Answer>, CallError> {
        self.query_until(NEVER, query)
    }

    /// Like [`query_until`](Clerk::query_until), with a deadline that is `timeout` from now.
    ///
    /// # Errors
    /// The same as for [`query_until`](Clerk::query_until).
    pub fn query_within(
        &self,
        timeout: Duration,
        query: M::Query,
    ) -> Result<Option<M::Answer>, CallError> {
        self.query_until(labrt::now() + timeout, query)
    }

    /// Like [`query`](Clerk::query), with a deadline.
    ///
    /// # Errors
    /// [`CallError::TimedOut`] after the deadline, and those of [`query`](Clerk::query).
    pub fn query_until(
        &self,
        deadline: Instant,
        query: M::Query,
    ) -> Result<Option<M::Answer>, CallError> {
        let witnessed = WitnessedCall::begin_query::<M>(self.gid, &query);
        let outcome = Waiting::block(|mode| async move {
            let _watch_guard = self.watch_query()?;
            self.ask_once(mode, deadline, query).await
        });
        witnessed.end(outcome)
    }

    /// Like [`query`](Clerk::query), but returns a future, as [`call_async`](Clerk::call_async)
    /// does. A query changes nothing, so you can drop the future at any time.
    ///
    /// # Errors
    /// [`CallError::Rejected`] if the queue behind the
    /// [`MAX_ASYNC_QUERIES`](crate::exactly_once::MAX_ASYNC_QUERIES) in progress is full. Also
    /// those of [`query`](Clerk::query).
    pub async fn query_async(&self, query: M::Query) -> Result<Option<M::Answer>, CallError> {
        self.query_async_within(Duration::MAX, query).await
    }

    /// Like [`query_async`](Clerk::query_async), with a deadline that is `timeout` after the first
    /// poll. Any time spent in the clerk's queue counts towards it.
    ///
    /// # Errors
    /// [`CallError::TimedOut`] after the deadline, and those of
    /// [`query_async`](Clerk::query_async).
    pub async fn query_async_within(
        &self,
        timeout: Duration,
        query: M::Query,
    ) -> Result<Option<M::Answer>, CallError> {
        let witnessed = WitnessedCall::begin_query::<M>(self.gid, &query);
        let ask = async {
            let deadline = labrt::now() + timeout;
            let _watch_guard = self.watch_query()?;
            let _turn = self.async_queries.take(Waiting::Polled, deadline).await?;
            self.ask_once(Waiting::Polled, deadline, query).await
        };
        witnessed.end(ask.await)
    }

    /// Blocks until the query has an answer, however often the leader changes.
    ///
    /// # Errors
    /// [`CallError::Rejected`] if [`Queries::MAX_WAITERS`] calls are already waiting, or if the
    /// query is larger than [`MAX_WAITING_QUERY_BYTES`](super::MAX_WAITING_QUERY_BYTES). Also those
    /// of [`query`](Clerk::query).
    pub fn wait(&self, query: M::Query) -> Result<M::Answer, CallError> {
        self.wait_until(NEVER, query)
    }

    /// Like [`wait_until`](Clerk::wait_until), with a deadline that is `timeout` from now.
    ///
    /// # Errors
    /// The same as for [`wait_until`](Clerk::wait_until).
    pub fn wait_within(&self, timeout: Duration, query: M::Query) -> Result<M::Answer, CallError> {
        self.wait_until(labrt::now() + timeout, query)
    }

    /// Like [`wait`](Clerk::wait), with a deadline.
    ///
    /// # Errors
    /// [`CallError::TimedOut`] after the deadline, and those of [`wait`](Clerk::wait).
    pub fn wait_until(&self, deadline: Instant, query: M::Query) -> Result<M::Answer, CallError> {
        Waiting::block(|mode| self.ask_until_answered(mode, deadline, query))
    }

    /// Like [`wait`](Clerk::wait), but returns a future, as [`call_async`](Clerk::call_async) does.
    /// If you drop it, the leader counts it as a waiter for at most another second.
    ///
    /// # Errors
    /// [`CallError::Rejected`] if this clerk already has
    /// [`MAX_ASYNC_WAITS`](crate::exactly_once::MAX_ASYNC_WAITS) such calls. Also those of
    /// [`wait`](Clerk::wait).
    pub async fn wait_async(&self, query: M::Query) -> Result<M::Answer, CallError> {
        self.wait_async_within(Duration::MAX, query).await
    }

    /// Like [`wait_async`](Clerk::wait_async), with a deadline that is `timeout` after the first
    /// poll.
    ///
    /// # Errors
    /// [`CallError::TimedOut`] after the deadline, and those of [`wait_async`](Clerk::wait_async).
    pub async fn wait_async_within(
        &self,
        timeout: Duration,
        query: M::Query,
    ) -> Result<M::Answer, CallError> {
        let deadline = labrt::now() + timeout;
        let _turn = self.async_waits.take(Waiting::Polled, deadline).await?;
        self.ask_until_answered(Waiting::Polled, deadline, query).await
    }

    /// The body of every query: one call, which the leader does not hold.
    async fn ask_once(
        &self,
        mode: Waiting,
        deadline: Instant,
        query: M::Query,
    ) -> Result<Option<M::Answer>, CallError> {
        let question = Question { query, wait: None };
        self.call_leader(FirstServer::Unconfirmed, mode, deadline, &question).await
    }

    /// The body of every wait: renews the call until the query has an answer.
    async fn ask_until_answered(
        &self,
        mode: Waiting,
        deadline: Instant,
        query: M::Query,
    ) -> Result<M::Answer, CallError> {
        let mut hold_limit = self.first_hold_limit(mode, deadline);
        let mut first_server = FirstServer::Unconfirmed;

        let mut question = Question { query, wait: None };
        loop {
            question.wait = Some(Wait { session: self.next_session(), left: hold_limit });
            let witnessed = WitnessedCall::begin_query::<M>(self.gid, &question.query);
            let outcome = self.call_leader(first_server, mode, deadline, &question).await;
            if let Some(answer) = witnessed.end(outcome)? {
                return Ok(answer);
            }
            if labrt::now() >= deadline {
                return Err(CallError::TimedOut);
            }

            // The leader has returned the call without an answer, so renew it there.
            hold_limit = self.hold_limit(deadline);
            first_server = FirstServer::HoldsTheCall;
        }
    }

    /// Like [`hold_limit`](Clerk::hold_limit), while the leader is not known yet.
    ///
    /// If a call ends without a reply, the clerk assumes that the server hangs, and avoids it next
    /// time. That would be wrong for a leader that merely holds the call. So if a near deadline or
    /// a dropped future may cut the first call short, the leader is asked to return it immediately,
    /// which tells the clerk who holds the later ones.
    fn first_hold_limit(&self, mode: Waiting, deadline: Instant) -> Duration {
        let may_be_dropped = matches!(mode, Waiting::Polled);
        if may_be_dropped || deadline - labrt::now() < HELD_CALL_BUDGET {
            return Duration::ZERO;
        }
        self.hold_limit(deadline)
    }

    /// How long the clerk lets the leader hold a call that is sent now. The leader caps this at
    /// [`HOLD_TIME`], and takes any excess as a sign that the call will be renewed.
    fn hold_limit(&self, deadline: Instant) -> Duration {
        let time_left = deadline - labrt::now();
        if self.timeout < HELD_CALL_BUDGET {
            // The clerk would give up on the server too early, so scale the budget down.
            return time_left.min(self.timeout / 2);
        }
        time_left
    }

    /// Asks the servers in turn until the leader answers or rejects the question. `first_server`
    /// says whether the first one is expected to hold the call.
    async fn call_leader(
        &self,
        first_server: FirstServer,
        mode: Waiting,
        deadline: Instant,
        question: &Question<M::Query>,
    ) -> Result<Option<M::Answer>, CallError> {
        let final_outcome = |reply| match reply {
            Reply::Done(answer) => Some(Ok(answer)),
            Reply::Rejected(reason) => Some(Err(CallError::Rejected(reason))),
            Reply::NotLeader | Reply::SessionEnded => None,
        };
        let call = self.servers.ask_if_offered::<Ask<M>, _>(
            first_server,
            mode,
            deadline,
            question,
            final_outcome,
        );
        call.await.map_err(to_call_error::<M::Query, M::Answer>)?.answer
    }
}
