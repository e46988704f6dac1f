//! The sessions of one clerk. A session carries one request at a time, so a clerk needs one for
//! each call that is in progress.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use labrt::{Condvar, Instant, Mutex};

use super::turns::Turns;
use crate::sessions::{Client, SessionId};

/// A fixed number of sessions. Callers get one in their order of arrival.
pub(super) struct Pool {
    /// The id of session 0, which is always used if it is idle.
    pub(super) first: SessionId,
    /// Queues the callers, so that only the first one waits for an idle session.
    turns: Turns,
    idle: Mutex<BTreeMap<usize, Client>>,
    returned: Condvar,
}

/// A session that is in use. Dropping this returns it to the pool.
pub(super) struct Lease<'p> {
    pool: &'p Pool,
    number: usize,
    pub(super) client: Client,
}

impl Pool {
    pub(super) fn new(size: NonZeroUsize, new_session: fn() -> Client) -> Pool {
        let idle: BTreeMap<_, _> = (0..size.get()).map(|number| (number, new_session())).collect();
        let first = idle[&0].session();
        Pool { first, turns: Turns::default(), idle: Mutex::new(idle), returned: Condvar::new() }
    }

    /// Waits for an idle session. Returns `None` after the deadline.
    ///
    /// It takes the idle session with the lowest number. The servers store only sessions that have
    /// been used, so they store no more than there have been concurrent calls.
    #[track_caller]
    pub(super) fn take(&self, deadline: Instant) -> Option<Lease<'_>> {
        let _turn = self.turns.wait_until(deadline)?;
        let mut idle = self.idle.lock();
        loop {
            if let Some((number, client)) = idle.pop_first() {
                return Some(Lease { pool: self, number, client });
            }
            if deadline == labrpc::NEVER {
                self.returned.wait(&mut idle);
            } else if self.returned.wait_until(&mut idle, deadline) {
                return None;
            }
        }
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        self.pool.idle.lock().insert(self.number, self.client.clone());
        self.pool.returned.notify_one();
    }
}
