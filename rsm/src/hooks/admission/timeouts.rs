//! How long the request of a client may wait, in the queue and in the log.

use std::sync::atomic::Ordering;
use std::time::Duration;

use labrt::Instant;

use super::State;
use crate::marks::Mark;
use crate::shared::{REQUEST_TIMEOUT, Shared};
use crate::{Rsm, StateMachine, SubmitError, SubmitFailure};

/// A request waits this many timeouts for a machine that is still executing entries.
const TIMEOUTS_WHILE_EXECUTING: u32 = 10;

/// The range of [`Rsm::set_timeout`].
const MIN_TIMEOUT: Duration = Duration::from_millis(20);
const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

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
        let (admission, timeout) = (&self.shared.hooks.admission, self.shared.timeout());
        let (in_log, now) = (self.shared.time_in_log(), labrt::now());
        let (leads, no_room) = (self.leads(), admission.no_room(timeout));
        let mut state = admission.state.lock();
        let load = state.load(&admission.meter, now);
        let (refusal, in_queue) = match leads {
            Ok(()) => (no_room, state.window.time_in_queue(timeout, load)),
            Err(error) => (SubmitFailure::refused(error), Duration::ZERO),
        };
        let overdue = state.admitted.iter_mut().take_while(|it| it.ahead.at + in_log <= now);
        let timed_out: Vec<_> = overdue.filter_map(|it| it.then.take()).collect();
        let refused = state.queue.iter().take_while(|it| it.since + in_queue <= now).count();
        let refused: Vec<_> = state.queue.drain(..refused).collect();
        state.next_check.take_if(|at| *at == scheduled);
        self.shared.schedule(state, now);
        for then in timed_out {
            Mark::CallerTimedOut.reach();
            then(Err(SubmitFailure::proposed(SubmitError::TimedOut)));
        }
        for queued in refused {
            (queued.then)(Err(refusal.clone()));
        }
    }
}

impl<M: StateMachine> State<M> {
    /// When the oldest admitted request whose caller still waits was admitted.
    fn oldest(&self) -> Option<Instant> {
        self.admitted.iter().find(|it| it.then.is_some()).map(|it| it.ahead.at)
    }

    /// Returns the time for which you must schedule a check, unless none is needed or one is
    /// already scheduled early enough.
    pub(super) fn plan_check(&mut self, now: Instant, timeout: Duration) -> Option<Instant> {
        if self.queue.is_empty() && self.next_check.is_some() {
            return None;
        }
        let shortest = timeout.min(REQUEST_TIMEOUT);
        // The wait in the queue may be as short as a tenth of the timeout.
        let soon = now + shortest / 20;
        let at = if self.queue.is_empty() { soon.max(self.oldest()? + shortest) } else { soon };
        self.next_check.is_none_or(|scheduled| at < scheduled).then(|| *self.next_check.insert(at))
    }
}

impl<M: StateMachine> Shared<M> {
    /// How long an admitted request may wait, as things stand.
    fn time_in_log(&self) -> Duration {
        let (timeout, applied) = (self.timeout(), self.pending.lock().applied);
        let is_leader = self.raft.state().is_leader();
        let limit = if is_leader { timeout } else { timeout.min(REQUEST_TIMEOUT) };
        let oldest = self.hooks.admission.state.lock().oldest();
        // The timeout is meant for a leader that is cut off. If entries are being committed, or the
        // request waits for an upgrade, an answer is on its way, and a retry would only add work.
        let is_working = || {
            self.hooks.admission.meter.latest_entry().0.elapsed() < limit
                || self.hooks.format.awaits_announcement()
                || self.raft.inspect(|node| node.last_delivered(node.commit())) > applied
        };
        if oldest.is_some_and(|since| since.elapsed() >= limit) && is_working() {
            return TIMEOUTS_WHILE_EXECUTING * timeout;
        }
        limit
    }
}
