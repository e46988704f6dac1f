//! The server of a service: an [`Rsm`] whose machine is wrapped in sessions, and possibly in a
//! clock, together with the RPC methods that clerks call.

use std::fmt;

use raft::membership::Directory;

use super::handlers;
use super::{ExactlyOnce, Service};
use crate::extensions::agreement::Checks;
use crate::extensions::upgrade::Order;
use crate::sessions::SESSION_WINDOW;
use crate::{Error, Options, Rsm, StateMachine};

/// One server of a service without time. Clones are handles to the same one.
pub type Server<M> = ServerOf<ExactlyOnce<M>>;

/// One server whose replicated state is `H`. Use it by the name [`Server`], or by the name
/// [`timed::Server`](crate::timed::Server).
pub struct ServerOf<H: Hosts> {
    pub(crate) rsm: Rsm<H>,
    pub(crate) local: H::Local,
}

/// A replicated state that contains a service and its sessions.
pub trait Hosts: StateMachine + Sized {
    /// The user's machine.
    type Service: Service;
    /// What a server keeps beside the replicated state.
    type Local: Clone + Default + Send + Sync + 'static;
    /// Whether the state also has a [clock](crate::timed).
    const KEEPS_TIME: bool = false;

    /// The state of a new group whose service begins as `machine`.
    fn wrap(machine: Self::Service) -> Self;

    /// The user's machine, without what [`wrap`](Hosts::wrap) has added.
    fn into_machine(self) -> Self::Service;

    /// The service and its sessions.
    fn hosted(&self) -> &ExactlyOnce<Self::Service>;

    /// Like [`hosted`](Hosts::hosted), for a change outside the log.
    fn hosted_mut(&mut self) -> &mut ExactlyOnce<Self::Service>;

    /// The user's machine, for a change outside the log.
    fn machine_mut(&mut self) -> &mut Self::Service {
        &mut self.hosted_mut().machine
    }

    /// Spawns the tasks of a server that has just started.
    fn spawn_tasks(_server: &ServerOf<Self>) {}
}

impl<M: Service> Hosts for ExactlyOnce<M> {
    type Service = M;
    type Local = ();

    fn wrap(machine: M) -> ExactlyOnce<M> {
        ExactlyOnce::new(machine, SESSION_WINDOW)
    }

    fn into_machine(self) -> M {
        self.machine
    }

    fn hosted_mut(&mut self) -> &mut ExactlyOnce<M> {
        self
    }

    fn hosted(&self) -> &ExactlyOnce<M> {
        self
    }
}

impl<H: Hosts> ServerOf<H> {
    /// Starts the server from its disk. If the disk is empty, the server starts with `machine`.
    /// It does not wait for other servers.
    ///
    /// # Errors
    /// [`Error`] if the saved state cannot be read.
    pub fn start(options: Options, machine: H::Service) -> Result<Self, Error> {
        Rsm::start(options, H::wrap(machine)).map(Self::from_rsm)
    }

    /// Like [`start`](Self::start), for a group whose members can change: see
    /// [`Rsm::start_changing`].
    ///
    /// # Errors
    /// The same as for [`start`](Self::start).
    pub fn start_changing(
        options: Options,
        directory: Directory,
        machine: H::Service,
    ) -> Result<Self, Error> {
        Rsm::start_changing(options, directory, H::wrap(machine)).map(Self::from_rsm)
    }

    /// Starts a server that keeps serving if its [results differ](super#servers-that-differ), and
    /// only logs that. Its state may contradict what clients were told, so use it only for the
    /// repairs in docs/services/differences.md. Pass a `directory` if you normally call
    /// [`start_changing`](Self::start_changing).
    ///
    /// # Errors
    /// The same as for [`start`](Self::start).
    pub fn start_despite_differences(
        options: Options,
        directory: Option<Directory>,
        machine: H::Service,
    ) -> Result<Self, Error> {
        Self::launch(
            options,
            directory,
            machine,
            Checks { keeps_serving: true, ..Checks::default() },
        )
    }

    /// Wraps an `rsm` that has just started.
    pub(crate) fn from_rsm(rsm: Rsm<H>) -> Self {
        let server = ServerOf { rsm, local: H::Local::default() };
        H::spawn_tasks(&server);
        server
    }

    /// Checks that a server could start from the disk of a stopped server
    /// ([`check`](crate::check)). Returns the machine, with the state of the disk's snapshot.
    ///
    /// Pass a fresh machine to [`start`](Self::start). The returned one gives the same stored
    /// state, but [`upgraded`](crate::StateMachine::upgraded) may be called on it a second time.
    ///
    /// # Errors
    /// The same as for [`start`](Self::start).
    pub fn check(persister: &labrt::Persister, machine: H::Service) -> Result<H::Service, Error> {
        let mut state = H::wrap(machine);
        crate::check(persister, &mut state)?;
        Ok(state.into_machine())
    }

    /// The underlying replicated state machine.
    pub fn rsm(&self) -> &Rsm<H> {
        &self.rsm
    }

    /// Stops this server immediately.
    pub fn kill(&self) {
        self.rsm.kill();
    }
}

impl<M: Service> Server<M> {
    /// The services to register under the server's name.
    pub fn services(&self) -> [labrpc::Service; 2] {
        self.rsm.services(self.calls())
    }

    /// The service with the methods `Open` and `Call`.
    pub(crate) fn calls(&self) -> labrpc::Service {
        handlers::service(&self.rsm, |rsm, request, then| rsm.propose(Order::Any, request, then))
    }
}

impl<H: Hosts> Clone for ServerOf<H> {
    fn clone(&self) -> Self {
        ServerOf { rsm: self.rsm.clone(), local: self.local.clone() }
    }
}

impl<H: Hosts> fmt::Debug for ServerOf<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("rsm", &self.rsm).finish_non_exhaustive()
    }
}
