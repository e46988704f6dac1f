//! Admission control: keeps a server answering when its clients ask for more than it can do.
//!
//! If every request entered the log, the backlog would grow until each one timed out before its
//! turn. Clients would retry, and the machine would work only for callers who have left. So a
//! leader admits only a [window](window) of unexecuted requests, and the rest wait outside the log:
//!
//! ```text
//!   request ──▶ queue ── the window has room ──▶ log ──▶ machine ──▶ reply
//!                 │                               │
//!                 │ within half the timeout       │ not committed within the timeout
//!                 ▼                               ▼
//!             Overloaded: no effect           TimedOut: may take effect
//! ```
//! Reads without an entry need no window, because they can still be skipped when their turn comes.
//!
//! One lock guards the state. It is never held across a call at which the simulator may switch
//! tasks, so it need not be one of labrt's. Callbacks are run, and dropped, after it is released.

mod meter;
mod window;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use labrpc::{Method, Responder};
use labrt::Instant;
use parking_lot::{Mutex, MutexGuard};

use crate::marks::Mark;
use crate::pending::Then;
use crate::shared::{REQUEST_TIMEOUT, Shared};
use crate::{Rsm, StateMachine, SubmitError, SubmitFailure};
use meter::Meter;
use window::{Load, Window};

/// The most requests that wait in the queue. Further ones are refused immediately.
const MAX_QUEUED: usize = 100_000;

/// A request waits this many timeouts for a machine that is still executing entries.
const TIMEOUTS_WHILE_EXECUTING: u32 = 10;

/// The range of [`Rsm::set_timeout`].
const MIN_TIMEOUT: Duration = Duration::from_millis(20);
const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// The requests of clients on one server.
pub(crate) struct Admission<M: StateMachine> {
    state: Mutex<State<M>>,
    pub(super) meter: Meter,
}

struct State<M: StateMachine> {
    /// The requests that wait outside the log, oldest first.
    queue: VecDeque<Queued<M>>,
    /// The requests that were admitted but not executed, in the order of their numbers.
    admitted: VecDeque<Admitted<M::Reply>>,
    last_number: u64,
    window: Window,
    /// Whether a task is admitting requests from the queue. New ones must not overtake it.
    is_draining: bool,
    /// The time of the next check of the timeouts, if one is scheduled.
    next_check: Option<Instant>,
}

/// Submits a request, without a timeout.
type Submit<M> = Box<dyn FnOnce(&Rsm<M>, Then<<M as StateMachine>::Reply>) + Send>;

struct Queued<M: StateMachine> {
    since: Instant,
    submit: Submit<M>,
    then: Then<M::Reply>,
}

struct Admitted<R> {
    number: u64,
    /// The load and the total size of the proposals when it was admitted.
    ahead: Load,
    proposed_bytes: u64,
    /// `None` once the caller has timed out. The entry still takes up room in the window.
    then: Option<Then<R>>,
}

impl<M: StateMachine> Admission<M> {
    pub(super) fn new(tuning: &raft::Tuning) -> Admission<M> {
        let state = State {
            queue: VecDeque::new(),
            admitted: VecDeque::new(),
            last_number: 0,
            window: Window::new(tuning.max_uncommitted_entries),
            is_draining: false,
            next_check: None,
        };
        Admission { state: Mutex::new(state), meter: Meter::default() }
    }

    /// The refusal of a request for which there is no room. Clerks stay with a server that is
    /// overloaded, so one that executes nothing, and may be cut off, reports a timeout instead.
    fn no_room(&self, timeout: Duration) -> SubmitFailure {
        let is_working = self.meter.latest_entry().0.elapsed() < timeout;
        let error = if is_working { SubmitError::Overloaded } else { SubmitError::TimedOut };
        SubmitFailure::refused(error)
    }
}

impl<M: StateMachine> State<M> {
    fn load(&self, meter: &Meter, at: Instant) -> Load {
        let (bytes, age) = self.admitted.front().map_or((0, Duration::ZERO), |oldest| {
            (meter.proposed_bytes() - oldest.proposed_bytes, at - oldest.ahead.at)
        });
        Load { at, requests: self.admitted.len() as u64, bytes, limit: self.window.bytes, age }
    }

    /// There is always room for one request, if only because the entries that a new leader has
    /// inherited do not commit without one of its own (§5.4.2).
    fn has_room(&self, meter: &Meter, now: Instant, timeout: Duration) -> bool {
        let load = self.load(meter, now);
        load.requests == 0 || self.window.has_room(timeout, load, meter.backlog(load.requests))
    }

    /// Takes a place in the window, and returns its number.
    fn admit(&mut self, meter: &Meter, now: Instant, then: Then<M::Reply>) -> u64 {
        self.last_number += 1;
        let (number, ahead) = (self.last_number, self.load(meter, now));
        let (proposed_bytes, then) = (meter.proposed_bytes(), Some(then));
        self.admitted.push_back(Admitted { number, ahead, proposed_bytes, then });
        number
    }

    /// When the oldest admitted request whose caller still waits was admitted.
    fn oldest(&self) -> Option<Instant> {
        self.admitted.iter().find(|it| it.then.is_some()).map(|it| it.ahead.at)
    }

    /// Returns the time for which you must schedule a check, unless none is needed or one is
    /// already scheduled early enough.
    fn plan_check(&mut self, now: Instant, timeout: Duration) -> Option<Instant> {
        if self.queue.is_empty() && self.next_check.is_some() {
            return None;
        }
        let shortest = timeout.min(REQUEST_TIMEOUT);
        let soon = now + shortest / 20;
        let at = if self.queue.is_empty() { soon.max(self.oldest()? + shortest) } else { soon };
        self.next_check.is_none_or(|scheduled| at < scheduled).then(|| *self.next_check.insert(at))
    }
}

impl<M: StateMachine> Rsm<M> {
    /// Like [`try_submit_then`](Rsm::try_submit_then), for the request of a client that retries.
    /// [`serve`](Rsm::serve) uses it, and so should a handler of your own, because it protects the
    /// server from overload (docs/services/overload.md).
    ///
    /// If the log has enough unexecuted requests, this one waits in a queue of at most 100,000 for
    /// up to half the server's [timeout](Rsm::set_timeout). It is then refused with
    /// [`SubmitError::Overloaded`], or with [`SubmitError::TimedOut`] if the machine has begun no
    /// request for a whole timeout. Pass [`SubmitFailure::refusal`] on to the client. Requests
    /// enter the log in the order of the calls.
    pub fn submit_for_client(
        &self,
        request: M::Request,
        then: impl FnOnce(Result<M::Reply, SubmitFailure>) + Send + 'static,
    ) {
        self.admit(|rsm, then| rsm.try_submit_then(None, request, then), Box::new(then));
    }

    #[doc(hidden)]
    #[deprecated(note = "use `submit_for_client`")]
    pub fn submit_for_client_in_order(
        &self,
        request: M::Request,
        then: impl FnOnce(Result<M::Reply, SubmitFailure>) + Send + 'static,
    ) {
        self.submit_for_client(request, then);
    }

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

    /// Admits at most `requests` unexecuted requests of clients to the log, and at least one. The
    /// default is [`raft::Tuning::max_uncommitted_entries`]. The server lowers the limit by itself
    /// if it cannot execute that many in time.
    pub fn set_max_unexecuted(&self, requests: usize) {
        self.shared.hooks.admission.state.lock().window.max = requests.max(1) as u64;
    }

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

    /// Admits a request, queues it, or refuses it. `submit` proposes it.
    pub(crate) fn admit(
        &self,
        submit: impl FnOnce(&Rsm<M>, Then<M::Reply>) + Send + 'static,
        then: Then<M::Reply>,
    ) {
        if let Err(error) = self.leads() {
            return then(Err(SubmitFailure::refused(error)));
        }
        let (admission, timeout) = (&self.shared.hooks.admission, self.shared.timeout());
        let (meter, now) = (&admission.meter, labrt::now());
        let mut state = admission.state.lock();
        if state.queue.is_empty() && !state.is_draining && state.has_room(meter, now, timeout) {
            let number = state.admit(meter, now, then);
            self.shared.schedule(state, now);
            submit(self, self.when_finished(number));
        } else if state.queue.len() < MAX_QUEUED {
            state.queue.push_back(Queued { since: now, submit: Box::new(submit), then });
            self.shared.schedule(state, now);
        } else {
            drop(state);
            then(Err(admission.no_room(timeout)));
        }
    }

    /// Admits requests from the queue while the window has room.
    fn drain(&self) {
        let Admission { state, meter } = &self.shared.hooks.admission;
        loop {
            let (now, mut state) = (labrt::now(), state.lock());
            let has_room = state.has_room(meter, now, self.shared.timeout());
            let Some(next) = has_room.then(|| state.queue.pop_front()).flatten() else {
                state.is_draining = false;
                return;
            };
            let number = state.admit(meter, now, next.then);
            self.shared.schedule(state, now);
            (next.submit)(self, self.when_finished(number));
        }
    }

    /// The callback that frees the place `number` in the window, and answers its caller.
    fn when_finished(&self, number: u64) -> Then<M::Reply> {
        let weak = Arc::downgrade(&self.shared);
        Box::new(move |outcome| {
            let Some(shared) = weak.upgrade() else { return };
            let (admission, timeout) = (&shared.hooks.admission, shared.timeout());
            // After a success, the reader calls this, and its latest entry is this request.
            let (began, bytes) = admission.meter.latest_entry();
            let now = if outcome.is_ok() { began } else { labrt::now() };
            let mut state = admission.state.lock();
            let place = state.admitted.partition_point(|it| it.number < number);
            let Some(Admitted { ahead, then, .. }) = state.admitted.remove(place) else { return };
            if outcome.is_ok() {
                state.window.record(timeout, ahead, bytes, now);
            }
            shared.schedule(state, now);
            let Some(then) = then else { return };
            then(outcome.map_err(|failure| match failure.error {
                SubmitError::Overloaded => admission.no_room(timeout),
                _ => failure,
            }));
        })
    }

    /// Fails the requests that have waited too long. `scheduled` is the time for which this check
    /// was scheduled.
    fn check_timeouts(&self, scheduled: Instant) {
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

impl<M: StateMachine> Shared<M> {
    /// Releases the lock, and starts the background work that the state calls for.
    fn schedule(self: &Arc<Self>, mut state: MutexGuard<'_, State<M>>, now: Instant) {
        let (meter, timeout) = (&self.hooks.admission.meter, self.timeout());
        let check_at = state.plan_check(now, timeout);
        let is_waiting = !state.is_draining && !state.queue.is_empty();
        let drains = is_waiting && state.has_room(meter, now, timeout);
        state.is_draining |= drains;
        drop(state);
        if let Some(at) = check_at {
            let (weak, node) = (Arc::downgrade(self), self.node.clone());
            labrt::after((at - labrt::now()).max(Duration::from_millis(1)), move || {
                node.spawn_brief("rsm-deadlines", move || {
                    let Some(rsm) = Rsm::upgrade_weak(&weak) else { return };
                    rsm.check_timeouts(at);
                });
            });
        }
        if drains {
            // On a task of its own, because the caller may be the reader, or in the middle of a
            // proposal. The task owns the queue, so that it can still refuse the requests if the
            // server has been dropped. It does not keep Raft running.
            let rsm = Rsm { shared: Arc::clone(self), raft: self.raft.clone() };
            self.node.spawn_brief("rsm-admission", move || rsm.drain());
        }
    }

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
