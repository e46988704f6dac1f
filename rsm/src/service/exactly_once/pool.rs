//! The sessions of one clerk. A session carries one request at a time, so a clerk needs one for
//! each call that is in progress, which borrows it as a [`Lease`].
//!
//! The servers store the last reply of each session. If that is large, the session keeps a
//! [`Release`], the message that makes them discard it, and sends it when the clerk is dropped.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use labrpc::waiting::Waiting;
use labrt::{Instant, Mutex, Node};

use super::release::Release;
use super::turns::{Turn, Turns};
use super::{CallError, MAX_QUEUED_CALLS};
use crate::sessions::{Client, SessionId};

/// A fixed number of sessions. Callers get one in their order of arrival.
pub(crate) struct Pool {
    /// A copy of the id in slot 0, which is needed even while that session is leased.
    first_id: Mutex<SessionId>,
    /// One turn for each session.
    turns: Turns,
    /// The sessions that no call is using, by their slots in this pool.
    idle: Mutex<BTreeMap<usize, IdleSession>>,
    /// The node that created the clerk.
    home: Node,
}

struct IdleSession {
    client: Client,
    /// The message that makes the servers discard this session's last reply, if that is large.
    release: Option<Release>,
    scratch: Vec<u8>,
}

/// A session that is in use. Dropping this returns it to the pool.
///
/// The session returns with the number of its last request, even if the call was cancelled. Its
/// next request therefore has a higher number, and cannot be taken for a copy of the cancelled one.
pub(super) struct Lease<'p> {
    pool: &'p Pool,
    slot: usize,
    pub(super) client: Client,
    /// Set while the servers may hold a large reply in this session.
    pub(super) release: Option<Release>,
    /// A buffer in which each reply is measured, so that no call allocates one.
    pub(super) scratch: Vec<u8>,
    /// Passed on after the session has been returned.
    _turn: Turn<'p>,
}

impl Pool {
    pub(crate) fn new(size: NonZeroUsize) -> Pool {
        let unused = || IdleSession { client: Client::new(), release: None, scratch: Vec::new() };
        let idle: BTreeMap<_, _> = (0..size.get()).map(|slot| (slot, unused())).collect();
        Pool {
            first_id: Mutex::new(idle[&0].client.session()),
            turns: Turns::new(size.get(), MAX_QUEUED_CALLS),
            idle: Mutex::new(idle),
            home: Node::current(),
        }
    }

    /// The id of the session that the next call uses, unless another call is using it.
    pub(super) fn first_id(&self) -> SessionId {
        *self.first_id.lock_briefly()
    }

    /// Waits for an idle session. Fails as [`Turns::take`] does.
    ///
    /// It takes the idle session in the lowest slot. The servers store only sessions that have
    /// been used, so they store no more than there have been concurrent calls.
    pub(super) async fn take(
        &self,
        waiting: Waiting,
        deadline: Instant,
    ) -> Result<Lease<'_>, CallError> {
        let _turn = self.turns.take(waiting, deadline).await?;
        let idle = self.idle.lock().pop_first();
        let (slot, session) = idle.expect("each turn has a session");
        let IdleSession { client, release, scratch } = session;
        Ok(Lease { pool: self, slot, client, release, scratch, _turn })
    }

    /// Whether an idle session has a reply to release.
    pub(super) fn has_releases(&self) -> bool {
        self.idle.lock().values().any(|session| session.release.is_some())
    }

    /// Takes the releases of the idle sessions, and replaces those sessions by new ones. Otherwise
    /// a late copy of a release could discard the reply for which a later call is waiting.
    pub(super) fn take_releases(&self) -> Vec<Release> {
        let mut idle = self.idle.lock();
        let mut releases = Vec::new();
        for (slot, session) in idle.iter_mut() {
            let Some(release) = session.release.take() else { continue };
            releases.push(release);

            session.client = Client::new();
            if *slot == 0 {
                *self.first_id.lock_briefly() = session.client.session();
            }
        }
        releases
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        // A clerk cannot reach its servers after its simulation, or while its node crashes.
        if self.home.belongs_to_this_run() && Node::current().is_running() {
            for session in self.idle.get_mut().values_mut() {
                if let Some(release) = session.release.take() {
                    release.send(None);
                }
            }
        }
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        let session = IdleSession {
            client: self.client.clone(),
            release: self.release.take(),
            scratch: std::mem::take(&mut self.scratch),
        };
        self.pool.idle.lock().insert(self.slot, session);
    }
}
