//! The calls that a leader holds until their queries have answers.
//!
//! A separate task runs the queries, so that they don't hold up the *reader*, the task that
//! executes log entries. It exists only while calls are waiting, and keeps those with the same
//! query in one [`Line`]:
//!
//! ```text
//!   RPC handlers ── new waiters ───────▶ ┌───────┐
//!                                        │ Inbox │ ──▶ task: runs each line's query ──▶ replies
//!   reader ── "an entry was executed" ─▶ └───────┘
//! ```
//! The entries that the reader executes between two passes of the task form one batch.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use labrt::panics::discard;
use labrt::{Condvar, Mutex};
use raft::Index;

use super::line::{Line, Waiter};
use super::{MAX_WAITING_QUERY_BYTES, Queries};
use crate::Rsm;
use crate::exactly_once::Answer;
use crate::exactly_once::Hosts;

/// The longest interval between the task's checks of whether this server is still the leader and
/// whether any waiter has timed out.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The state that the RPC handlers share with the task.
pub(super) struct Waiters<M: Queries> {
    inbox: Mutex<Inbox<M>>,
    /// Notified when a waiter arrives, and when an entry has been executed.
    changed: Condvar,
}

/// What the handlers and the reader report to the task.
struct Inbox<M: Queries> {
    /// The waiters that the task has not put in their lines yet.
    arrived: Vec<Arrival<M>>,
    /// The number of waiters here and in the task. At most [`Queries::MAX_WAITERS`].
    total_waiters: usize,
    /// Whether the task is running.
    has_task: bool,
    /// Whether the reader will report the next entry that it executes.
    is_watching_log: bool,
}

/// The lines, by their encoded queries. Only the task uses them, so they need no lock.
type Lines<M> = BTreeMap<Vec<u8>, Line<M>>;

/// A new waiter and its query.
struct Arrival<M: Queries> {
    /// Identifies the line, because queries themselves cannot be compared.
    encoded_query: Vec<u8>,
    query: M::Query,
    waiter: Waiter<M>,
}

impl<M: Queries> Default for Waiters<M> {
    fn default() -> Waiters<M> {
        let inbox = Inbox {
            arrived: Vec::new(),
            total_waiters: 0,
            has_task: false,
            is_watching_log: false,
        };
        Waiters { inbox: Mutex::new(inbox), changed: Condvar::new() }
    }
}

impl<M: Queries> Waiters<M> {
    /// Holds a call. This server must have confirmed that it is the leader.
    pub(super) fn add<H: Hosts<Service = M>>(
        self: Arc<Self>,
        rsm: &Rsm<H>,
        query: M::Query,
        waiter: Waiter<M>,
    ) {
        let encode = || labgob::encode_with_limit(&query, MAX_WAITING_QUERY_BYTES);
        let encoded_query = match labrpc::user_codec::encode(encode) {
            Ok(encoded_query) => encoded_query,
            Err(error) => return waiter.caller.respond(&Answer::Rejected(error.to_string())),
        };

        let mut inbox = self.inbox.lock();
        if inbox.total_waiters >= M::MAX_WAITERS {
            drop(inbox);
            let reason = format!("{} clients are already waiting: try again later", M::MAX_WAITERS);
            return waiter.caller.respond(&Answer::Rejected(reason));
        }
        inbox.total_waiters += 1;
        inbox.arrived.push(Arrival { encoded_query, query, waiter });
        let had_task = std::mem::replace(&mut inbox.has_task, true);
        drop(inbox);

        if had_task {
            return self.changed.notify_one();
        }
        let task_rsm = rsm.clone();
        rsm.shared.node.spawn_detached("rsm-waiters", move || self.run(&task_rsm));
    }

    /// The body of the task, which returns when no call is waiting.
    fn run<H: Hosts<Service = M>>(self: Arc<Self>, rsm: &Rsm<H>) {
        let mut lines = Lines::new();
        loop {
            let applied = self.watch_next_entry(rsm);
            self.enqueue_arrivals(&mut lines);
            self.answer_waiters(rsm, applied, &mut lines);

            // Exit if nobody waits, and sleep unless something has happened during this pass.
            let has_new_entries = rsm.shared.pending.lock().applied != applied;
            let mut inbox = self.inbox.lock();
            if lines.is_empty() && inbox.arrived.is_empty() {
                inbox.has_task = false;
                return;
            }
            if inbox.arrived.is_empty() && inbox.is_watching_log && !has_new_entries {
                self.changed.wait_timeout(&mut inbox, CHECK_INTERVAL);
            }
        }
    }

    /// Moves the new waiters from the inbox to the lines of their queries.
    fn enqueue_arrivals(&self, lines: &mut Lines<M>) {
        let arrived = std::mem::take(&mut self.inbox.lock().arrived);
        for Arrival { encoded_query, query, waiter } in arrived {
            match lines.entry(encoded_query) {
                Entry::Vacant(entry) => entry.insert(Line::new(query)).push(waiter),
                Entry::Occupied(entry) => {
                    entry.into_mut().push(waiter);
                    discard(query);
                }
            }
        }
    }

    /// Replies to the calls whose wait is over, and removes the lines that are no longer needed.
    fn answer_waiters<H: Hosts<Service = M>>(
        &self,
        rsm: &Rsm<H>,
        applied: Index,
        lines: &mut Lines<M>,
    ) {
        let mut released = Vec::new();
        for line in lines.values_mut() {
            line.release_due(rsm, applied, &mut released);
        }
        for (_, unused_line) in lines.extract_if(.., |_, line| !line.is_in_use()) {
            discard(unused_line);
        }

        // Update the count before sending the answers, because a client may wait again immediately.
        let held: usize = lines.values().map(Line::waiter_count).sum();
        let mut inbox = self.inbox.lock();
        inbox.total_waiters = held + inbox.arrived.len();
        drop(inbox);

        for calls in released {
            calls.respond();
        }
    }

    /// Returns the index of the last executed entry, and arranges for the task to be woken after
    /// the next one.
    fn watch_next_entry<H: Hosts>(self: &Arc<Self>, rsm: &Rsm<H>) -> Index {
        let is_already_watching = std::mem::replace(&mut self.inbox.lock().is_watching_log, true);
        let applied = rsm.shared.pending.lock().applied;
        if !is_already_watching {
            let waiters = Arc::clone(self);
            rsm.shared.when_executed(applied.next(), move |_| {
                waiters.inbox.lock().is_watching_log = false;
                waiters.changed.notify_one();
            });
        }
        applied
    }
}
