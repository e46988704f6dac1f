//! Executes a client's reads without exceeding the memory budget that all clients share.
//!
//! A reply's *weight*, its estimated memory in bytes, is not known before the store is read. So a
//! read may take two attempts:
//!
//! 1. It asks the leader for a reply of at most [`LIGHT_WEIGHT`], which is enough for most reads.
//! 2. If the reply would be heavier, the leader returns only its weight. The read waits until its
//!    [`Share`] of the budget can grow by enough, and then asks again with that higher limit.
//!
//! Thus neither this server nor the leader builds a large reply before there is memory for it.

use std::sync::Arc;
use std::time::Duration;

use grpc::Share;

use crate::router::{Deadline, Leader, Outcome, Queries, QueryCallback, QueryResult, Router};
use crate::store::{Query, Reply};

/// Replies up to this weight are built without asking the budget first.
const LIGHT_WEIGHT: u64 = 64 << 10;

/// While an answer is being built, it needs up to this multiple of its weight, because it exists as
/// the store's reply, as a message, and as bytes. Only long values are shared among the three.
pub(super) const ANSWER_COPIES: usize = 3;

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
type ReadCallback = Box<dyn FnOnce(Result<Vec<Outcome>, ReadFailure>) + Send>;

/// The queries of one client, while they are in progress.
pub(super) struct PendingRead {
    router: Router,
    queries: Arc<Queries>,
    share: Share,
    /// The part of the share that is for the request.
    request_bytes: usize,
    deadline: Deadline,
    on_done: ReadCallback,
}

impl PendingRead {
    pub(super) fn new(
        router: &Router,
        queries: Vec<Query>,
        share: &Share,
        deadline: Deadline,
        on_done: ReadCallback,
    ) -> PendingRead {
        PendingRead {
            router: router.clone(),
            queries: Arc::new(Queries { queries, max_weight: LIGHT_WEIGHT }),
            share: share.clone(),
            request_bytes: share.bytes(),
            deadline,
            on_done,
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
        let on_local_result = move |result| match result {
            QueryResult::Unavailable if deadline.may_try_again() => self.begin(),
            result => self.on_result(result),
        };
        let callback =
            router.with_deadline(deadline, Leader::Me, QueryResult::Unavailable, on_local_result);
        (queries, Box::new(callback))
    }

    /// Passes on the result of an attempt if there is memory for it, or else waits for memory.
    fn on_result(self, result: QueryResult) {
        match result {
            QueryResult::Unavailable => (self.on_done)(Err(ReadFailure::NoLeader)),
            QueryResult::TooHeavy(weight) => self.retry_with_memory(weight as usize),
            QueryResult::Outcomes(outcomes) => {
                let weight = outcomes.iter().flatten().map(Reply::weight).sum();
                if self.reserve_memory(weight) {
                    (self.on_done)(Ok(outcomes));
                } else {
                    drop(outcomes);
                    self.retry_with_memory(weight);
                }
            }
        }
    }

    /// Schedules another attempt, for a reply that has turned out to have this weight.
    fn retry_with_memory(self, weight: usize) {
        // Hold no memory for the reply while waiting, because other readers may need it to finish.
        self.share.set(self.request_bytes);
        // Add a margin, because the range may grow before it is read again.
        self.wait_for_memory(weight + weight / 8);
    }

    /// Tries to grow the share for a reply of this weight.
    fn reserve_memory(&self, weight: usize) -> bool {
        self.share.grow_to(self.request_bytes + ANSWER_COPIES * weight)
    }

    /// Polls the budget until it allows for `weight`, and then reads again.
    fn wait_for_memory(mut self, weight: usize) {
        // Other requests stop waiting for memory earlier, to leave time for syncing the log. A read
        // needs no sync, so it may wait for as long as another attempt is allowed.
        if !self.deadline.may_try_again() {
            (self.on_done)(Err(ReadFailure::OutOfMemory));
        } else if self.reserve_memory(weight) {
            Arc::make_mut(&mut self.queries).max_weight = weight as u64;
            let router = self.router.clone();
            let queries = Arc::clone(&self.queries);
            router.query_large(queries, self.deadline, Box::new(|result| self.on_result(result)));
        } else {
            labrt::after(MEMORY_POLL_INTERVAL, move || self.wait_for_memory(weight));
        }
    }
}
