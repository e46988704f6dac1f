//! Reads that reach a new leader before it has committed an entry of its term.
//!
//! Raft refuses to confirm those, because its commit index may be out of date. They wait here while
//! a task writes a [no-op](crate::extensions::no_op), and are then tried again. One that is still
//! too early comes back, so the task also repeats a no-op that could not be written.

use std::sync::Arc;
use std::time::Duration;

use labrt::Mutex;
use labrt::panics::contain;

use super::queue::MAX_WAITING;
use crate::marks::Mark;
use crate::{Rsm, StateMachine};

/// The pause between two attempts, which is about the time in which a nearby group commits.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// Asks Raft again to confirm a read.
type Retry<M> = Box<dyn FnOnce(&Rsm<M>) + Send>;

/// The reads that wait for the next attempt. A task is about to make it if there are any.
pub(crate) struct EarlyReads<M: StateMachine>(Mutex<Vec<Retry<M>>>);

impl<M: StateMachine> EarlyReads<M> {
    pub(crate) fn new() -> EarlyReads<M> {
        EarlyReads(Mutex::new(Vec::new()))
    }
}

impl<M: StateMachine> Rsm<M> {
    /// Calls `retry` with `read` at the next attempt. Hands `read` back if too many are waiting.
    pub(super) fn postpone_read<R: Send + 'static>(
        &self,
        read: R,
        retry: impl FnOnce(&Rsm<M>, R) + Send + 'static,
    ) -> Result<(), R> {
        Mark::ReadWaitsForFirstEntry.reach();
        let mut waiting = self.shared.read_queue.early.0.lock();
        if waiting.len() >= MAX_WAITING {
            return Err(read);
        }
        waiting.push(Box::new(move |rsm| retry(rsm, read)));
        let is_first = waiting.len() == 1;
        drop(waiting);

        if is_first {
            let rsm = Rsm::unowned(Arc::clone(&self.shared));
            self.shared.node.spawn_detached("rsm-reads", move || rsm.retry_early_reads());
        }
        Ok(())
    }

    fn retry_early_reads(&self) {
        self.write_first_entry_of_term();
        labrt::sleep(RETRY_INTERVAL);

        let waiting = std::mem::take(&mut *self.shared.read_queue.early.0.lock());
        for retry in waiting {
            // A read that ends here drops the user's closure.
            let _ = contain(&"the destructor of a read", || retry(self));
        }
    }
}
