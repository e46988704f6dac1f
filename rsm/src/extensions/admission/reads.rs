//! Admission control for reads without a log entry. Unlike a request in the log, a read can still
//! be refused when its turn comes, so only [their queue](crate::extensions::reads::ReadQueue) has a
//! limit.
//!
//! Reads and writes take turns on one machine, so a flood of reads could stop the writes. A read is
//! therefore refused once it has waited behind other reads for a third of the server's timeout.
//! After one expensive read, that rule alone would refuse all the others together, and leave the
//! machine idle until their clerks retry. So the last few reads may wait for a whole timeout.

use std::time::Duration;

use labrpc::{Method, Responder};

use super::meter::Meter;
use crate::extensions::reads::run_read;
use crate::shared::Shared;
use crate::{Rsm, StateMachine};

/// Records the arrival of a read, and returns the function to call when its turn comes. That
/// function runs `read`, or returns `None` if the read is refused.
pub(crate) fn prepare_read<M: StateMachine, R, F: FnOnce(&M) -> R>(
    shared: &Shared<M>,
    read: F,
) -> impl FnOnce(&Shared<M>, &M) -> Option<R> + use<M, R, F> {
    let waiting = WaitingRead::arrive(shared);
    move |shared, machine| {
        let meter = &shared.admission.meter;
        if !waiting.may_run(meter) {
            return None;
        }
        Some(meter.time_read(|| read(machine)))
    }
}

/// A read that waits for Raft to confirm this server's leadership, and then for the machine.
struct WaitingRead {
    /// Reads are numbered in their order of arrival.
    number: u64,
    timeout: Duration,
    /// The time that the machine had spent on all reads when this one arrived, plus the time of a
    /// confirmation. Only what it spends beyond that has delayed this read.
    read_time_at_start: Duration,
    /// How long a refused clerk needs for a round trip, a pause and another confirmation.
    retry_time: Duration,
}

impl WaitingRead {
    fn arrive<M: StateMachine>(shared: &Shared<M>) -> WaitingRead {
        let meter = &shared.admission.meter;
        let timeout = shared.timeout();
        let confirmation_time = shared.raft.confirmation_time();
        WaitingRead {
            timeout,
            read_time_at_start: meter.total_read_time() + confirmation_time,
            retry_time: 2 * confirmation_time + timeout / 4,
            number: meter.count_read(),
        }
    }

    fn may_run(&self, meter: &Meter) -> bool {
        let waited = meter.total_read_time().saturating_sub(self.read_time_at_start);
        if waited <= self.timeout / 3 {
            return true;
        }
        // A late read still runs if the machine would be out of work before its clerk is back.
        waited <= self.timeout && meter.work_after_read(self.number) < self.retry_time
    }
}

impl<M: StateMachine> Rsm<M> {
    /// Responds with what `read` finds in the machine. Under load, the task that executes entries
    /// hardly ever releases the machine's lock, so that task responds itself after its next entry.
    pub(crate) fn respond_between_entries<G: Method>(
        &self,
        read: impl Fn(&M) -> G::Reply + Send + 'static,
        caller: Responder<G>,
    ) {
        if let Some(reply) = self.try_with_machine(&read) {
            return caller.respond(&reply);
        }

        // Without a next entry the response would never be sent, so wait for the lock in that case.
        let applied = self.shared.pending.lock().applied;
        let index = if self.expects_another_entry() { applied.next() } else { applied };

        // A server that has stopped, or that has too many waiting reads, does not reply.
        run_read(&self.shared, index, move |turn| {
            if let Ok(Some(shared)) = turn
                && let Ok(reply) = shared.read_machine(read)
            {
                caller.respond(&reply);
            }
        });
    }

    /// Whether clients have a request in progress that is yet to be executed. A single request
    /// proves nothing, because it may have been executed just now.
    fn expects_another_entry(&self) -> bool {
        let state = self.shared.admission.state.lock_briefly();
        state.admitted.len() + state.queue.len() > 1
    }
}
