//! Executes a DEL that has more keys than one transaction allows, as a series of transactions.
//!
//! Such a DEL is not atomic. Once a key has been deleted, any failure is therefore reported as an
//! unknown outcome, because every other failure promises that nothing has changed.

use std::time::Duration;

use crate::router::{Deadline, Ending, Router};
use crate::store::{self, MAX_STEPS, Op, OpResult, Reply, Txn};

/// Receives the result of the whole deletion. Called once, on any thread. Must not block.
type Callback = Box<dyn FnOnce(Ending) + Send>;

/// Executes `deletes`, one part after another. The reply has a single result, which is the total
/// number of deleted keys. If any key is invalid, nothing is deleted.
pub(super) fn delete_in_parts(
    router: &Router,
    deletes: Vec<Op>,
    deadline: Deadline,
    on_end: Callback,
) {
    let to_txn = |ops: &[Op]| Txn { then: ops.to_vec(), ..Txn::default() };
    let parts: Vec<Txn> = deletes.chunks(MAX_STEPS).map(to_txn).collect();
    if let Err(rejected) = parts.iter().try_for_each(store::check) {
        return on_end(Ending::Failed(rejected.into()));
    }

    let deletion =
        Deletion { router: router.clone(), remaining: parts.into_iter(), deleted_keys: 0, on_end };
    deletion.submit_next_part(deadline);
}

/// A deletion in progress, which each part's callback passes on to the next.
struct Deletion {
    router: Router,
    remaining: std::vec::IntoIter<Txn>,
    deleted_keys: u64,
    on_end: Callback,
}

impl Deletion {
    fn submit_next_part(mut self, deadline: Deadline) {
        let part = self.remaining.next().unwrap_or_default();
        self.router.clone().anywhere_until(part, deadline, move |ending| match ending {
            Ending::Replied(reply) => self.continue_after(reply),
            _ if self.deleted_keys > 0 => (self.on_end)(Ending::UNKNOWN),
            failure => (self.on_end)(failure),
        });
    }

    /// Counts the keys that a part has deleted, and then finishes or submits the next part.
    fn continue_after(mut self, reply: Reply) {
        self.deleted_keys += reply.results.iter().map(deleted_count).sum::<u64>();
        if self.remaining.len() == 0 {
            let results = vec![OpResult::Deleted(self.deleted_keys)];
            return (self.on_end)(Ending::Replied(Reply { results, ..reply }));
        }

        // Each further part has a deadline of its own, because a million keys take longer than one
        // deadline even on an idle cluster.
        labrt::after(Duration::ZERO, move || self.submit_next_part(Deadline::start()));
    }
}

fn deleted_count(result: &OpResult) -> u64 {
    if let OpResult::Deleted(count) = result { *count } else { 0 }
}
