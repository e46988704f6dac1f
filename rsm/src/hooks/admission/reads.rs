//! Reads without a log entry. They need no window, because they can still be refused when their
//! turn comes.

use std::sync::Arc;
use std::time::Duration;

use labrpc::{Method, Responder};

use super::Meter;
use crate::shared::Shared;
use crate::{Rsm, StateMachine};

/// What a read notes when it arrives.
pub(crate) struct Arrival {
    number: u64,
    /// The total time of the reads before it, and of those that run while it is being confirmed.
    reading: Duration,
    timeout: Duration,
    /// How long a refused clerk needs for a round trip, a pause and another confirmation.
    retry_time: Duration,
}

impl<M: StateMachine> Shared<M> {
    pub(crate) fn note_read(&self) -> Arrival {
        let (meter, timeout) = (&self.hooks.admission.meter, self.timeout());
        let confirmation = self.raft.confirmation_time();
        let (reading, retry_time) =
            (meter.reading() + confirmation, 2 * confirmation + timeout / 4);
        Arrival { number: meter.count_read(), reading, timeout, retry_time }
    }
}

impl Arrival {
    /// Whether the read may still run. Once it has waited behind other reads for a third of the
    /// timeout, it is refused, so that reads cannot stop the writes. But after one expensive read,
    /// that would refuse all the others together, and the machine would be idle until their clerks
    /// are back. So the last few may wait for a whole timeout.
    pub(crate) fn is_in_time(&self, meter: &Meter) -> bool {
        let waited = meter.reading().saturating_sub(self.reading);
        waited <= self.timeout / 3
            || waited <= self.timeout && meter.work_after_read(self.number) < self.retry_time
    }
}

impl<M: StateMachine> Rsm<M> {
    /// Replies with what `read` finds in the machine. A busy reader hardly ever releases the
    /// machine's lock, so instead of a task that waits for it, the reader then replies itself.
    pub(crate) fn between_entries<G: Method>(
        &self,
        read: fn(&M) -> G::Reply,
        caller: Responder<G>,
    ) {
        if let Some(reply) = self.shared.machine.try_lock().map(|machine| read(&machine)) {
            return caller.respond(&reply);
        }
        let next = self.shared.pending.lock().applied.next();
        let state = self.shared.hooks.admission.state.lock();
        // One of them may have been executed just now.
        let has_more = state.admitted.len() + state.queue.len() > 1;
        drop(state);
        if !has_more {
            return caller.respond(&self.with_machine(read));
        }
        let weak = Arc::downgrade(&self.shared);
        self.shared.when_executed(next, move |executed| {
            if let (Ok(()), Some(rsm)) = (executed, Rsm::upgrade_weak(&weak)) {
                caller.respond(&rsm.with_machine(read));
            }
        });
    }
}
