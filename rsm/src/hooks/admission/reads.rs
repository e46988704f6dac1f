//! Admission control for reads without a log entry. Unlike a request in the log, a read can still
//! be refused when its turn comes, so there is no limit on how many may wait.

use std::sync::Arc;

use labrpc::{Method, Responder};

use crate::shared::Shared;
use crate::{Rsm, StateMachine};

/// Returns the function that runs `read` when it is the turn of a read that has just arrived.
///
/// That function returns `None` instead once the read has waited behind other reads for a third of
/// the timeout, so that reads cannot stop the writes. But after one expensive read, that would
/// refuse all the others together, and the machine would be idle until their clerks are back. So
/// the last few may wait for a whole timeout.
pub(crate) fn prepare_read<M: StateMachine, R, F: FnOnce(&M) -> R>(
    shared: &Shared<M>,
    read: F,
) -> impl FnOnce(&Shared<M>, &M) -> Option<R> + use<M, R, F> {
    let meter = &shared.hooks.admission.meter;
    let timeout = shared.timeout();
    let confirmation_time = shared.raft.confirmation_time();
    // The total time of the reads before this one, and of those that run while it is confirmed.
    let read_time_at_start = meter.total_read_time() + confirmation_time;
    // How long a refused clerk needs for a round trip, a pause and another confirmation.
    let retry_time = 2 * confirmation_time + timeout / 4;
    let read_number = meter.count_read();

    move |shared, machine| {
        let meter = &shared.hooks.admission.meter;
        let waited = meter.total_read_time().saturating_sub(read_time_at_start);
        let is_among_last = || meter.work_after_read(read_number) < retry_time;
        let may_run = waited <= timeout / 3 || (waited <= timeout && is_among_last());
        if !may_run {
            return None;
        }
        Some(meter.time_read(|| read(machine)))
    }
}

impl<M: StateMachine> Rsm<M> {
    /// Responds with what `read` finds in the machine. Under load, the task that executes entries
    /// hardly ever releases the machine's lock, so that task responds itself after its next entry.
    pub(crate) fn respond_between_entries<G: Method>(
        &self,
        read: fn(&M) -> G::Reply,
        caller: Responder<G>,
    ) {
        if let Some(reply) = self.shared.machine.try_lock().map(|machine| read(&machine)) {
            return caller.respond(&reply);
        }

        // Wait for the lock after all, unless another entry is sure to come.
        let next = self.shared.pending.lock().applied.next();
        let state = self.shared.hooks.admission.state.lock();
        // A single request proves nothing, because it may have been executed just now.
        let is_entry_coming = state.admitted.len() + state.queue.len() > 1;
        drop(state);
        if !is_entry_coming {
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
