//! The server of a timed service: it stamps requests, and writes ticks.
//!
//! A *stamp* is a reading of the leader's stopwatch, from which all servers derive the same time. A
//! *tick* is an entry with a stamp but no request, which lets a deadline pass in an idle service.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use labrt::Mutex;
use labrt::fine::AtomicBool;
use serde::{Deserialize, Serialize};

use super::clock::{Clock, Reading, Stopwatch};
use super::{Clocked, Timed};
use crate::exactly_once::handlers::{self, Backlog};
use crate::exactly_once::{ExactlyOnce, Hosts, Numbered, ServerOf};
use crate::extensions::upgrade::Order;
use crate::pending::Then;
use crate::{Rsm, StateMachine, SubmitError, SubmitFailure, queries};

/// A log entry of a timed service. Only its [`Server`] writes them.
#[derive(Debug, Serialize, Deserialize)]
pub struct Stamped<Q> {
    pub(super) stamp: Reading,
    /// `None` in a tick.
    pub(super) request: Option<Numbered<Q>>,
}

/// The longest interval between a server's checks of whether it is the leader and when the next
/// deadline is.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The shortest time between two ticks, however many deadlines there are.
const MIN_TICK_GAP: Duration = Duration::from_millis(10);

/// The reply to an entry.
type Outcome<M> = <Clocked<M> as StateMachine>::Reply;

/// One server of a timed service. Clones are handles to the same one.
pub type Server<M> = ServerOf<Clocked<M>>;

/// The stopwatch of the last term in which a server was the leader.
#[derive(Clone, Default)]
pub struct LastStopwatch(Arc<Mutex<Option<Stopwatch>>>);

impl<M: Timed> Hosts for Clocked<M> {
    type Service = M;
    type Local = LastStopwatch;
    const KEEPS_TIME: bool = true;

    fn wrap(machine: M) -> Clocked<M> {
        Clocked { clock: Clock::default(), service: ExactlyOnce::wrap(machine) }
    }

    fn into_machine(self) -> M {
        self.service.machine
    }

    fn hosted_mut(&mut self) -> &mut ExactlyOnce<M> {
        &mut self.service
    }

    fn hosted(&self) -> &ExactlyOnce<M> {
        &self.service
    }

    fn spawn_tasks(server: &Server<M>) {
        // The task must not keep a dropped server running.
        let unowned = Rsm::unowned(Arc::clone(&server.rsm.shared));
        let ticking = Server { rsm: unowned, local: server.local.clone() };
        labrt::spawn_named("rsm-ticks", move || ticking.write_ticks());
    }
}

impl<M: Timed> Server<M> {
    /// The services to register under the server's name, for requests and queries. Call it once.
    pub fn services(&self) -> [labrpc::Service; 2] {
        let stopwatch = self.local.clone();
        let calls = handlers::service(&self.rsm, move |rsm, request, then| {
            Server { rsm: rsm.clone(), local: stopwatch.clone() }.submit(Some(request), then);
        });
        self.rsm.services(queries::serve(&self.rsm, calls))
    }

    /// Advances and reads the stopwatch of the current term. `None` unless this server leads.
    fn advance_stopwatch(&self, stopwatch: &mut Option<Stopwatch>) -> Option<Reading> {
        let status = self.rsm.raft().state();
        if !status.is_leader() {
            return None;
        }

        // Each term has a stopwatch of its own.
        let now = labrt::now();
        stopwatch.take_if(|stopwatch| stopwatch.term != status.term);
        Some(stopwatch.get_or_insert_with(|| Stopwatch::start(status.term, now)).read(now))
    }

    /// Stamps a request, or a tick if there is none, and proposes it. `then` gets the outcome.
    fn submit(&self, request: Option<Numbered<M::Request>>, then: Then<Outcome<M>>) {
        // Hold the lock until the entry is proposed. Otherwise two stamps from an old term could
        // enter the log in a later term, and the time between them would count towards deadlines
        // that were set in the meantime.
        let mut stopwatch = self.local.0.lock();
        match self.advance_stopwatch(&mut stopwatch) {
            Some(stamp) => self.rsm.propose(Order::Any, Stamped { stamp, request }, then),
            None => then(Err(SubmitFailure::refused(SubmitError::WrongLeader))),
        }
    }

    /// The task that writes ticks while this server is the leader. At most one tick is in progress
    /// at a time. It needs no timeout, because a new term ends its wait.
    fn write_ticks(&self) {
        let backlog = Backlog::default();
        let is_ticking = Arc::new(AtomicBool::new(false));
        while !self.rsm.raft().state().is_stopped() {
            let wait = self.until_tick(&backlog).unwrap_or(CHECK_INTERVAL);
            if wait.is_zero() && !is_ticking.load(Ordering::Acquire) {
                is_ticking.store(true, Ordering::Release);
                let is_ticking = Arc::clone(&is_ticking);
                self.submit(None, Box::new(move |_| is_ticking.store(false, Ordering::Release)));
            }
            labrt::sleep(wait.clamp(MIN_TICK_GAP, CHECK_INTERVAL));
        }
    }

    /// The time until the next tick, if this server must write one.
    fn until_tick(&self, backlog: &Backlog) -> Option<Duration> {
        let reading = self.advance_stopwatch(&mut self.local.0.lock())?;
        // A new leader must first execute the entries of earlier terms, which may set deadlines.
        if !backlog.is_executed(&self.rsm) {
            return None;
        }

        let time_to_tick = |state: &Clocked<M>| {
            let deadline = state.machine().next_deadline()?;
            Some(state.clock.until_tick(reading, deadline))
        };
        // `next_deadline` is the user's code. If it panics, the server stops, and no tick is due.
        let shared = &self.rsm.shared;
        shared.run_or_stop("`next_deadline` failed", || shared.read_machine(time_to_tick))?.ok()?
    }
}
