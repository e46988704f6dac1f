//! Executes a deletion that has more than [`MAX_STEPS`] keys, such as a long DEL of a Redis client.
//!
//! It is one transaction, and so atomic. But a server of release 0.1.17 rejects such a transaction
//! when it executes its log, and would keep keys that the others have deleted. So a leader appends
//! one only after the whole cluster has activated version 1 of the store, which no such server can
//! execute. Until then it replies [`Rejected::Steps`], as a leader of 0.1.17 does.
//!
//! A rolling upgrade must not fail calls, so after that reply the server that has the client
//! deletes the keys in several transactions. Once one of them has deleted a key, any failure is
//! reported as an unknown outcome, because every other failure promises that nothing has changed.

use std::time::Duration;

use rsm::SubmitError;

use super::{Deadline, Ending, Failure, Router};
use crate::store::{self, MAX_STEPS, Op, OpResult, Rejected, Reply, Txn};

/// Receives the result of the whole deletion. Called once, on any thread. Must not block.
type Callback = Box<dyn FnOnce(Ending) + Send>;

impl Router {
    /// Like [`anywhere_until`](Router::anywhere_until), for a [long deletion](Txn::is_long_delete).
    pub(crate) fn delete_anywhere(&self, txn: Txn, deadline: Deadline, then: Callback) {
        // An invalid key must not end a deletion in parts halfway.
        if let Err(rejected) = store::check(&txn) {
            return then(Ending::Failed(rejected.into()));
        }

        let router = self.clone();
        let deletes = txn.then.clone();
        self.anywhere_until(txn, deadline, move |ending| match ending {
            Ending::Failed(Failure::Rejected(Rejected::Steps(_))) => {
                Parts::new(router, &deletes, then).submit_next();
            }
            ending => then(ending),
        });
    }

    /// Like `submit`, but first activates the store's version if the cluster has not done so yet.
    pub(super) fn submit_long_delete(&self, txn: Txn, then: impl FnOnce(Ending) + Send + 'static) {
        if self.rsm.is_upgraded() {
            return self.submit(txn, then);
        }

        let router = self.clone();
        labrt::spawn_named("upgrade", move || match router.try_to_upgrade() {
            Ok(true) => router.submit(txn, then),
            Ok(false) => then(Ending::Failed(Rejected::Steps(txn.then.len() as u64).into())),
            Err(_) => then(Ending::UNAVAILABLE),
        });
    }

    /// Activates the store's version if all members can execute it. Blocks, and returns whether the
    /// version is active.
    fn try_to_upgrade(&self) -> Result<bool, SubmitError> {
        // Waiting for a member that is down would use up the client's time.
        let are_all_connected =
            self.others().all(|(_, end)| self.is_connected_to(end.server_id().unwrap_or_default()));
        if !are_all_connected {
            // The version may be active already, in an entry that this leader has yet to execute.
            let _ = self.rsm.submit(Txn::default())?;
            return Ok(self.rsm.is_upgraded());
        }

        match self.rsm.upgrade() {
            Ok(()) => Ok(true),
            Err(SubmitError::NotYet { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// A deletion in several transactions, which each one's callback passes on to the next.
struct Parts {
    router: Router,
    remaining: std::vec::IntoIter<Txn>,
    /// The results of the steps that have been executed.
    results: Vec<OpResult>,
    then: Callback,
}

impl Parts {
    fn new(router: Router, deletes: &[Op], then: Callback) -> Parts {
        let to_txn = |ops: &[Op]| Txn { then: ops.to_vec(), ..Txn::default() };
        let parts: Vec<Txn> = deletes.chunks(MAX_STEPS).map(to_txn).collect();
        Parts { router, remaining: parts.into_iter(), results: Vec::new(), then }
    }

    /// Each part has a deadline of its own, because hundreds of them can take longer than one.
    fn submit_next(mut self) {
        let part = self.remaining.next().unwrap_or_default();
        self.router.clone().anywhere_until(part, Deadline::start(), move |ending| match ending {
            Ending::Replied(reply) => self.continue_after(reply),
            _ if self.has_deleted_a_key() => (self.then)(Ending::UNKNOWN),
            failure => (self.then)(failure),
        });
    }

    /// Records the results of a part, and then finishes or submits the next one.
    fn continue_after(mut self, mut reply: Reply) {
        self.results.append(&mut reply.results);
        if self.remaining.len() == 0 {
            return (self.then)(Ending::Replied(Reply { results: self.results, ..reply }));
        }
        labrt::after(Duration::ZERO, move || self.submit_next());
    }

    fn has_deleted_a_key(&self) -> bool {
        self.results.iter().any(|result| matches!(result, OpResult::Deleted(1..)))
    }
}

#[cfg(test)]
mod tests;
