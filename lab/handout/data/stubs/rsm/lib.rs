//! A replicated state machine on top of Raft. It turns any deterministic [`StateMachine`] into a
//! service that survives the loss of a minority of its servers.
//!
//! ```text
//!   caller ──submit(request)──▶ Rsm ──propose──▶ Raft ──▶ log of a majority
//!     ▲                                                        │
//!     └──────── reply ◀── do_op(request), on every server ◀────┘ apply channel
//! ```
//! docs/labs/4-service.md explains the design, and lists what the tests require.
#![forbid(unsafe_code)]

mod error;
mod state_machine;

use std::fmt;
use std::sync::Arc;

use labrpc::{ClientEnd, Service};
use raft::Raft;

pub use error::{Error, SubmitError};
pub use state_machine::{RestoreError, Snapshot, StateMachine};

/// What one server needs in order to start.
#[derive(Debug)]
pub struct Options {
    /// RPC endpoints of all servers in the group, including this one, in the same order everywhere.
    pub peers: Vec<ClientEnd>,
    /// This server's index in `peers`.
    pub me: usize,
    pub persister: labrt::Persister,
    /// The size in bytes below which snapshots should keep the saved Raft state (part 4C). `None`
    /// turns snapshots off.
    pub max_raft_state: Option<usize>,
    /// Passed on to Raft.
    pub tuning: raft::Tuning,
}

/// One server of a replicated state machine. Clones are handles to the same server.
pub struct Rsm<M: StateMachine> {
    shared: Arc<Shared<M>>,
}

/// The state that callers of `submit` share with the reader, the task that executes commands.
struct Shared<M: StateMachine> {
    raft: Raft,
    machine: labrt::Mutex<M>,
    // 4A: the callers that are waiting for their requests to be executed.
}

impl<M: StateMachine> Rsm<M> {
    /// Starts this server and its Raft. Returns quickly.
    ///
    /// # Errors
    /// If the saved Raft state or the snapshot cannot be decoded.
    pub fn start(options: Options, machine: M) -> Result<Rsm<M>, Error> {
        // 4C: restore the machine from the snapshot on the disk, if there is one.
        todo!("4A: start Raft, and a task that executes the commands it delivers")
    }

    /// Proposes `request`, waits until this server has executed it, and returns the machine's
    /// reply. Any number of callers may wait concurrently.
    ///
    /// # Errors
    /// [`SubmitError::WrongLeader`] if this server is not the leader or loses its leadership during
    /// the wait, and [`SubmitError::ShutDown`] if it is killed. In both cases, a request that was
    /// already proposed may still take effect.
    pub fn submit(&self, request: M::Request) -> Result<M::Reply, SubmitError> {
        todo!("4A: propose the request, and wait for the reply of the machine")
    }

    /// All services to register under this server's name: the service's own, and Raft's.
    pub fn services(&self, own: Service) -> [Service; 2] {
        [own, self.shared.raft.service()]
    }

    /// This server's Raft.
    pub fn raft(&self) -> &Raft {
        &self.shared.raft
    }

    /// Calls `read` with this server's copy of the machine, which may lag behind other servers'.
    /// A restarted group applies nothing beyond its snapshots until somebody submits a request.
    pub fn with_machine<R>(&self, read: impl FnOnce(&M) -> R) -> R {
        read(&self.shared.machine.lock())
    }

    /// Stops this server: waiting and future requests fail with [`SubmitError::ShutDown`].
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
