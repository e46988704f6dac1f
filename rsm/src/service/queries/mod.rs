//! Read-only queries that need no log entry, and clients that block until a query has an answer.
//!
//! ```
//! use rsm::StateMachine;
//! use rsm::exactly_once::{CallError, Clerk, Service};
//! use rsm::queries::Queries;
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Counter(u64);
//! # impl StateMachine for Counter {
//! #     type Request = ();
//! #     type Reply = ();
//! #     fn do_op(&mut self, (): ()) { self.0 += 1 }
//! # }
//! # impl Service for Counter { const NAME: &'static str = "Counter"; }
//!
//! impl Queries for Counter {
//!     /// The count that the client is waiting for.
//!     type Query = u64;
//!     type Answer = u64;
//!
//!     fn query(&self, least: &u64) -> Option<u64> {
//!         (self.0 >= *least).then_some(self.0)
//!     }
//! }
//!
//! fn wait_for_ten(clerk: &Clerk<Counter>) -> Result<u64, CallError> {
//!     clerk.wait(10)
//! }
//! ```
//! To offer queries, a server registers [`Server::services_with_queries`]. This changes neither its
//! log nor its snapshots, so you can add queries to a running service in a rolling upgrade.
//!
//! # Queries
//! The leader asks a majority to confirm that it is still the leader, and then answers from its own
//! machine (§8). An answer therefore reflects every request that completed before the query began.
//! Only the first query to a new leader causes a log entry, which the leader needs to find out what
//! is committed.
//!
//! # Waiting
//! If the query has no answer, the leader holds the call, and runs the query again after each batch
//! of entries:
//!
//! ```text
//!   clerk ── wait(query) ──▶ leader: confirm, query() = None, hold
//!                                    entries …  query() = None
//!   clerk ◀───── answer ──────────── entries …  query() = Some
//! ```
//! Waiters are not part of the replicated state. The leader holds a call for at most a second,
//! after which the clerk renews it; this is how the clerk notices that a leader has died. A renewed
//! call keeps its place in the queue as long as the leader stays the same, unless you have
//! shortened the clerk's [timeout](crate::exactly_once::Clerk::with_timeout).
//!
//! A waiter misses an answer that appears and disappears within one batch, or during a leader
//! change. So wait for a state that lasts, such as "the revision is at least 7", and not for an
//! event.

mod clerk;
mod line;
mod waiters;

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use labrpc::{Method, Refusal, Responder};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Rsm;
use crate::exactly_once::Hosts;
use crate::exactly_once::{Answer, Server, Service};
use crate::service::panics::run_query;
use crate::sessions::SessionId;
use line::Waiter;
use waiters::Waiters;

/// The largest query for which a client can wait, in encoded bytes.
pub const MAX_WAITING_QUERY_BYTES: usize = 16 << 10;

/// How long a leader holds a call. It must be shorter than the 2 s for which a clerk waits on one
/// server by default. A clerk with a shorter timeout asks for a shorter time.
const HOLD_TIME: Duration = Duration::from_secs(1);

/// A service that answers queries.
pub trait Queries: Service {
    /// A question about the state.
    type Query: Serialize + DeserializeOwned + Send + 'static;
    /// The answer to a query.
    type Answer: Serialize + DeserializeOwned + Send + 'static;

    /// The maximum number of waiting calls on one server. Further ones are rejected.
    const MAX_WAITERS: usize = 10_000;

    /// Answers a query. Return `None` if there is no answer in this state, and a waiting client
    /// keeps waiting.
    ///
    /// It runs after each batch of entries, once for each different query that clients wait for.
    /// No request is executed meanwhile, so keep it short.
    ///
    /// If it panics, a real server logs that, rejects the call and keeps running. In a simulation,
    /// the panic fails the run. So change nothing here, not even a cache behind a lock: the panic
    /// would leave that half changed or poisoned, and the next request could stop the server.
    fn query(&self, query: &Self::Query) -> Option<Self::Answer>;

    /// How many of the clients that are waiting on this query get the answer. By default, all of
    /// them do.
    ///
    /// Override this if clients compete for something, such as the jobs in a queue. The clients
    /// that came first are woken. A woken client counts towards the returned number until its next
    /// request is executed, or for 250 ms if it sends none. One job thus wakes one worker, and a
    /// second one only if the first has died.
    fn waiters_to_wake(query: &Self::Query, answer: &Self::Answer) -> usize {
        let _ = (query, answer);
        usize::MAX
    }
}

/// The reply to the RPC. [`Answer`] is the envelope of all of a service's replies, and its `Done`
/// holds what [`Queries::query`] has returned.
type QueryReply<M> = Answer<Option<<M as Queries>::Answer>>;

/// The RPC `<NAME>.Query`.
struct Ask<M>(PhantomData<fn(M)>);

impl<M: Queries> Method for Ask<M> {
    const SERVICE: &'static str = M::NAME;
    const METHOD: &'static str = "Query";
    type Args = Question<M::Query>;
    type Reply = QueryReply<M>;
    const IS_READ_ONLY: bool = true;
}

/// The arguments of the RPC. The names of this type, of [`Wait`] and of their fields are part of
/// the wire format.
#[derive(Serialize, Deserialize)]
struct Question<Q> {
    query: Q,
    /// `None` if the client does not wait.
    wait: Option<Wait>,
}

/// Asks the leader to hold the call until the query has an answer.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Wait {
    /// The session in which the client will send its next request.
    session: SessionId,
    /// The longest time for which the client lets the leader hold the call.
    left: Duration,
}

impl<M: Queries> Server<M> {
    /// Like [`services`](Server::services), for a server that also answers queries. Call it only
    /// once.
    pub fn services_with_queries(&self) -> [labrpc::Service; 2] {
        self.rsm().services(serve(self.rsm(), self.calls()))
    }
}

/// Adds the method for queries to `service`. `H` is the replicated machine, which wraps the user's
/// machine `M` in sessions, and possibly in a clock.
pub(crate) fn serve<H: Hosts<Service = M>, M: Queries>(
    rsm: &Rsm<H>,
    service: labrpc::Service,
) -> labrpc::Service {
    let rsm = rsm.clone();
    let waiters = Arc::new(Waiters::default());
    service.deferred_method::<Ask<M>>(move |Question { query, wait }, caller| match wait {
        None => answer_now(&rsm, query, caller),
        Some(wait) => hold_until_answered(&rsm, Arc::clone(&waiters), query, wait, caller),
    })
}

/// Runs the query once, and replies whether or not it has an answer.
fn answer_now<H: Hosts<Service = M>, M: Queries>(
    rsm: &Rsm<H>,
    query: M::Query,
    caller: Responder<Ask<M>>,
) {
    let make_reply = move |state: &H| match run_query(|| state.hosted().machine().query(&query)) {
        Ok(answer) => Answer::Done(answer),
        Err(reason) => Answer::Rejected(reason),
    };
    read_as_leader(rsm, caller, make_reply, |_, caller, reply| caller.respond(&reply));
}

/// Hands the call to `waiters`, which reply when the query has an answer or the time is up.
fn hold_until_answered<H: Hosts<Service = M>, M: Queries>(
    rsm: &Rsm<H>,
    waiters: Arc<Waiters<M>>,
    query: M::Query,
    wait: Wait,
    caller: Responder<Ask<M>>,
) {
    let arrived_at = labrt::now();
    let hold = move |rsm: &Rsm<H>, caller, ()| {
        waiters.add(rsm, query, Waiter::new(caller, wait, arrived_at));
    };

    // The task of the waiters runs the query, so this read only confirms the leadership.
    read_as_leader(rsm, caller, |_| (), hold);
}

/// Confirms that this server is the leader, and runs `read_state` under the machine's lock. After
/// releasing the lock, it passes the result to `on_success`, which takes over the caller. If the
/// read fails, the caller gets `NotLeader` instead, so that it tries again.
fn read_as_leader<H: Hosts, M: Queries, R: 'static>(
    rsm: &Rsm<H>,
    caller: Responder<Ask<M>>,
    read_state: impl FnOnce(&H) -> R + Send + 'static,
    on_success: impl FnOnce(&Rsm<H>, Responder<Ask<M>>, R) + Send + 'static,
) {
    // A strong reference would be a cycle, because `shared` owns Raft, which holds this closure.
    let weak = Arc::downgrade(&rsm.shared);
    let on_outcome = move |caller: Responder<Ask<M>>, outcome| {
        let Some(rsm) = Rsm::upgrade_weak(&weak) else { return };
        match outcome {
            Ok(Some(result)) => on_success(&rsm, caller, result),
            // The read was skipped, because of overload or because the caller has left.
            Ok(None) => caller.refusing(Some(Refusal::Busy)).respond(&Answer::NotLeader),
            Err(_) => caller.respond(&Answer::NotLeader),
        }
    };
    rsm.read_for(caller, Responder::is_connected, rsm.shared.timeout(), read_state, on_outcome);
}
