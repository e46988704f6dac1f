//! The deadline of a request, which covers all its waiting on this server.
//!
//! Most clients give up after 5 s, and some then send their write again. An answer that comes later
//! is worse than a refusal, because the write is executed twice. So all waits use one clock:
//!
//! ```text
//!   0 s ── wait for room ── 1.5 s ── search for a leader ── 3 s ── wait for the reply ── 4.5 s
//!                             │                              │                            │
//!                    refused: overloaded            refused: no leader           outcome unknown
//! ```
//! A write that the leader has accepted cannot be taken back, so the refusals come early enough to
//! leave it time for two slow syncs. The leader's own queue refuses a write after 1.5 s, too.
//!
//! *Room* is memory on this server, or a place in the leader's queue. Callers check the first two
//! limits themselves, on their [`Deadline`]. A timer enforces the last one, for every callback that
//! has been wrapped by [`Router::with_deadline`].

use std::sync::{Arc, Weak};
use std::time::Duration;

use labrt::Instant;
use parking_lot::Mutex;

use super::{Leader, Router, SEARCH, WRITE_TIMEOUT};

/// How long a request waits for memory, or for room in a queue. As in rsm, this is half the timeout
/// of a write, so a write that rsm has refused after its wait is not tried again.
const ROOM_TIMEOUT: Duration = WRITE_TIMEOUT.checked_div(2).expect("2 is not 0");

/// A request is answered after this time, even if its outcome is not known yet.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(4500);

/// A leader with a fast disk answers within a second, even if it has lost its majority. If it is
/// silent for longer, it may have stopped.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(1200);

/// The interval at which the deadlines are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The clock of one request. It runs while the request waits for the server: for the thread of the
/// front end, for memory, and for the leader. The time that a slow client needs to send it does not
/// count, and neither does the wait for earlier requests on its connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    began: Instant,
}

impl Deadline {
    pub(crate) fn start() -> Deadline {
        Deadline { began: labrt::now() }
    }

    /// The deadline of a request that has already waited this long.
    pub(crate) fn after_waiting(waited: Duration) -> Deadline {
        let waited = u64::try_from(waited.as_nanos()).unwrap_or(u64::MAX);
        Deadline { began: Instant::from_nanos(labrt::now().as_nanos().saturating_sub(waited)) }
    }

    /// Whether the request may still wait for memory, or for an overloaded leader.
    pub(crate) fn may_wait_for_room(self) -> bool {
        self.began.elapsed() < ROOM_TIMEOUT
    }

    /// Whether another attempt may begin.
    pub(crate) fn may_try_again(self) -> bool {
        self.began.elapsed() < SEARCH
    }
}

/// The attempts that may be in progress. One timer checks them all, because a timer for each would
/// wake a thread for each request. The lock is never held across a switch point of the simulator.
#[derive(Default)]
pub(super) struct Attempts {
    list: Vec<Attempt>,
    is_timer_running: bool,
}

/// One try to have a request executed, on this server or on another one.
struct Attempt {
    deadline: Deadline,
    /// `None` if this server executes the request itself.
    forwarding: Option<Forwarding>,
    /// The reference is weak, so it shows when the attempt has ended and can be forgotten.
    callback: Weak<dyn Expire>,
}

/// Where and when a request was forwarded.
#[derive(Clone, Copy)]
struct Forwarding {
    leader: Leader,
    sent_at: Instant,
}

/// A callback that has not been called yet. The real result and the timer race to take it.
struct PendingCallback<T, F> {
    then: F,
    /// The result that it gets if the real one is late.
    fallback: T,
}

/// Hides the type of a callback's result, so that one list can hold all attempts.
trait Expire: Send + Sync {
    /// Calls the callback with its fallback result, unless it has been called already.
    fn expire(&self);
}

impl<T: Send, F: FnOnce(T) + Send> Expire for Mutex<Option<PendingCallback<T, F>>> {
    fn expire(&self) {
        let pending = self.lock().take();
        if let Some(PendingCallback { then, fallback }) = pending {
            then(fallback);
        }
    }
}

impl Attempt {
    /// Whether to stop waiting for the result. `leader` is the current leader.
    ///
    /// A leader that hangs would keep a forwarded request for as long as a slow disk may, so the
    /// attempt also ends once that server is silent and has been replaced.
    fn is_overdue(&self, now: Instant, leader: Leader) -> bool {
        let has_lost_leader = self.forwarding.is_some_and(|forwarding| {
            forwarding.leader != leader && now >= forwarding.sent_at + SILENCE_TIMEOUT
        });
        has_lost_leader || now >= self.deadline.began + ANSWER_TIMEOUT
    }
}

impl Router {
    /// Wraps the callback of an attempt on `leader`, so that it gets `fallback` if no result comes
    /// in time. The real result is then dropped.
    pub(crate) fn with_deadline<T: Send + 'static, F: FnOnce(T) + Send + 'static>(
        &self,
        deadline: Deadline,
        leader: Leader,
        fallback: T,
        then: F,
    ) -> impl FnOnce(T) + Send + use<T, F> {
        let pending = Arc::new(Mutex::new(Some(PendingCallback { then, fallback })));
        let forwarding =
            (leader != Leader::Me).then(|| Forwarding { leader, sent_at: labrt::now() });
        self.track(Attempt { deadline, forwarding, callback: Arc::downgrade(&pending) as _ });

        move |result| {
            let pending = pending.lock().take();
            if let Some(PendingCallback { then, .. }) = pending {
                then(result);
            }
        }
    }

    /// Adds an attempt to the list, and starts the timer unless it is running.
    fn track(&self, attempt: Attempt) {
        let mut attempts = self.attempts.lock();
        attempts.list.push(attempt);
        let was_running = std::mem::replace(&mut attempts.is_timer_running, true);
        drop(attempts);
        if !was_running {
            self.clone().poll_later();
        }
    }

    fn poll_later(self) {
        labrt::later(POLL_INTERVAL, move || self.end_overdue_attempts());
    }

    /// Gives overdue attempts their fallback results, and restarts the timer if others remain.
    fn end_overdue_attempts(&self) {
        let now = labrt::now();
        let leader = self.leader();

        // The callbacks run without the lock, because they may begin new attempts.
        let mut list = std::mem::take(&mut self.attempts.lock().list);
        list.retain(|attempt| attempt.callback.strong_count() > 0);
        let overdue = list.extract_if(.., |attempt| attempt.is_overdue(now, leader));
        for callback in overdue.filter_map(|attempt| attempt.callback.upgrade()) {
            callback.expire();
        }

        let mut attempts = self.attempts.lock();
        attempts.list.append(&mut list);
        attempts.is_timer_running = !attempts.list.is_empty();
        if attempts.is_timer_running {
            drop(attempts);
            self.clone().poll_later();
        }
    }
}
