//! Runs the server of an [`App`], by implementing the two traits that [`host`](crate::host) needs:
//! [`Program`] before the start, and [`Running`] afterwards.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use labrt::Persister;
use raft::Directory;
use rsm::exactly_once::{self, Service};
use rsm::{Rsm, StateMachine};

use super::initial_state::InitialState;
use super::{App, Kind};
use crate::config::{Config, Founding};
use crate::host::{Program, Running};
use crate::identity;
use crate::membership::group::Group;
use crate::membership::report;
use crate::monitoring::health::Readiness;

/// Keeps the implementation of [`Program`] out of the public interface of [`App`].
pub(super) struct Hosted<'a, S: Kind> {
    pub(super) app: App<'a, S>,
}

impl<S: Kind> Program for Hosted<'_, S> {
    type Running = Server<S::Machine>;

    const NAME: &'static str = S::Service::NAME;
    const FORWARDED: &'static [&'static str] = &[S::Service::NAME];

    fn version(&self) -> &'static str {
        self.app.version
    }

    /// Refuses to bootstrap a cluster with a machine that cannot work. A cluster that already
    /// exists must keep running, and must be able to replace its disks.
    fn configure(&mut self, config: &Config, founding: Founding) -> anyhow::Result<()> {
        let bootstraps =
            founding != Founding::Never && config.data.as_deref().is_none_or(identity::is_empty);
        let refuses = bootstraps && self.app.refuses_flaws;

        // If the server does not refuse, rsm logs any flawed type when it starts.
        if refuses {
            exactly_once::check_types(&self.app.machine).map_err(identity::cannot_start)?;
        }

        if S::ignores_time() {
            let problem = format!(
                "{} implements Timed, but is started as a service without time, so its deadlines \
                 never expire",
                Self::NAME
            );
            ensure!(
                !refuses,
                "{problem}. Start it with daemon::App::timed. To add this server to a cluster that \
                 already runs without time, use --join"
            );
            log::warn!(
                target: "server",
                "{problem}. Only a new cluster that starts with daemon::App::timed can change that"
            );
        }
        Ok(())
    }

    fn check(self, disk: &Persister) -> Result<Self, rsm::Error> {
        let machine = S::check(disk, self.app.machine)?;
        Ok(Hosted { app: App { machine, ..self.app } })
    }

    fn start(
        self,
        _: &Config,
        group: &Arc<Group>,
        options: rsm::Options,
        directory: Directory,
    ) -> Result<(Self::Running, Vec<labrpc::Service>), rsm::Error> {
        let App { machine, services, extend, version, .. } = self.app;
        let unsaved = InitialState::unsaved(&machine, &options.persister);
        let server = S::start(options, directory, machine)?;
        let initial_state_rpc = unsaved.map(|state| state.save_if_agreed(server.rsm(), group));

        let services =
            services(&server).into_iter().chain(initial_state_rpc).chain(extend(&server)).collect();
        let running = Server {
            rsm: server.rsm().clone(),
            group: Arc::clone(group),
            name: Self::NAME,
            version,
        };
        Ok((running, services))
    }
}

/// A running server of a service.
pub(crate) struct Server<M: StateMachine> {
    rsm: Rsm<M>,
    group: Arc<Group>,
    name: &'static str,
    version: &'static str,
}

impl<M: StateMachine> Server<M> {
    /// Asks the leader for its commit index. `None` if there is no leader, or it does not answer.
    fn leader_commit(&self) -> Option<u64> {
        let raft = self.rsm.raft();
        let (leader, own_commit) = raft.inspect(|node| (node.leader(), node.commit().get()));
        let other_leader = raft.other_members().into_iter().find(|(id, _)| Some(*id) == leader);
        let Some((_, end)) = other_leader else {
            return raft.state().is_leader().then_some(own_commit);
        };

        match report::ask(&end) {
            Some(report) => Some(report.commit),
            None if report::is_silent(&end) => None,
            // An earlier release sends no report, but its heartbeats show that it is the leader.
            None => Some(own_commit),
        }
    }
}

impl<M: StateMachine> Running for Server<M> {
    type Machine = M;

    const LATE_STARTS: Duration = Duration::from_secs(10);

    fn rsm(&self) -> &Rsm<M> {
        &self.rsm
    }

    fn write_empty_entry(&self) {
        self.rsm.write_empty_entry();
    }

    fn successors(&self) -> BTreeMap<u32, u64> {
        let raft = self.rsm.raft();
        if !self.group.is_full(raft) {
            return BTreeMap::new();
        }

        // A report does not say how much space is free, so all servers get the same rank.
        const EQUAL_RANK: u64 = 1;
        let mut ranks = BTreeMap::new();
        for (number, end) in raft.other_members() {
            if report::ask(&end).is_some_and(|report| report.has_room) {
                ranks.insert(number.get() as u32, EQUAL_RANK);
            }
        }
        ranks
    }

    fn check_ready(&self, on_result: Readiness) {
        let raft = self.rsm.raft().clone();
        let Some(commit) = self.leader_commit() else { return on_result(Err("no leader answers")) };
        let has_caught_up =
            move || raft.inspect(|node| node.leader().is_some() && node.applied().get() >= commit);
        self.group.await_ready(self.rsm.raft(), has_caught_up, on_result);
    }

    fn metrics(&self) -> String {
        let group = &self.group;
        let raft = self.rsm.raft();
        let mut page = group.metrics(raft, self.name, self.version, group.is_full(raft));
        let prefix = crate::monitoring::health::prefix(self.name);

        let name = format!("{prefix}_connections");
        let help = "Open connections from clients and other servers.";
        page.number(&name, "gauge", help, group.endpoint.incoming_connections() as f64);

        let name = format!("{prefix}_snapshots_skipped_total");
        let help = "Snapshots that were skipped because they could not be read back.";
        page.number(&name, "counter", help, self.rsm.skipped_snapshots() as f64);
        page.0
    }
}
