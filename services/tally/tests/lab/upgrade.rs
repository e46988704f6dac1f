//! Servers get a new build one after the other, under faults, while clients continue.
//!
//! `before` and `after` are two builds of a service around the machine. `after` has one more request
//! and two more fields in its state. They have the same names, as in two builds of one program.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use labrt::{Instant, Mutex, random_range};
use rsm::Snapshot as _;
use rsm::StateMachine;
use rsm::exactly_once::{Server, Service};
use serde::{Deserialize, Serialize};
use service_tester::TestClerk;
use tally::machine::{Reply, Request, Tally};
use tester::nemesis::{self, LIVENESS, Limits, Nemesis};
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, History, ServerSetup, hosted, lab_test};

use crate::model::TallyModel;
use crate::random_request;

mod before {
    use super::*;

    #[derive(Clone, Serialize, Deserialize)]
    pub enum Input {
        Own(Request),
    }

    #[derive(Default, Serialize, Deserialize)]
    pub struct Machine {
        own: Tally,
    }

    impl StateMachine for Machine {
        type Request = Input;
        type Reply = Option<Reply>;

        fn do_op(&mut self, Input::Own(request): Input) -> Option<Reply> {
            Some(self.own.do_op(request))
        }
    }

    impl Service for Machine {
        const NAME: &'static str = "Upgraded";
    }
}

mod after {
    use super::*;

    #[derive(Clone, Serialize, Deserialize)]
    pub enum Input {
        Own(Request),
        /// New. Does nothing.
        New,
    }

    #[derive(Default, PartialEq, Serialize, Deserialize)]
    pub struct Machine {
        own: Tally,
        /// New: counts old requests.
        #[serde(default)]
        requests: u64,
        /// New: whether all servers have this build.
        #[serde(default)]
        is_upgraded: bool,
    }

    impl StateMachine for Machine {
        type Request = Input;
        type Reply = Option<Reply>;

        const VERSION: u32 = 1;

        fn upgraded(&mut self, _version: u32) {
            self.is_upgraded = true;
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

/// The state after each request since the upgrade.
#[derive(Default)]
struct States(Mutex<BTreeMap<u64, Vec<u8>>>);

/// Checks that all servers have the same state after the same number of requests.
fn check_state(requests: u64, state: Vec<u8>) {
    let Some(states) = labrt::sim::local::<States>() else { return }; // on threads
    let mut states = states.0.lock();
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
    lab_test!(|| change_builds(true));
}

/// The new build runs on some servers or on all, and then the old one again. There was no new
/// request.
#[test]
fn an_upgrade_is_undone_under_faults() {
    lab_test!(|| change_builds(false));
}

/// A server that starts after its time gets the new build.
type Times = Arc<Mutex<Vec<Instant>>>;

const NEVER: Instant = Instant::from_nanos(u64::MAX);

/// For each server, whether it leads.
type Leads = Arc<Mutex<Vec<Box<dyn Fn() -> bool + Send>>>>;

/// During the faults, servers that restart get the new build. Afterwards, all servers get the new
/// build, if `stays`, or the old one.
fn change_builds(stays: bool) {
    let schedule = nemesis::schedule(&Limits::default().client_duplicates(true));
    let times: Times = Arc::new(Mutex::new(vec![NEVER; schedule.servers]));
    let leads: Leads = Arc::default();
    leads.lock().resize_with(schedule.servers, || Box::new(|| false));
    let (builds, leaders) = (Arc::clone(&times), Arc::clone(&leads));
    let test = labrt::Node::current(); // the times are those of its clock
    let cluster = Cluster::new(ClusterOptions::new(schedule.servers), move |setup| {
        labrt::Node::current().restart_clock(); // as in a new process
        let now = test.enter(labrt::now);
        let time = &mut builds.lock()[setup.me];
        if now < *time {
            return start(setup, before::Machine::default(), &leaders);
        }
        *time = Instant::from_nanos(0);
        start(setup, after::Machine::default(), &leaders)
    });
    cluster.begin("Test: upgrade under faults");
    let history = History::new(&cluster, TallyModel);
    let old = |cluster: &Cluster, history: &History<TallyModel>| {
        let (me, clerk) = (history.new_client(), TestClerk::<before::Machine>::new(cluster, 0));
        let history = history.clone();
        move || {
            let call = |request| clerk.call(before::Input::Own(request)).map(Option::unwrap);
            history.record(me, random_request(), call)
        }
    };
    let new = |cluster: &Cluster, history: &History<TallyModel>| {
        let (me, clerk) = (history.new_client(), TestClerk::<after::Machine>::new(cluster, 0));
        let history = history.clone();
        move || {
            let call = |request| clerk.call(after::Input::Own(request)).map(Option::unwrap);
            history.record(me, random_request(), call)
        }
    };
    // The group has data before the upgrade begins.
    old(&cluster, &history)().expect("there are no faults yet");
    for time in times.lock().iter_mut() {
        *time = labrt::now() + Duration::from_millis(random_range(0..schedule.duration_ms));
    }
    let nemesis =
        Nemesis::start(&cluster, &schedule, move || leads.lock().iter().position(|leads| leads()));
    let clients: Vec<_> = (0..schedule.clients)
        .map(|client| {
            let plan = schedule.clone();
            let (old, new) = (old(&cluster, &history), new(&cluster, &history));
            let newest = TestClerk::<after::Machine>::new(&cluster, 0);
            tester::spawn(move || {
                for _ in 0..plan.operations {
                    labrt::sleep(plan.pause());
                    let _ = if client % 2 == 0 { old() } else { new() };
                    if stays && random_range(0..10) == 0 {
                        let _ = newest.call(after::Input::New); // rejected until the upgrade
                    }
                }
            })
        })
        .collect();
    nemesis.finish();
    nemesis::within(LIVENESS, "a client is still waiting for a reply", || {
        clients.iter().all(|client| client.is_finished())
    });
    let (old, new, group) = (old(&cluster, &history), new(&cluster, &history), cluster.group(0));
    for server in 0..schedule.servers {
        times.lock()[server] = if stays { Instant::from_nanos(0) } else { NEVER };
        group.shutdown_server(server);
        group.start_server(server);
        group.connect_one(server);
        old().expect("the other servers serve");
        new().expect("the other servers serve");
    }
    if stays {
        let clerk = TestClerk::<after::Machine>::new(&cluster, 0);
        assert_eq!(clerk.call(after::Input::New), Ok(None), "all servers know the request");
    }
    for _ in 0..10 {
        old().expect("all faults are over");
        new().expect("all faults are over");
    }
    history.check();
    cluster.end();
}

fn start<M: Service>(setup: ServerSetup, machine: M, leads: &Leads) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister, tuning, .. } = setup;
    let options = rsm::Options { peers, me, persister, max_raft_state: Some(2000), tuning };
    let server =
        Server::start(options, machine).unwrap_or_else(|error| panic!("server {me}: {error}"));
    let raft = server.rsm().raft().clone();
    leads.lock()[me] = Box::new(move || raft.state().is_leader());
    vec![hosted(server.services(), move || server.kill())]
}
