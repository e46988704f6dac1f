//! A queue in which the calls that share a clerk take turns, each until its own deadline.
//!
//! A call that ends hands its turn to the first call in the queue, and wakes only that one. So a
//! turn costs the same however many calls are waiting, and a new call cannot overtake them.
//!
//! # Calls that would be too late
//! If calls with deadlines arrive faster than they are served, the queue grows until its first call
//! is always about to time out. In strict order, every turn would then be wasted on a call that has
//! no time left to use it. So once a call has waited and then timed out during its turn, the queue
//! sets aside the calls that have less than twice as much time left as that one had. They get a
//! turn only if no other call wants it. A call without a deadline is never overtaken.

use std::collections::BTreeMap;
use std::time::Duration;

use labrpc::waiting::{Sender, Waiting};
use labrt::{Instant, Mutex};

use super::CallError;

/// A fixed number of turns, which are given in the order of arrival.
#[derive(Debug)]
pub struct Turns {
    queue: Mutex<Queue>,
    /// The number of calls that can have a turn at the same time.
    max_concurrent: usize,
    /// The number of further calls that can wait.
    max_waiting: usize,
}

/// Calls are numbered in their order of arrival.
type CallNumber = u64;

/// The calls that have a turn or wait for one.
#[derive(Default, Debug)]
struct Queue {
    /// The number of turns that are taken. No call waits unless all of them are.
    taken: usize,
    /// The number of the call that arrived last.
    last_number: CallNumber,
    /// The waiting calls by number. A call that is neither here nor in `set_aside` has a turn.
    waiting: BTreeMap<CallNumber, Waiter>,
    /// The waiting calls that were set aside. The last one probably has the most time left.
    set_aside: BTreeMap<CallNumber, Waiter>,
    /// A call with less time left is set aside. Zero whenever no call waits.
    time_needed: Duration,
}

/// A call that waits for a turn.
#[derive(Debug)]
struct Waiter {
    deadline: Instant,
    /// Wakes the call when its turn has come.
    grant: Sender<()>,
}

impl Queue {
    fn len(&self) -> usize {
        self.waiting.len() + self.set_aside.len()
    }

    /// Removes the call whose turn is next, and sets aside those before it that would be too late.
    fn select_next(&mut self) -> Option<Waiter> {
        while let Some((number, first)) = self.waiting.pop_first() {
            if self.time_needed.is_zero() || first.deadline - labrt::now() >= self.time_needed {
                return Some(first);
            }
            self.set_aside.insert(number, first);
        }
        self.set_aside.pop_last().map(|(_, last)| last)
    }

    /// Removes the call `number`. Returns `None` if it is not waiting, because it has a turn.
    fn remove(&mut self, number: CallNumber) -> Option<Waiter> {
        self.waiting.remove(&number).or_else(|| self.set_aside.remove(&number))
    }

    /// Ends a turn. Returns the call that gets it next, or frees it if no call waits.
    fn pass_turn(&mut self) -> Option<Waiter> {
        let next = self.select_next();
        if next.is_none() {
            self.taken -= 1;
        }
        next
    }

    /// Updates `time_needed` from a call that had to wait, and whose turn ends now. A timeout shows
    /// that calls need more time than this one had, and any other end that its time is enough.
    fn update_time_needed(&mut self, granted_at: Instant, deadline: Instant) {
        let now = labrt::now();
        let estimate = 2 * (now - granted_at);
        let has_timed_out = now >= deadline;
        self.time_needed = if has_timed_out {
            self.time_needed.max(estimate)
        } else {
            self.time_needed.min(estimate)
        };
    }
}

/// A turn or a place in the queue, which is given up when this is dropped.
#[derive(Debug)]
pub struct Turn<'t> {
    turns: &'t Turns,
    number: CallNumber,
    deadline: Instant,
    /// When the turn began, if the call had to wait for it.
    granted_at: Option<Instant>,
}

impl Default for Turns {
    /// One turn, for calls that block. Only the number of tasks limits the queue.
    fn default() -> Turns {
        Turns::new(1, usize::MAX)
    }
}

impl Turns {
    pub(crate) fn new(max_concurrent: usize, max_waiting: usize) -> Turns {
        Turns { queue: Mutex::default(), max_concurrent, max_waiting }
    }

    /// Blocks until all calls that came earlier have had their turns. `None` after the deadline.
    pub fn wait_until(&self, deadline: Instant) -> Option<Turn<'_>> {
        Waiting::block(|waiting| self.take(waiting, deadline)).ok()
    }

    /// Waits for a turn. Fails with `TimedOut` after the deadline, and with `Rejected` if the queue
    /// is full.
    pub(crate) async fn take(
        &self,
        waiting: Waiting,
        deadline: Instant,
    ) -> Result<Turn<'_>, CallError> {
        let (number, granted) = {
            let mut queue = self.queue.lock();
            queue.last_number += 1;
            let number = queue.last_number;
            if queue.taken < self.max_concurrent {
                queue.taken += 1;
                return Ok(Turn { turns: self, number, deadline, granted_at: None });
            }
            if queue.len() >= self.max_waiting {
                let calls = queue.taken + queue.len();
                let reason = format!("this client already has {calls} such calls: try again later");
                return Err(CallError::Rejected(reason));
            }

            let (grant, granted) = waiting.channel();
            queue.waiting.insert(number, Waiter { deadline, grant });
            (number, granted)
        };

        // Create the guard before waiting, so that a call that gives up leaves the queue.
        let mut turn = Turn { turns: self, number, deadline, granted_at: None };
        let timeout = (deadline != labrpc::NEVER).then(|| deadline - labrt::now());
        granted.recv(timeout).await.ok_or(CallError::TimedOut)?;
        turn.granted_at = Some(labrt::now());
        Ok(turn)
    }
}

impl Drop for Turn<'_> {
    /// A call may be given a turn just as it gives up. That turn is passed on like any other.
    fn drop(&mut self) {
        let mut queue = self.turns.queue.lock();
        if let Some(granted_at) = self.granted_at {
            queue.update_time_needed(granted_at, self.deadline);
        }

        let own_place = queue.remove(self.number);
        let had_turn = own_place.is_none();
        let next = if had_turn { queue.pass_turn() } else { None };
        if queue.len() == 0 {
            queue.time_needed = Duration::ZERO;
        }

        // Unlock first, because sending or dropping a grant may run an executor's code.
        drop(queue);
        if let Some(next) = next {
            next.grant.send(());
        }
    }
}
