//! What only this project's own crates need: the server framework `daemon`, the test harnesses and
//! `kvraft`. **None of it is part of the API**, so any release may change it.

pub mod witness;

use std::any::Any;
use std::num::NonZeroUsize;
use std::time::Duration;

use labrpc::{ClientEnd, NoServers};
use labrt::Persister;
use raft::Index;
use raft::membership::Directory;

use crate::exactly_once::clerk::WatchGuard;
pub use crate::exactly_once::handlers::{Answer, Backlog, Call, Open};
use crate::exactly_once::pool::Pool;
pub use crate::exactly_once::server::Hosts;
pub use crate::exactly_once::turns::{Turn, Turns};
use crate::exactly_once::{CallError, Clerk, ExactlyOnce, Server, ServerOf, Service};
pub use crate::extensions::agreement::{Checkpoint, Checks, StateHasher, allow_withdrawals};
use crate::extensions::monitoring;
pub use crate::extensions::replay::Replay;
pub use crate::extensions::stored::{allow_skipped_snapshots, check_types};
pub use crate::service::panics::harmless_panic_origin;
use crate::{Error, Options, Rsm, StateMachine};

/// For a server's health checks and metrics.
#[doc(hidden)]
impl<M: StateMachine> Rsm<M> {
    /// What the machine is busy with, if anything, and a number that is different for every use of
    /// the machine. Does not wait.
    pub fn machine_activity(&self) -> Option<(u64, &'static str)> {
        if self.shared.machine.try_lock().is_some() {
            return None;
        }
        Some(self.shared.last_holder.activity())
    }

    /// The entry that the calling thread is executing, for a panic hook that exits before the
    /// reader can log it. Meaningless in a simulation, whose tasks share a thread.
    pub fn entry_in_progress() -> Option<Index> {
        monitoring::entry_in_progress()
    }

    /// The index up to which the machine has executed the log. It includes committed changes of the
    /// members that follow, because the machine never sees those.
    ///
    /// Raft cannot know that. It counts an entry as applied once it is in the reader's channel,
    /// which holds the whole log after a restart.
    pub fn executed_index(&self) -> Index {
        let mut executed = self.shared.pending.lock().applied;
        self.raft().inspect(|node| {
            while executed < node.commit() && node.is_change(executed.next()) {
                executed = executed.next();
            }
        });
        executed
    }

    /// Like [`read_machine`](Rsm::read_machine), but also returns `None` if the machine is in use.
    pub fn try_with_machine<R>(&self, look: impl FnOnce(&M) -> R) -> Option<R> {
        let machine = self.shared.machine.try_lock()?;
        if self.shared.may_read_machine() { Some(look(&machine)) } else { None }
    }

    /// How long a machine that keeps up usually needs for the entries that are committed now.
    /// Admission control aims at less than one timeout of work, plus one request, which may take
    /// another. But it judges requests by earlier ones, so a burst of costly ones can leave every
    /// server with a longer backlog.
    pub fn longest_backlog(&self) -> Duration {
        2 * self.shared.timeout()
    }

    /// The index of the snapshot that is being encoded from a copy of the machine, if any. No other
    /// snapshot can begin until that ends. Does not wait.
    pub fn background_snapshot(&self) -> Option<Index> {
        self.shared.snapshots.encoded_index()
    }

    /// The number of snapshots that this server has skipped since it started, because they could
    /// not have been restored.
    pub fn skipped_snapshots(&self) -> u64 {
        self.shared.read_back.skipped_snapshots()
    }

    /// Whether this server has found a difference since it started, even if it keeps serving.
    pub fn has_differed(&self) -> bool {
        self.shared.agreement.has_differed()
    }
}

/// For a server's commands.
#[doc(hidden)]
impl<M: StateMachine> Rsm<M> {
    /// Like [`write_first_entry_of_term`](Rsm::write_first_entry_of_term), even if the term already
    /// has entries.
    pub fn write_no_op(&self) {
        self.shared.write_no_op();
    }

    /// What a server that has [shut down](Rsm::shutdown) leaves for the next build, or `None` if
    /// the previous checkpoint should stay.
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        self.shared.checkpoint()
    }

    /// [Runs](Replay::run) the log on `disk` without a checkpoint, and returns the
    /// [snapshot](Replay::into_snapshot) after `change`, or the errors of these two steps.
    pub fn replay(
        disk: Persister,
        machine: M,
        change: impl FnOnce(&mut M),
    ) -> Result<Vec<u8>, Error> {
        Replay::run(disk, machine, Checks::default())?.into_snapshot(change)
    }
}

#[doc(hidden)]
impl<H: Hosts> ServerOf<H> {
    /// Starts a server that looks for differences as `checks` says.
    pub fn launch(
        options: Options,
        directory: Option<Directory>,
        machine: H::Service,
        checks: Checks,
    ) -> Result<Self, Error> {
        Rsm::launch(options, directory, H::wrap(machine), checks).map(Self::from_rsm)
    }

    /// The snapshot with which a new cluster of `machine` begins.
    ///
    /// # Errors
    /// If it could not be read back.
    pub fn initial_snapshot(machine: H::Service) -> Result<Vec<u8>, Error> {
        // Its sessions have the time 1, which tells it from those of release 0.2.0. Servers of
        // every release then reset the fields that are not stored.
        let advance_time = |state: &mut H| state.hosted_mut().sessions.advance();
        Rsm::replay(Persister::new(), H::wrap(machine), advance_time)
    }
}

#[doc(hidden)]
impl<M: Service> Server<M> {
    /// Like [`start`](Self::start), with another session window, which all servers must share.
    pub fn start_with_window(options: Options, machine: M, window: u64) -> Result<Self, Error> {
        Rsm::start(options, ExactlyOnce::new(machine, window)).map(Self::from_rsm)
    }
}

#[doc(hidden)]
impl<M: Service> Clerk<M> {
    /// Like [`new`](Clerk::new), for a clerk that has up to `sessions` calls in progress at a time.
    pub fn with_sessions(
        servers: Vec<ClientEnd>,
        sessions: NonZeroUsize,
    ) -> Result<Clerk<M>, NoServers> {
        let mut clerk = Clerk::new(servers)?;
        clerk.sessions = Pool::new(sessions);
        Ok(clerk)
    }

    /// Calls `watcher` when a call or a query begins, in any of its forms, with the `M::Request` of
    /// a call. If it fails, so does the call, and nothing is sent. Otherwise its result is dropped
    /// when the call ends or is cancelled. Waits are left out, since they may take any time.
    #[must_use]
    pub fn with_watcher(
        mut self,
        watcher: impl Fn(Option<&dyn Any>) -> Result<WatchGuard, CallError> + Send + Sync + 'static,
    ) -> Clerk<M> {
        self.watcher = Some(Box::new(watcher));
        self
    }

    /// Lets a [witness] see the calls of this clerk, as calls to group `gid`.
    #[must_use]
    pub fn of_group(mut self, gid: u64) -> Clerk<M> {
        self.gid = Some(gid);
        self
    }
}
