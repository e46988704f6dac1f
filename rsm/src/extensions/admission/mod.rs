//! Admission control: keeps a server answering when its clients ask for more than it can do.
//!
//! If every request entered the log, the backlog would grow until each one timed out before its
//! turn. Clients would retry, and the machine would work only for callers who have left. So a
//! leader admits only a [window] of unexecuted requests, and the rest wait outside the log:
//!
//! ```text
//!   request ──▶ queue ── the window has room ──▶ log ──▶ machine ──▶ reply
//!                 │                               │
//!                 │ within half the timeout       │ not committed within the timeout
//!                 ▼                               ▼
//!             Overloaded: no effect           TimedOut: may take effect
//! ```
//! [`timeouts`] limits both waits, and [`reads`] covers requests without an entry.
//!
//! No task blocks for a request. Each has a callback, called `then`, that answers its client. A
//! request enters through [`Rsm::admit`] and leaves the window through [`Shared::finish_admitted`],
//! after which [`Rsm::drain`] fills the free room from the queue.
//!
//! One lock guards the state. Its holder never waits, so it need not be a switch point of the
//! simulator. Callbacks are run, and dropped, after it is released.

mod meter;
mod reads;
mod timeouts;
mod window;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use labrt::panics::{contain, discard};
use labrt::{Instant, Mutex, MutexGuard};

use crate::extensions::upgrade::Order;
use crate::panics::contained;
use crate::pending::Then;
use crate::shared::Shared;
use crate::{Rsm, StateMachine, SubmitError, SubmitFailure};
use meter::Meter;
pub(crate) use reads::prepare_read;
use window::{Load, Window};

/// The most requests that wait in the queue. Further ones are refused immediately.
const MAX_QUEUED: usize = 100_000;

/// The shortest delay before a check of the timeouts, so that time passes between two checks.
const MIN_CHECK_DELAY: Duration = Duration::from_millis(1);

/// The requests of clients on one server.
pub(crate) struct Admission<M: StateMachine> {
    state: Mutex<State<M>>,
    pub(crate) meter: Meter,
}

/// The part of [`Admission`] that its lock guards.
struct State<M: StateMachine> {
    /// The requests that wait outside the log, oldest first.
    queue: VecDeque<Queued<M>>,
    /// The requests that were admitted but not executed, in the order of their tickets.
    admitted: VecDeque<Admitted<M::Reply>>,
    last_ticket: Ticket,
    window: Window,
    /// Whether a task is admitting requests from the queue. New ones must not overtake it.
    is_draining: bool,
    /// The time of the next check of the timeouts, if one is scheduled.
    next_check: Option<Instant>,
}

/// Proposes a request.
type Submit<M> = Box<dyn FnOnce(&Rsm<M>, Then<<M as StateMachine>::Reply>) + Send>;

/// A request that waits for room in the window, and the callback that answers its caller.
struct Queued<M: StateMachine> {
    queued_at: Instant,
    submit: Submit<M>,
    then: Then<M::Reply>,
}

/// Identifies a place in the window. Tickets increase in the order of admission.
#[derive(Clone, Copy, Default, PartialEq, PartialOrd)]
struct Ticket(u64);

/// A request that has a place in the window.
struct Admitted<R> {
    ticket: Ticket,
    /// The load at the time when it was admitted.
    load_ahead: Load,
    /// The total size of this server's proposals at that time.
    proposed_bytes: u64,
    /// `None` once the caller has timed out. The entry still takes up room in the window.
    then: Option<Then<R>>,
}

impl<R> Admitted<R> {
    fn admitted_at(&self) -> Instant {
        self.load_ahead.measured_at
    }
}

impl<M: StateMachine> Admission<M> {
    pub(crate) fn new(tuning: &raft::Tuning) -> Admission<M> {
        let state = State {
            queue: VecDeque::new(),
            admitted: VecDeque::new(),
            last_ticket: Ticket::default(),
            window: Window::new(tuning.max_uncommitted_entries),
            is_draining: false,
            next_check: None,
        };
        Admission { state: Mutex::new(state), meter: Meter::default() }
    }

    /// The refusal of a request for which there is no room. Clerks stay with a server that is
    /// overloaded, so one that executes nothing, and may be cut off, reports a timeout instead.
    fn overload_failure(&self, timeout: Duration) -> SubmitFailure {
        let is_working = self.meter.latest_entry_began().elapsed() < timeout;
        let error = if is_working { SubmitError::Overloaded } else { SubmitError::TimedOut };
        SubmitFailure::refused(error)
    }
}

impl<M: StateMachine> State<M> {
    /// Sums up the admitted requests that are unexecuted now.
    fn load(&self, meter: &Meter, now: Instant) -> Load {
        let oldest = self.admitted.front();
        Load {
            measured_at: now,
            requests: self.admitted.len() as u64,
            bytes: oldest.map_or(0, |oldest| meter.proposed_bytes() - oldest.proposed_bytes),
            max_bytes: self.window.max_bytes,
            longest_wait: oldest.map_or(Duration::ZERO, |oldest| now - oldest.admitted_at()),
        }
    }

    /// Whether another request may enter the log. There is always room for one, if only because the
    /// entries that a new leader has inherited do not commit without one of its own (§5.4.2).
    fn has_room(&self, meter: &Meter, now: Instant, timeout: Duration) -> bool {
        let load = self.load(meter, now);
        if load.requests == 0 {
            return true;
        }
        // An admitted request may not have been proposed yet.
        let entries = meter.unexecuted_entries().max(load.requests);
        self.window.has_room(timeout, load, meter.time_to_execute(entries))
    }

    fn enter_window(&mut self, meter: &Meter, now: Instant, then: Then<M::Reply>) -> Ticket {
        self.last_ticket.0 += 1;
        let request = Admitted {
            ticket: self.last_ticket,
            load_ahead: self.load(meter, now),
            proposed_bytes: meter.proposed_bytes(),
            then: Some(then),
        };
        self.admitted.push_back(request);
        self.last_ticket
    }
}

impl<M: StateMachine> Rsm<M> {
    /// Like [`submit_then`](Rsm::submit_then), for the request of a client that retries.
    /// [`serve`](Rsm::serve) uses it, and so should a handler of your own, because it times out the
    /// request, and protects the server from overload (docs/services/overload.md). `then` typically
    /// owns a [`labrpc::Responder`], so that no task has to wait.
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
        let submit = |rsm: &Rsm<M>, then| rsm.propose(Order::OfArrival, request, then);
        // The times of the queue are those of this server's clock, whichever node calls.
        self.shared.node.enter(|| self.admit(submit, then));
    }

    /// Admits at most `requests` unexecuted requests of clients to the log, and at least one. The
    /// default is [`raft::Tuning::max_uncommitted_entries`]. The server lowers the limit by itself
    /// if it cannot execute that many in time.
    pub fn set_max_unexecuted(&self, requests: usize) {
        self.shared.admission.state.lock_briefly().window.max_requests = requests.max(1) as u64;
    }

    /// Admits a request, queues it, or refuses it. `submit` proposes it.
    pub(crate) fn admit(
        &self,
        submit: impl FnOnce(&Rsm<M>, Then<M::Reply>) + Send + 'static,
        then: impl FnOnce(Result<M::Reply, SubmitFailure>) + Send + 'static,
    ) {
        let then: Then<M::Reply> = Box::new(contained(then));
        if let Err(error) = self.leads() {
            return then(Err(SubmitFailure::refused(error)));
        }

        let admission = &self.shared.admission;
        let meter = &admission.meter;
        let timeout = self.shared.timeout();
        let now = labrt::now();

        let mut state = admission.state.lock_briefly();
        if state.queue.is_empty() && !state.is_draining && state.has_room(meter, now, timeout) {
            let ticket = state.enter_window(meter, now, then);
            self.shared.unlock_and_schedule(state, now);
            submit(self, self.completion_callback(ticket));
        } else if state.queue.len() < MAX_QUEUED {
            state.queue.push_back(Queued { queued_at: now, submit: Box::new(submit), then });
            self.shared.unlock_and_schedule(state, now);
        } else {
            drop(state);
            then(Err(admission.overload_failure(timeout)));
        }
    }

    /// Admits requests from the queue while the window has room.
    fn drain(&self) {
        let Admission { state, meter } = &self.shared.admission;
        loop {
            let now = labrt::now();
            let mut state = state.lock_briefly();
            let has_room = state.has_room(meter, now, self.shared.timeout());
            let next = if has_room { state.queue.pop_front() } else { None };
            let Some(next) = next else {
                state.is_draining = false;
                return;
            };

            let ticket = state.enter_window(meter, now, next.then);
            self.shared.unlock_and_schedule(state, now);
            let submit = || (next.submit)(self, self.completion_callback(ticket));
            let _ = contain(&"the proposal of a queued request", submit);
        }
    }

    /// The callback that frees the place of `ticket` in the window, and answers its caller.
    fn completion_callback(&self, ticket: Ticket) -> Then<M::Reply> {
        let weak = Arc::downgrade(&self.shared);
        Box::new(move |outcome| {
            let Some(shared) = weak.upgrade() else { return };
            shared.finish_admitted(ticket, outcome);
        })
    }
}

impl<M: StateMachine> Shared<M> {
    /// Removes a request from the window, and answers its caller if that still waits.
    fn finish_admitted(self: &Arc<Self>, ticket: Ticket, outcome: Result<M::Reply, SubmitFailure>) {
        let admission = &self.admission;
        let timeout = self.timeout();

        // A success is reported by the task that executes entries, before it begins the next one.
        // The meter's latest entry is then this request, whose wait ended when that entry began.
        let began = admission.meter.latest_entry_began();
        let bytes = admission.meter.latest_entry_bytes();
        let now = labrt::now();
        let wait_ended = if outcome.is_ok() { began } else { now };

        let mut state = admission.state.lock_briefly();
        let position = state.admitted.partition_point(|request| request.ticket < ticket);
        let Some(request) = state.admitted.remove(position) else { return };
        if outcome.is_ok() {
            state.window.record(timeout, request.load_ahead, bytes, wait_ended);
            state.window.record_answer(timeout, request.load_ahead, now);
        }
        self.unlock_and_schedule(state, wait_ended);

        let Some(then) = request.then else { return discard(outcome) };
        then(outcome.map_err(|failure| match failure.error {
            SubmitError::Overloaded => admission.overload_failure(timeout),
            _ => failure,
        }));
    }

    /// Ends a change of the state: releases the lock, schedules a check of the timeouts if one is
    /// needed, and starts to drain the queue if the window has room.
    fn unlock_and_schedule(self: &Arc<Self>, mut state: MutexGuard<'_, State<M>>, now: Instant) {
        let meter = &self.admission.meter;
        let timeout = self.timeout();
        let check_at = state.update_next_check(now, timeout);
        let has_idle_queue = !state.is_draining && !state.queue.is_empty();
        let should_drain = has_idle_queue && state.has_room(meter, now, timeout);
        state.is_draining |= should_drain;
        drop(state);

        if let Some(check_at) = check_at {
            self.schedule_timeout_check(check_at);
        }
        if should_drain {
            // Drain on a separate task, because the caller may be in the middle of executing or
            // proposing an entry. The task keeps the queue alive, so that it can still refuse the
            // requests if the server has been dropped. It does not keep Raft running.
            let rsm = Rsm::unowned(Arc::clone(self));
            self.node.spawn_brief("rsm-admission", move || rsm.drain());
        }
    }

    fn schedule_timeout_check(self: &Arc<Self>, check_at: Instant) {
        let weak = Arc::downgrade(self);
        let node = self.node.clone();
        labrt::after((check_at - labrt::now()).max(MIN_CHECK_DELAY), move || {
            node.spawn_brief("rsm-deadlines", move || {
                let Some(rsm) = Rsm::upgrade_weak(&weak) else { return };
                rsm.check_timeouts(check_at);
            });
        });
    }
}
