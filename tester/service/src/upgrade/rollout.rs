//! A cluster whose servers choose their build each time they start.

use std::sync::Arc;
use std::time::Duration;

use labrt::{Instant, Mutex, random_range};
use raft::Raft;
use rsm::exactly_once::{self, Service};
use rsm::timed::{self, Timed};
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, ServerSetup, fatal, hosted};

use crate::setup::DEFAULT_MAX_RAFT_STATE;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Build {
    Old,
    New,
}

/// A server that has just started, whichever build it runs.
pub(super) struct Started {
    raft: Raft,
    hosted: Box<dyn Hosted>,
}

pub(super) type StartServer =
    Box<dyn Fn(Build, rsm::Options) -> Result<Started, rsm::Error> + Send + Sync>;

pub(super) fn start_plain<M: Service>(
    options: rsm::Options,
    machine: M,
) -> Result<Started, rsm::Error> {
    let server = exactly_once::Server::start(options, machine)?;
    let raft = server.rsm().raft().clone();
    Ok(Started { raft, hosted: hosted(server.services(), move || server.kill()) })
}

pub(super) fn start_timed<M: Timed>(
    options: rsm::Options,
    machine: M,
) -> Result<Started, rsm::Error> {
    let server = timed::Server::start(options, machine)?;
    let raft = server.rsm().raft().clone();
    Ok(Started { raft, hosted: hosted(server.services(), move || server.kill()) })
}

/// The build that each server gets when it starts. A clone shares its state.
#[derive(Clone)]
pub(super) struct Rollout {
    /// For each server, the time on the test's clock from which a restart gives it the new build.
    upgrade_times: Arc<Mutex<Vec<Instant>>>,
    /// The Raft of each server's latest start, with which the nemesis aims at the leader.
    rafts: Arc<Mutex<Vec<Option<Raft>>>>,
}

/// The upgrade times of a server that gets the new build, or the old one, whenever it starts.
const ALREADY: Instant = Instant::from_nanos(0);
const NEVER: Instant = Instant::from_nanos(u64::MAX);

impl Rollout {
    /// At first, all servers get the old build.
    pub(super) fn new(servers: usize) -> Rollout {
        Rollout {
            upgrade_times: Arc::new(Mutex::new(vec![NEVER; servers])),
            rafts: Arc::new(Mutex::new(vec![None; servers])),
        }
    }

    /// Starts a cluster whose servers follow this rollout.
    pub(super) fn start_cluster(&self, start: StartServer) -> Cluster {
        let options = ClusterOptions::new(self.upgrade_times.lock().len());
        let rollout = self.clone();
        let test_node = labrt::Node::current();

        Cluster::new(options, move |setup| {
            labrt::Node::current().restart_clock(); // as in a new process
            let ServerSetup { peers, me, persister, tuning, .. } = setup;

            // Each server has a clock of its own, so read that of the test.
            let build = rollout.choose_build(me, test_node.enter(labrt::now));
            let max_raft_state = Some(DEFAULT_MAX_RAFT_STATE);
            let options = rsm::Options { peers, me, persister, max_raft_state, tuning };
            let Started { raft, hosted } =
                start(build, options).unwrap_or_else(|error| fatal!("S{me} cannot start: {error}"));

            rollout.rafts.lock()[me] = Some(raft);
            vec![hosted]
        })
    }

    /// The build of a server that starts at the time `now`. It keeps the new one once it has it,
    /// even if the clock jumps back.
    fn choose_build(&self, server: usize, now: Instant) -> Build {
        let mut upgrade_times = self.upgrade_times.lock();
        if now < upgrade_times[server] {
            return Build::Old;
        }
        upgrade_times[server] = ALREADY;
        Build::New
    }

    /// Makes the new build available to each server at a random time within this duration.
    pub(super) fn spread_over(&self, duration_ms: u64) {
        for time in self.upgrade_times.lock().iter_mut() {
            *time = labrt::now() + Duration::from_millis(random_range(0..duration_ms));
        }
    }

    /// Gives `server` this build from its next start on.
    pub(super) fn install(&self, server: usize, build: Build) {
        self.upgrade_times.lock()[server] = match build {
            Build::Old => NEVER,
            Build::New => ALREADY,
        };
    }

    /// A server that considers itself the leader.
    pub(super) fn leader(&self) -> Option<usize> {
        let leads =
            |raft: &Option<Raft>| raft.as_ref().is_some_and(|raft| raft.state().is_leader());
        self.rafts.lock().iter().position(leads)
    }
}
