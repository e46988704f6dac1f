//! Adds Raft groups that run another service to a [`Harness`], such as a controller beside the
//! groups that store shards.
//!
//! A `Harness<S>` knows only one type of server, so each method returns a second handle for the new
//! groups. Both handles share the cluster and the *nemesis*, the task that injects faults.

use std::fmt::Debug;
use std::sync::Arc;

use rsm::exactly_once::{self, Service};
use rsm::queries::Queries;
use rsm::timed::{self, Timed};

use super::Harness;
use crate::replicas::Replica;
use crate::servers::Servers;
use crate::setup::Setup;

/// Each of these methods adds [groups of another type](Harness#groups-of-several-types), which are
/// numbered after the existing ones. `setup` gives their number, their size and their
/// `max_raft_state`; the network, the disks and Raft's tuning are those of the cluster. The test
/// fails if a nemesis is running, because its faults would miss the new groups.
impl<S: Replica<Machine: PartialEq + Debug>> Harness<S> {
    /// Adds groups as [`plain`](Harness::plain) starts them.
    #[track_caller]
    pub fn add_plain<M: Service + PartialEq + Debug>(
        &self,
        setup: impl Into<Setup>,
        machine: impl Fn(u64) -> M + Send + Sync + 'static,
    ) -> Harness<exactly_once::Server<M>> {
        self.add_custom(setup, machine, exactly_once::Server::start, |server| {
            server.services().into()
        })
    }

    /// Adds groups as [`with_queries`](Harness::with_queries) starts them.
    #[track_caller]
    pub fn add_with_queries<M: Queries + PartialEq + Debug>(
        &self,
        setup: impl Into<Setup>,
        machine: impl Fn(u64) -> M + Send + Sync + 'static,
    ) -> Harness<exactly_once::Server<M>> {
        let start = exactly_once::Server::start;
        self.add_custom(setup, machine, start, |server| server.services_with_queries().into())
    }

    /// Adds groups as [`timed`](Harness::timed) starts them.
    #[track_caller]
    pub fn add_timed<M: Timed + PartialEq + Debug>(
        &self,
        setup: impl Into<Setup>,
        machine: impl Fn(u64) -> M + Send + Sync + 'static,
    ) -> Harness<timed::Server<M>> {
        self.add_custom(setup, machine, timed::Server::start, |server| server.services().into())
    }

    /// Adds groups as [`custom`](Harness::custom) starts them.
    #[track_caller]
    pub fn add_custom<T: Replica<Machine: PartialEq + Debug>>(
        &self,
        setup: impl Into<Setup>,
        machine: impl Fn(u64) -> T::Machine + Send + Sync + 'static,
        start: impl Fn(rsm::Options, T::Machine) -> Result<T, rsm::Error> + Send + Sync + 'static,
        services: impl Fn(&T) -> Vec<labrpc::Service> + Send + Sync + 'static,
    ) -> Harness<T> {
        let setup = setup.into().checked();
        let servers = Servers::new(machine);
        let starter = Arc::clone(&servers).starter(setup.max_raft_state, start, services);

        let first_gid = self.shared.next_gid();
        let gids = first_gid..first_gid.saturating_add(setup.groups);
        let added = Harness { shared: Arc::clone(&self.shared), gids, servers };
        added.start_groups(&setup, &starter);

        // `end` may be called on either handle, and only here are both types known.
        self.make_comparable();
        added.make_comparable();
        added
    }
}
