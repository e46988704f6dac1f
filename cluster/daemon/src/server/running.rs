//! What the framework needs from a program once it has started.

use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::time::Duration;

use labrt::net::Listener;
use raft::Index;
use rsm::{Rsm, StateMachine};

#[cfg(doc)]
use crate::server::group::Group;

/// Receives the result of a readiness check, or the reason why the server is not ready. It is
/// called on any thread and must not block.
pub type Readiness = Box<dyn FnOnce(Result<(), &'static str>) + Send>;

/// A [`Program`](crate::host::Program) that has started.
pub trait Running: Send + Sync + 'static {
    /// The state that the servers replicate.
    type Machine: StateMachine;

    /// This server's replica, through which the framework also reaches Raft.
    fn rsm(&self) -> &Rsm<Self::Machine>;

    /// Does the program's own periodic work. Called every 100 ms.
    fn tick(&self) {}

    /// Called on the leader after each tick. If its disk is full, returns the servers that have
    /// enough space, by Raft's number, each with a rank; the highest one becomes the leader.
    fn successors(&self) -> BTreeMap<u32, u64>;

    /// Answers `/readyz`: asks how far the leader has got, and calls [`Group::await_ready`].
    fn check_ready(&self, then: Readiness);

    /// The page `/metrics`, which should begin with [`Group::metrics`].
    fn metrics(&self) -> String;

    /// Takes over the server's port, and the one in `--metrics`. With the default, `None`, the
    /// framework serves RPCs on the first port and monitoring on the second.
    ///
    /// # Errors
    /// If the system refuses a resource.
    fn front(&self, _port: &Listener, _metrics: Option<&Listener>) -> io::Result<Option<Front>> {
        Ok(None)
    }
}

/// The front end of a program with its own client protocols. It passes the connections of other
/// servers to [`wire::Endpoint::accept`].
pub struct Front {
    pub(crate) run: Box<dyn FnOnce() -> io::Result<()>>,
    pub(crate) stop: Box<dyn Fn() + Send + Sync>,
    pub(crate) add_port: Box<dyn Fn(TcpListener) + Send>,
}

impl Front {
    /// `run` serves clients until `stop` is called or Raft stops. `add_port` receives another
    /// listener when the server's address changes.
    pub fn new(
        run: impl FnOnce() -> io::Result<()> + 'static,
        stop: impl Fn() + Send + Sync + 'static,
        add_port: impl Fn(TcpListener) + Send + 'static,
    ) -> Front {
        Front { run: Box::new(run), stop: Box::new(stop), add_port: Box::new(add_port) }
    }
}

/// A [`Running`] without its type.
pub(super) trait Executing: Send + Sync {
    fn executed_index(&self) -> Index;
    fn longest_backlog(&self) -> Duration;
    fn machine_activity(&self) -> Option<(u64, &'static str)>;
    fn background_snapshot(&self) -> Option<Index>;
    fn is_stopped(&self) -> bool;
    fn has_withdrawn(&self) -> bool;
}

impl<R: Running> Executing for R {
    fn executed_index(&self) -> Index {
        self.rsm().executed_index()
    }

    fn longest_backlog(&self) -> Duration {
        self.rsm().longest_backlog()
    }

    fn machine_activity(&self) -> Option<(u64, &'static str)> {
        self.rsm().machine_activity()
    }

    fn background_snapshot(&self) -> Option<Index> {
        self.rsm().background_snapshot()
    }

    fn is_stopped(&self) -> bool {
        self.rsm().raft().state().is_stopped()
    }

    fn has_withdrawn(&self) -> bool {
        self.rsm().has_withdrawn()
    }
}
