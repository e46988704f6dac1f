//! The sessions of one clerk. A session carries one request at a time, so a clerk needs one for
//! each call that is in progress. When the clerk is dropped, they release their large replies.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use labrpc::waiting::Waiting;
use labrt::{Instant, JoinHandle, Mutex};

use super::turns::{Turn, Turns};
use super::{CallError, MAX_QUEUED_CALLS};
use crate::sessions::{Client, SessionId};

/// Asks the servers to discard the last reply of a session. It blocks, for a limited time.
pub(super) type Release = Box<dyn FnOnce() + Send>;

/// A fixed number of sessions. Callers get one in their order of arrival.
pub(super) struct Pool {
    /// The id of session 0, which is always used if it is idle.
    pub(super) first: SessionId,
    /// One turn for each session.
    turns: Turns,
    idle: Mutex<BTreeMap<usize, (Client, Option<Release>)>>,
    /// A clerk that has outlived its simulation can no longer reach its servers.
    is_simulated: bool,
}

/// A session that is in use. Dropping this returns it to the pool.
///
/// The session returns with the number of its last request, even if the call was cancelled. Its
/// next request therefore has a higher number, and cannot be taken for a copy of the cancelled one.
pub(super) struct Lease<'p> {
    pool: &'p Pool,
    number: usize,
    pub(super) client: Client,
    /// Set while the servers may hold a large reply in this session.
    pub(super) release: Option<Release>,
    /// Passed on after the session has been returned.
    _turn: Turn<'p>,
}

impl Pool {
    pub(super) fn new(size: NonZeroUsize, new_session: fn() -> Client) -> Pool {
        let idle: BTreeMap<_, _> = (0..size.get()).map(|at| (at, (new_session(), None))).collect();
        Pool {
            first: idle[&0].0.session(),
            turns: Turns::new(size.get(), MAX_QUEUED_CALLS),
            idle: Mutex::new(idle),
            is_simulated: labrt::is_simulated(),
        }
    }

    /// Waits for an idle session. Fails as [`Turns::take`] does.
    ///
    /// It takes the idle session with the lowest number. The servers store only sessions that have
    /// been used, so they store no more than there have been concurrent calls.
    pub(super) async fn take(
        &self,
        waiting: Waiting,
        deadline: Instant,
    ) -> Result<Lease<'_>, CallError> {
        let _turn = self.turns.take(waiting, deadline).await?;
        let idle = self.idle.lock().pop_first();
        let (number, (client, release)) = idle.expect("each turn has a session");
        Ok(Lease { pool: self, number, client, release, _turn })
    }

    /// Closes the sessions, and starts a task for each that has a reply to release. No call may
    /// follow, since a late release could discard a reply for which that call is waiting.
    pub(super) fn close(&mut self) -> Vec<JoinHandle<()>> {
        let releases = std::mem::take(self.idle.get_mut()).into_values().filter_map(|it| it.1);
        let releases = releases.filter(|_| self.is_simulated == labrt::is_simulated());
        releases.map(|release| labrt::spawn_named("clerk-release", release)).collect()
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.close();
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        self.pool.idle.lock().insert(self.number, (self.client.clone(), self.release.take()));
    }
}
