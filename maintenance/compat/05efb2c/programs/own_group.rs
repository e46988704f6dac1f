//! Tests that start a controller beside the groups of a harness, and manage its servers themselves.
//! The harness must leave those servers alone.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use rsm::exactly_once::{Server, Service};
use service_tester::{Harness, Setup, TestClerk};
use tester::nemesis::{self, Limits, Nemesis, Schedule};
use tester::{Group, hosted, lab_test};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default, PartialEq, Debug, serde::Serialize, serde::Deserialize)]
struct Counter(u64);

impl rsm::StateMachine for Counter {
    type Request = u64;
    type Reply = u64;
    fn do_op(&mut self, more: u64) -> u64 {
        self.0 += more;
        self.0
    }
}

impl Service for Counter {
    const NAME: &'static str = "Counter";
}

fn schedule() -> Schedule {
    let mut limits = Limits::default();
    (limits.servers, limits.crowds) = (vec![3], false);
    nemesis::schedule(&limits)
}

fn start(setup: impl Into<Setup>) -> Harness<Server<Counter>> {
    Harness::plain(setup, |_| Counter::default())
}

type Servers = Arc<Mutex<std::collections::BTreeMap<usize, Server<Counter>>>>;

/// Starts the controller, as group 9.
fn add_group(harness: &Harness<Server<Counter>>) -> (Group, Servers) {
    let servers = Servers::default();
    let started = Arc::clone(&servers);
    let group = harness.cluster().make_group_start(9, 3, move |setup| {
        labrt::Node::current().restart_clock();
        let (peers, me, persister) = (setup.peers, setup.me, setup.persister);
        let (max_raft_state, tuning) = (Some(2000), setup.tuning);
        let options = rsm::Options { peers, me, persister, max_raft_state, tuning };
        let server = Server::start(options, Counter::default()).unwrap();
        let previous = started.lock().unwrap().insert(me, server.clone());
        drop(previous);
        vec![hosted(server.services(), move || server.kill())]
    });
    (group, servers)
}

fn leader(servers: &Servers) -> Option<usize> {
    let servers = servers.lock().unwrap().clone();
    servers.iter().find(|(_, it)| it.rsm().raft().state().is_leader()).map(|(i, _)| *i)
}

fn run_clients(harness: &Harness<Server<Counter>>, schedule: &Schedule) {
    harness.run(schedule, || {
        let clerks = [TestClerk::<Counter>::new(harness.cluster(), 9), harness.clerk()];
        move || clerks.iter().for_each(|it| _ = it.call(1).unwrap())
    });
}

/// The harness gives the controller no faults, so the test does.
#[test]
fn a_controller_with_its_own_nemesis() {
    lab_test!(|| {
        let schedule = schedule();
        let harness = start(&schedule);
        let (_, servers) = add_group(&harness);
        let own =
            Nemesis::start_across(harness.cluster(), &[9], &schedule, move |_| leader(&servers));
        run_clients(&harness, &schedule);
        own.finish();
        harness.end();
    });
}

/// The test takes the whole controller down for a while, to see that the stores go on.
#[test]
fn a_controller_that_the_test_restarts() {
    lab_test!(|| {
        let schedule = schedule();
        let harness = start(&schedule);
        let (group, _) = add_group(&harness);
        let restarts = tester::spawn(move || {
            labrt::sleep(SECOND);
            group.shutdown();
            labrt::sleep(6 * SECOND);
            group.start_servers();
            group.connect_all();
        });
        run_clients(&harness, &schedule);
        restarts.join().unwrap();
        harness.end();
    });
}

/// The test reads the controller's state from a server that it has kept since the start.
#[test]
fn a_controller_whose_servers_are_kept() {
    lab_test!(|| {
        let schedule = schedule();
        let harness = start(&schedule);
        let servers = add_group(&harness).1.lock().unwrap().clone();
        run_clients(&harness, &schedule);
        let total = TestClerk::<Counter>::new(harness.cluster(), 9).call(1).unwrap();
        labrt::sleep(2 * SECOND);
        for server in servers.values() {
            assert_eq!(server.rsm().with_machine(|it| it.machine().0), total);
        }
        harness.end();
    });
}
