//! How long the request of a client may wait, in the queue and in the log.
//!
//! A request that waits too long in the queue is refused, and has no effect. One that waits too
//! long in the log times out, and may still take effect. Requests have no timers of their own: one
//! check fails all that are overdue, and schedules the next check.
//!
//! | the request is | on a leader, it may wait | on a former leader |
//! |---|---|---|
//! | *queued* outside the log | 0.1 to 0.5 timeouts | not at all |
//! | *admitted* to the log | one timeout | one timeout, but at most [`REQUEST_TIMEOUT`] (1 s) |
//! | admitted, and the server makes progress | ten timeouts | ten timeouts |

use std::sync::atomic::Ordering;
use std::time::Duration;

use labrt::Instant;
use labrt::panics::discard;
use raft::Index;

use super::{Queued, State};
use crate::marks::Mark;
use crate::pending::Then;
use crate::shared::{REQUEST_TIMEOUT, Shared};
use crate::{Rsm, StateMachine, SubmitError, SubmitFailure};

/// A request waits this many timeouts for a machine that is still executing entries.
const TIMEOUTS_WHILE_EXECUTING: u32 = 10;

/// The range of [`Rsm::set_timeout`].
const MIN_TIMEOUT: Duration = Duration::from_millis(20);
const MAX_TIMEOUT: Duration = Duration::from_hours(24);

impl<M: StateMachine> Rsm<M> {
    /// Sets how long this server waits for a majority to store a client's request, or to confirm a
    /// read. The default is 1 s, or five heartbeats if that is longer. Values outside 20 ms to one
    /// day are clamped. Clerks should wait twice as long ([`labrpc::Servers::with_timeout`]).
    ///
    /// A request waits longer, up to ten timeouts, for as long as the machine keeps executing
    /// entries. A server that knows that it no longer leads waits at most 1 s for a commit.
    pub fn set_timeout(&self, timeout: Duration) {
        let nanos = timeout.clamp(MIN_TIMEOUT, MAX_TIMEOUT).as_nanos() as u64;
        self.shared.timeout_nanos.store(nanos, Ordering::Relaxed);
    }

    /// Fails the requests that have waited too long. `scheduled` is the time for which this check
    /// was scheduled.
    pub(super) fn check_timeouts(&self, scheduled: Instant) {
        let admission = &self.shared.admission;
        let timeout = self.shared.timeout();
        let max_time_in_log = self.shared.max_time_in_log();
        let now = labrt::now();
        let leadership = self.leads();
        let overload = admission.overload_failure(timeout);

        // A server that no longer leads refuses its whole queue.
        let mut state = admission.state.lock_briefly();
        let load = state.load(&admission.meter, now);
        let (refusal, max_time_in_queue) = match leadership {
            Ok(()) => {
                state.window.record_longest_wait(timeout, load);
                (overload, state.window.max_time_in_queue(timeout))
            }
            Err(error) => (SubmitFailure::refused(error), Duration::ZERO),
        };
        let timed_out = state.take_overdue_in_log(max_time_in_log, now);
        let refused = state.take_overdue_in_queue(max_time_in_queue, now);

        if state.next_check == Some(scheduled) {
            state.next_check = None;
        }
        self.shared.unlock_and_schedule(state, now);

        for then in timed_out {
            Mark::CallerTimedOut.reach();
            then(Err(SubmitFailure::proposed(SubmitError::TimedOut)));
        }
        for queued in refused {
            (queued.then)(Err(refusal.clone()));
            discard(queued.submit);
        }
    }
}

impl<M: StateMachine> State<M> {
    /// Takes the callbacks of the admitted requests that have waited for `max_wait`. The requests
    /// stay, because their entries are still in the log.
    fn take_overdue_in_log(&mut self, max_wait: Duration, now: Instant) -> Vec<Then<M::Reply>> {
        self.admitted
            .iter_mut()
            .take_while(|request| request.admitted_at() + max_wait <= now)
            .filter_map(|request| request.then.take())
            .collect()
    }

    /// Removes the queued requests that have waited for `max_wait`.
    fn take_overdue_in_queue(&mut self, max_wait: Duration, now: Instant) -> Vec<Queued<M>> {
        let overdue = self.queue.iter().take_while(|request| request.queued_at + max_wait <= now);
        let count = overdue.count();
        self.queue.drain(..count).collect()
    }

    /// When the oldest admitted request whose caller still waits was admitted.
    fn oldest_admission(&self) -> Option<Instant> {
        let oldest = self.admitted.iter().find(|request| request.then.is_some())?;
        Some(oldest.admitted_at())
    }

    /// Sets `next_check`, and returns the time for which you must then schedule it, unless no check
    /// is needed or one is already scheduled early enough.
    pub(super) fn update_next_check(&mut self, now: Instant, timeout: Duration) -> Option<Instant> {
        if self.queue.is_empty() && self.next_check.is_some() {
            return None;
        }

        let shortest_timeout = timeout.min(REQUEST_TIMEOUT);
        // The wait in the queue may be as short as a tenth of the timeout, so check twice as often.
        let earliest = now + shortest_timeout / 20;
        let check_at = if self.queue.is_empty() {
            // Nothing is due before the oldest request in the log, and without one, nothing at all.
            let admitted_at = self.oldest_admission()?;
            earliest.max(admitted_at + shortest_timeout)
        } else {
            earliest
        };

        if self.next_check.is_some_and(|scheduled| scheduled <= check_at) {
            return None;
        }
        self.next_check = Some(check_at);
        Some(check_at)
    }
}

impl<M: StateMachine> Shared<M> {
    /// How long an admitted request may wait, as things stand.
    fn max_time_in_log(&self) -> Duration {
        let timeout = self.timeout();
        let applied = self.pending.lock().applied;
        let is_leader = self.raft.state().is_leader();
        let limit = if is_leader { timeout } else { timeout.min(REQUEST_TIMEOUT) };
        let oldest_admission = self.admission.state.lock_briefly().oldest_admission();

        // The timeout is meant for a leader that is cut off. On one that is merely slow, an answer
        // is on its way, and a retry would only add work.
        let is_overdue = oldest_admission.is_some_and(|since| since.elapsed() >= limit);
        if is_overdue && self.makes_progress(limit, applied) {
            return TIMEOUTS_WHILE_EXECUTING * timeout;
        }
        limit
    }

    /// Whether this server has begun an entry within the last `period`, is completing a rolling
    /// upgrade for which requests wait, or has committed entries after `applied` to execute.
    fn makes_progress(&self, period: Duration, applied: Index) -> bool {
        self.admission.meter.latest_entry_began().elapsed() < period
            || self.format.awaits_announcement()
            || self.raft.inspect(|node| node.last_delivered(node.commit())) > applied
    }
}
