//! A replicated state machine on Raft: any deterministic [`StateMachine`] becomes a service that
//! survives the loss of a minority of its servers.
//!
//! ```text
//!   caller ──submit(request)──▶ Rsm ──propose──▶ Raft ──▶ log of a majority
//!     ▲                                                        │
//!     └──────── reply ◀── do_op(request), on every server ◀────┘ apply channel
//! ```
//! docs/labs/4-service.md explains the design, and lists what the tests require.
#![forbid(unsafe_code)]

mod error;
mod reader;
mod state_machine;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use labrpc::{ClientEnd, Service};
use labrt::channel::RecvTimeoutError;
use labrt::oneshot;
use raft::{Index, Proposed, Raft, Term};

pub use error::{Error, SubmitError};
pub use raft::ReadError;
pub use state_machine::{RestoreError, Snapshot, StateMachine};

/// How often a waiting caller looks at Raft's term.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What a server of a replicated state machine is made of.
#[derive(Debug)]
pub struct Options {
    /// Ends to all servers of the group, this one included, in the same order everywhere.
    pub peers: Vec<ClientEnd>,
    /// This server's index in `peers`.
    pub me: usize,
    pub persister: labrt::Persister,
    /// Bytes that the saved Raft state should stay below, by taking snapshots; `None`: never take
    /// one (part 4C).
    pub max_raft_state: Option<usize>,
    /// Passed on to Raft.
    pub tuning: raft::Tuning,
}

/// One server's part of a replicated state machine. Clones are handles to the same one.
pub struct Rsm<M: StateMachine> {
    shared: Arc<Shared<M>>,
}

/// What callers share with the task that executes what Raft delivers.
struct Shared<M: StateMachine> {
    raft: Raft,
    machine: labrt::Mutex<M>,
    /// The callers that wait, by the index of their entry. Taken before Raft's lock, and never
    /// together with `machine`.
    waiting: labrt::Mutex<BTreeMap<Index, Waiter<M::Reply>>>,
}

/// A caller of [`Rsm::submit`]. Dropping it tells the caller that no reply will come.
struct Waiter<R> {
    /// The term of the caller's entry. Index and term together identify an entry.
    term: Term,
    reply: oneshot::Sender<R>,
}

impl<M: StateMachine> Rsm<M> {
    /// Starts this server and its Raft. Returns quickly.
    ///
    /// # Errors
    /// When what was saved cannot be understood.
    pub fn start(options: Options, mut machine: M) -> Result<Rsm<M>, Error> {
        let Options { peers, me, persister, max_raft_state, tuning } = options;
        if let Some(snapshot) = raft::read_snapshot(&persister)? {
            machine.restore(&snapshot)?;
        }
        let (raft, applied) = Raft::start(raft::Options { peers, me, persister, tuning })?;
        let shared = Arc::new(Shared {
            raft,
            machine: labrt::Mutex::new(machine),
            waiting: labrt::Mutex::new(BTreeMap::new()),
        });
        let reader = Arc::clone(&shared);
        labrt::spawn_named("reader", move || reader.read(&applied, max_raft_state));
        Ok(Rsm { shared })
    }

    /// Proposes `request` and waits until it is executed here. Any number of callers may wait at
    /// once.
    ///
    /// # Errors
    /// [`SubmitError::WrongLeader`] when this server does not lead, or stopped leading while the
    /// request waited; [`SubmitError::ShutDown`] when the server was killed. After an error, a
    /// request that was proposed may still take effect.
    pub fn submit(&self, request: M::Request) -> Result<M::Reply, SubmitError> {
        let (entry, reply) = self.propose(labgob::encode(&request)?)?;
        loop {
            let received = match reply.recv_timeout(POLL_INTERVAL) {
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            };
            // The apply channel does not tell when the term changes, so ask Raft.
            let status = self.shared.raft.state();
            let leads = status.is_leader() && status.term == entry.term;
            if leads && matches!(received, RecvTimeoutError::Timeout) {
                continue;
            }
            self.forget(entry);
            let error =
                if status.is_stopped() { SubmitError::ShutDown } else { SubmitError::WrongLeader };
            // The reply may have come in the meantime.
            return reply.try_recv().map_err(|_| error);
        }
    }

    /// Proposes a command, and returns its entry and the channel for its reply.
    fn propose(
        &self,
        command: Vec<u8>,
    ) -> Result<(Proposed, oneshot::Receiver<M::Reply>), SubmitError> {
        // Locked during the proposal, so that the reader cannot look for the caller too early.
        let mut waiting = self.shared.waiting.lock();
        let entry = self.shared.raft.propose(command)?;
        let (reply, receiver) = oneshot::channel();
        // This drops a caller of an earlier term whose entry had the same index.
        waiting.insert(entry.index, Waiter { term: entry.term, reply });
        Ok((entry, receiver))
    }

    /// Removes the caller of this entry, but not a later caller at the same index.
    fn forget(&self, entry: Proposed) {
        let mut waiting = self.shared.waiting.lock();
        if waiting.get(&entry.index).is_some_and(|waiter| waiter.term == entry.term) {
            waiting.remove(&entry.index);
        }
    }

    /// All services to register under this server's name: the service's own, and Raft's.
    pub fn services(&self, own: Service) -> [Service; 2] {
        [own, self.shared.raft.service()]
    }

    /// The Raft instance below.
    pub fn raft(&self) -> &Raft {
        &self.shared.raft
    }

    /// Looks at the machine's present state on this server, which may lag behind the others'.
    pub fn with_machine<R>(&self, look: impl FnOnce(&M) -> R) -> R {
        look(&self.shared.machine.lock())
    }

    /// Stops this server: waiting and later requests end with [`SubmitError::ShutDown`].
    pub fn kill(&self) {
        self.shared.raft.kill();
    }
}

impl<M: StateMachine> Clone for Rsm<M> {
    fn clone(&self) -> Rsm<M> {
        Rsm { shared: Arc::clone(&self.shared) }
    }
}

impl<M: StateMachine> fmt::Debug for Rsm<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rsm").finish_non_exhaustive()
    }
}
