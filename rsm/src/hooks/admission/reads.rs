//! Reads without a log entry. They need no window, because they can still be refused when their
//! turn comes.

use std::sync::Arc;

use labrpc::{Method, Responder};

use crate::shared::Shared;
use crate::{Rsm, StateMachine};

/// Returns the function that runs `look` when it is the turn of a read that has just arrived.
///
/// That function returns `None` instead once the read has waited behind other reads for a third of
/// the timeout, so that reads cannot stop the writes. But after one expensive read, that would
/// refuse all the others together, and the machine would be idle until their clerks are back. So
/// the last few may wait for a whole timeout.
pub(crate) fn prepare_read<M: StateMachine, R, F: FnOnce(&M) -> R>(
    shared: &Shared<M>,
    look: F,
) -> impl FnOnce(&Shared<M>, &M) -> Option<R> + use<M, R, F> {
    let (meter, timeout) = (&shared.hooks.admission.meter, shared.timeout());
    let confirmation = shared.raft.confirmation_time();
    // The total time of the reads before this one, and of those that run while it is confirmed.
    let reading = meter.reading() + confirmation;
    // How long a refused clerk needs for a round trip, a pause and another confirmation.
    let retry_time = 2 * confirmation + timeout / 4;
    let number = meter.count_read();
    move |shared, machine| {
        let meter = &shared.hooks.admission.meter;
        let waited = meter.reading().saturating_sub(reading);
        let is_in_time = waited <= timeout / 3
            || waited <= timeout && meter.work_after_read(number) < retry_time;
        is_in_time.then(|| meter.read(|| look(machine)))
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
