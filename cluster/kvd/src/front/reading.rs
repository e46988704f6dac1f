//! Executes a client's reads within the memory budget.
//!
//! ```text
//!   ask for a light reply ─┬─▶ it is light, and within the budget ─▶ answer
//!              ▲           └─▶ wait until the budget allows for its weight ───┬─▶ timeout: refuse
//!              └─────────────────── ask again for that weight ◀───────────────┘
//! ```
//! So neither this server nor the leader builds a large reply before there is memory for it.

use std::sync::Arc;
use std::time::Duration;

use grpc::Share;

use crate::router::{Deadline, Leader, Outcome, Queries, QueryCallback, QueryResult, Router};
use crate::store::{Query, Reply};

/// A reply's *weight* is its estimated memory, in bytes. Replies up to this weight are built
/// without asking the budget first.
const LIGHT_WEIGHT: u64 = 64 << 10;

/// While an answer is being built, it needs this multiple of its weight, because it exists as the
/// store's reply, as a message, and as bytes.
pub(super) const COPIES: usize = 3;

/// The interval at which a waiting request asks the budget again.
pub(super) const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The reason why no query was answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReadFailure {
    NoLeader,
    OutOfMemory,
}

/// Receives the outcomes of the first queries, at least one. By then, the connection's share of the
/// budget is large enough for their answers.
type Then = Box<dyn FnOnce(Result<Vec<Outcome>, ReadFailure>) + Send>;

/// The queries of one client, while they are in progress.
pub(super) struct Reading {
    router: Router,
    queries: Arc<Queries>,
    share: Share,
    /// The part of the share that is for the request.
    request_bytes: usize,
    deadline: Deadline,
    then: Then,
}

impl Reading {
    pub(super) fn new(
        router: &Router,
        queries: Vec<Query>,
        share: &Share,
        deadline: Deadline,
        then: Then,
    ) -> Reading {
        Reading {
            router: router.clone(),
            queries: Arc::new(Queries { queries, max_weight: LIGHT_WEIGHT }),
            share: share.clone(),
            request_bytes: share.bytes(),
            deadline,
            then,
        }
    }

    /// Sends the queries to the leader, which may be this server.
    pub(super) fn begin(self) {
        let router = self.router.clone();
        let queries = Arc::clone(&self.queries);
        router.query(queries, self.deadline, Box::new(|result| self.on_result(result)));
    }

    /// Converts the queries into an argument for [`Router::query_here`]. If this server turns out
    /// not to lead, they are sent to the leader instead.
    pub(super) fn into_local_query(self) -> (Arc<Queries>, QueryCallback) {
        let router = self.router.clone();
        let deadline = self.deadline;
        let queries = Arc::clone(&self.queries);
        let then = move |result| match result {
            QueryResult::Unavailable if deadline.may_try_again() => self.begin(),
            result => self.on_result(result),
        };
        (queries, Box::new(router.in_time(deadline, Leader::Me, QueryResult::Unavailable, then)))
    }

    /// Passes on the result of an attempt if there is memory for it, or else waits for memory.
    fn on_result(self, result: QueryResult) {
        let weight = match result {
            QueryResult::Unavailable => return (self.then)(Err(ReadFailure::NoLeader)),
            QueryResult::TooHeavy(weight) => weight as usize,
            QueryResult::Outcomes(outcomes) => {
                let weight = outcomes.iter().flatten().map(Reply::weight).sum();
                if self.reserve_memory(weight) {
                    return (self.then)(Ok(outcomes));
                }
                weight
            }
        };

        // Hold no memory for the reply while waiting, because other readers may need it to finish.
        self.share.set(self.request_bytes);
        // Add a margin, because the range may grow before it is read again.
        self.wait_for_memory(weight + weight / 8);
    }

    /// Tries to grow the share for a reply of this weight.
    fn reserve_memory(&self, weight: usize) -> bool {
        self.share.grow_to(self.request_bytes + COPIES * weight)
    }

    /// Polls the budget until it allows for `weight`, and then reads again.
    fn wait_for_memory(mut self, weight: usize) {
        // A read needs no sync, so it may wait longer than a request that is not parsed yet.
        if !self.deadline.may_try_again() {
            (self.then)(Err(ReadFailure::OutOfMemory));
        } else if self.reserve_memory(weight) {
            Arc::make_mut(&mut self.queries).max_weight = weight as u64;
            self.begin();
        } else {
            labrt::after(MEMORY_POLL_INTERVAL, move || self.wait_for_memory(weight));
        }
    }
}
