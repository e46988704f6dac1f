//! Servers get a new build one after the other, under faults, while clients continue.
//!
//! The modules `before` and `after` stand for two builds of one program, so their types have the
//! same names. Each wraps the service's own machine, and `after` adds one request and two fields.
//!
//! A server can change its build only when it restarts. While the *nemesis* injects crashes and
//! other faults, the group therefore runs a changing mix of both. A client of either build must get
//! correct replies throughout, and once all servers are upgraded, their states must be equal.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use labrt::{Instant, Mutex, random_range};
use rsm::Snapshot as _;
use rsm::StateMachine;
use rsm::exactly_once::{Server, Service};
use serde::{Deserialize, Serialize};
use service_tester::TestClerk;
use tally::machine::{Reply, Request};
use tester::nemesis::{self, LIVENESS, Limits, Nemesis};
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, History, ServerSetup, hosted, lab_test};

use crate::model::TallyModel;
use crate::random_request;

/// The group begins with the service's own version, whose behaviour the model describes.
const OLD_VERSION: u32 = tally::machine::Tally::VERSION;
const NEW_VERSION: u32 = OLD_VERSION + 1;

/// The old build.
mod before {
    use super::*;

    #[derive(Clone, Serialize, Deserialize)]
    pub enum Input {
        /// A request of the service's own machine.
        Own(Request),
    }

    #[derive(Default, Serialize, Deserialize)]
    pub struct Machine {
        own: tally::machine::Tally,
    }

    impl StateMachine for Machine {
        type Request = Input;
        type Reply = Option<Reply>;

        const VERSION: u32 = OLD_VERSION;

        fn upgraded(&mut self, version: u32) {
            self.own.upgraded(version);
        }

        fn do_op(&mut self, Input::Own(request): Input) -> Option<Reply> {
            Some(self.own.do_op(request))
        }
    }

    impl Service for Machine {
        const NAME: &'static str = "Upgraded";
    }
}

/// The new build.
mod after {
    use super::*;

    #[derive(Clone, Serialize, Deserialize)]
    pub enum Input {
        /// A request of the service's own machine.
        Own(Request),
        /// A request that the old build does not know, and that has no effect.
        New,
    }

    #[derive(Default, PartialEq, Serialize, Deserialize)]
    pub struct Machine {
        own: tally::machine::Tally,
        /// The number of `Own` requests that this build has counted.
        #[serde(default)]
        requests: u64,
        /// This becomes true once all servers have this build.
        #[serde(default)]
        is_upgraded: bool,
    }

    impl StateMachine for Machine {
        type Request = Input;
        type Reply = Option<Reply>;

        const VERSION: u32 = NEW_VERSION;

        /// A restart replays the log, so this build also executes the old version's activation.
        fn upgraded(&mut self, version: u32) {
            if version == OLD_VERSION {
                self.own.upgraded(version);
            }
            self.is_upgraded = version >= NEW_VERSION;
        }

        fn do_op(&mut self, input: Input) -> Option<Reply> {
            let Input::Own(request) = input else { return None };
            let reply = self.own.do_op(request);
            self.requests += 1;
            if self.is_upgraded {
                check_state(self.requests, self.snapshot());
            }
            Some(reply)
        }
    }

    impl Service for Machine {
        const NAME: &'static str = "Upgraded";
    }
}

/// The state after each request since the upgrade, on the first server that has executed it.
#[derive(Default)]
struct States {
    by_request_count: Mutex<BTreeMap<u64, Vec<u8>>>,
}

/// Checks that all servers have the same state after the same number of requests.
fn check_state(requests: u64, state: Vec<u8>) {
    let Some(states) = labrt::sim::local::<States>() else { return }; // on threads
    let mut states = states.by_request_count.lock();
    let first = states.entry(requests).or_insert_with(|| state.clone());

    // Equal states can have different snapshots, because a `HashMap` has no fixed order.
    let is_equal = *first == state || restored(first) == restored(&state);
    assert!(is_equal, "the states of two servers differ after {requests} requests");
}

fn restored(snapshot: &[u8]) -> after::Machine {
    let mut machine = after::Machine::default();
    machine.restore(snapshot).expect("the state can be read back");
    machine
}

#[test]
fn servers_are_upgraded_under_faults() {
    lab_test!(|| change_builds(FinalBuild::Upgraded));
}

/// The new build runs on some servers, and then the old one again, which must work as long as one
/// server has never had the new build.
#[test]
fn an_upgrade_is_undone_under_faults() {
    lab_test!(|| change_builds(FinalBuild::RolledBack));
}

/// The build that all servers get after the faults.
#[derive(PartialEq)]
enum FinalBuild {
    Upgraded,
    RolledBack,
}

/// The build that each server gets when it starts. A clone shares its state.
#[derive(Clone)]
struct Rollout {
    /// For each server, the time on the test's clock from which a restart gives it the new build.
    upgrade_times: Arc<Mutex<Vec<Instant>>>,
}

/// The upgrade times of a server that gets the new build, or the old one, whenever it starts.
const ALREADY: Instant = Instant::from_nanos(0);
const NEVER: Instant = Instant::from_nanos(u64::MAX);

impl Rollout {
    /// At first, all servers get the old build.
    fn new(servers: usize) -> Rollout {
        Rollout { upgrade_times: Arc::new(Mutex::new(vec![NEVER; servers])) }
    }

    /// Makes the new build available to each server at a random time within this duration.
    fn spread_over(&self, duration_ms: u64) {
        for time in self.upgrade_times.lock().iter_mut() {
            *time = labrt::now() + Duration::from_millis(random_range(0..duration_ms));
        }
    }

    /// Gives `server` this build from its next start on.
    fn install(&self, server: usize, build: &FinalBuild) {
        self.upgrade_times.lock()[server] = match build {
            FinalBuild::Upgraded => ALREADY,
            FinalBuild::RolledBack => NEVER,
        };
    }
}

/// A function that says whether one server leads, whichever build it runs.
type LeaderProbe = Box<dyn Fn() -> bool + Send>;

/// A probe for each server, with which the nemesis aims its faults at the leader.
type LeaderProbes = Arc<Mutex<Vec<LeaderProbe>>>;

/// The result of a recorded call.
type CallResult = Result<Reply, rsm::exactly_once::CallError>;

/// A size in bytes that is small enough for the two builds to exchange snapshots.
const MAX_RAFT_STATE: usize = 2000;

/// Checks that clients of both builds get correct replies while the servers change their builds.
fn change_builds(final_build: FinalBuild) {
    let schedule = nemesis::schedule(&Limits::default().client_duplicates(true));
    let rollout = Rollout::new(schedule.servers);
    let probes = LeaderProbes::default();
    let cluster = start_cluster(schedule.servers, rollout.clone(), Arc::clone(&probes));
    cluster.begin("Test: upgrade under faults");
    let history = History::new(&cluster, TallyModel);

    // The group has data before the upgrade begins.
    old_build_client(&cluster, &history)().expect("there are no faults yet");

    // During the faults, each server gets the new build when it restarts after a random time.
    rollout.spread_over(schedule.duration_ms);
    if final_build == FinalBuild::RolledBack {
        rollout.install(0, &final_build); // a complete rollout cannot be undone
    }
    let find_leader = move || probes.lock().iter().position(|is_leader| is_leader());
    let nemesis = Nemesis::start(&cluster, &schedule, find_leader);
    let clients: Vec<_> = (0..schedule.clients)
        .map(|number| spawn_client(&cluster, &history, schedule.clone(), number, &final_build))
        .collect();
    nemesis.finish();
    nemesis::within(LIVENESS, "a client is still waiting for a reply", || {
        clients.iter().all(|client| client.is_finished())
    });

    // A rolling restart gives all servers the final build, without an outage.
    let call_old = old_build_client(&cluster, &history);
    let call_new = new_build_client(&cluster, &history);
    let group = cluster.group(0);
    for server in 0..schedule.servers {
        rollout.install(server, &final_build);
        group.shutdown_server(server);
        group.start_server(server);
        group.connect_one(server);
        call_old().expect("the other servers serve");
        call_new().expect("the other servers serve");
    }

    // The final build serves every request that it knows, for clients of both builds.
    if final_build == FinalBuild::Upgraded {
        let clerk = TestClerk::<after::Machine>::new(&cluster, 0);
        assert_eq!(clerk.call(after::Input::New), Ok(None), "all servers know the request");
    }
    for _ in 0..10 {
        call_old().expect("all faults are over");
        call_new().expect("all faults are over");
    }
    history.check();
    cluster.end();
}

/// A client of the old build. Each call of the function sends and records a random request.
fn old_build_client(
    cluster: &Cluster,
    history: &History<TallyModel>,
) -> impl Fn() -> CallResult + use<> {
    let client_id = history.new_client();
    let clerk = TestClerk::<before::Machine>::new(cluster, 0);
    let history = history.clone();
    move || {
        let call = |request| clerk.call(before::Input::Own(request)).map(Option::unwrap);
        history.record(client_id, random_request(), call)
    }
}

/// A client of the new build, which sends only requests that the old one knows too.
fn new_build_client(
    cluster: &Cluster,
    history: &History<TallyModel>,
) -> impl Fn() -> CallResult + use<> {
    let client_id = history.new_client();
    let clerk = TestClerk::<after::Machine>::new(cluster, 0);
    let history = history.clone();
    move || {
        let call = |request| clerk.call(after::Input::Own(request)).map(Option::unwrap);
        history.record(client_id, random_request(), call)
    }
}

/// A task that sends requests during the faults, with the old build if its `number` is even. If the
/// upgrade is to stay, it also tries the new request after one call in ten.
fn spawn_client(
    cluster: &Cluster,
    history: &History<TallyModel>,
    schedule: nemesis::Schedule,
    number: usize,
    final_build: &FinalBuild,
) -> labrt::JoinHandle<()> {
    let call_old = old_build_client(cluster, history);
    let call_new = new_build_client(cluster, history);
    let early_adopter = TestClerk::<after::Machine>::new(cluster, 0);
    let tries_new_request = *final_build == FinalBuild::Upgraded;

    tester::spawn(move || {
        for _ in 0..schedule.operations {
            labrt::sleep(schedule.pause());
            let _ = if number.is_multiple_of(2) { call_old() } else { call_new() };
            if tries_new_request && random_range(0..10) == 0 {
                let _ = early_adopter.call(after::Input::New); // rejected until the upgrade
            }
        }
    })
}

/// A cluster whose servers choose their build each time they start.
fn start_cluster(servers: usize, rollout: Rollout, probes: LeaderProbes) -> Cluster {
    probes.lock().resize_with(servers, || Box::new(|| false));
    let test_node = labrt::Node::current();

    Cluster::new(ClusterOptions::new(servers), move |setup| {
        labrt::Node::current().restart_clock(); // as in a new process

        // Each server has a clock of its own, so read that of the test.
        let now = test_node.enter(labrt::now);
        let mut upgrade_times = rollout.upgrade_times.lock();
        if now < upgrade_times[setup.me] {
            return start(setup, before::Machine::default(), &probes);
        }
        upgrade_times[setup.me] = ALREADY;
        start(setup, after::Machine::default(), &probes)
    })
}

/// One server with the build to which `machine` belongs.
fn start<M: Service>(
    setup: ServerSetup,
    machine: M,
    probes: &LeaderProbes,
) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister, tuning, .. } = setup;
    let options =
        rsm::Options { peers, me, persister, max_raft_state: Some(MAX_RAFT_STATE), tuning };
    let server =
        Server::start(options, machine).unwrap_or_else(|error| panic!("server {me}: {error}"));

    let raft = server.rsm().raft().clone();
    probes.lock()[me] = Box::new(move || raft.state().is_leader());
    vec![hosted(server.services(), move || server.kill())]
}
