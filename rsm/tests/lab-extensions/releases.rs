//! Several releases in a row, with restarts, returns to the old build and absent members at each
//! stage. Nothing that the machine does at an announcement may happen twice, or not at all.
//!
//! An *announcement* is the log entry that activates a release. It resets the state's new fields,
//! and calls `upgraded` if the version has increased. The builds are numbered from 0 to 3.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::{Mutex, random_bool, random_range};
use rsm::StateMachine;
use rsm::exactly_once::{CallError, Clerk, Server, Service};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, Hosted, ServerSetup, hosted};

use crate::seeds::for_seeds_or_given;
use crate::support::{GROUP_SIZE, new_client_ends, server_options};

/// So small that a server that is down for a while needs a snapshot when it returns.
const MAX_RAFT_STATE: usize = 2000;

/// The longest wait for a release to begin or for the servers to catch up, even on a lossy network.
const PROGRESS_TIME: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state of any build.
#[derive(Clone, PartialEq, Debug)]
struct State {
    /// The number of requests so far. Each gets the next number as its reply, or *ticket*.
    tickets: u64,
    /// The version of each call of `upgraded`, and the number of tickets before it.
    upgrades: Vec<(u32, u64)>,
    /// The fields that builds 1, 2 and 3 have added, as far as this build has them.
    counters: Vec<u64>,
}

/// A build of a machine that answers every request with the next number. Each further field counts
/// requests, so it shows when it was reset.
macro_rules! build {
    ($build:ident, $version:expr, [$($variant:ident)*], [$($field:ident)*]) => {
        mod $build {
            use super::*;

            #[derive(Clone, Serialize, Deserialize)]
            pub enum Request { Old, $($variant),* }

            #[derive(Clone, Default, Serialize, Deserialize)]
            pub struct Office {
                tickets: u64,
                /// Each call of `upgraded`, with the number of tickets before it.
                upgrades: Vec<(u32, u64)>,
                $(#[serde(default)] $field: u64,)*
            }

            impl StateMachine for Office {
                type Request = Request;
                type Reply = u64;
                const VERSION: u32 = $version;

                fn do_op(&mut self, _: Request) -> u64 {
                    $(self.$field += 1;)*
                    self.tickets += 1;
                    self.tickets
                }

                fn upgraded(&mut self, version: u32) {
                    self.upgrades.push((version, self.tickets));
                }

                fn copy_to_save(&self) -> Option<Office> {
                    self.tickets.is_multiple_of(2).then(|| self.clone())
                }

                fn discard(&mut self) {
                    *self = Office::default();
                }
            }

            impl Service for Office {
                const NAME: &'static str = "Office";
            }

            pub fn read_state(Office { tickets, upgrades, $($field),* }: &Office) -> State {
                let counters = vec![$(*$field),*];
                State { tickets: *tickets, upgrades: upgrades.clone(), counters }
            }
        }
    };
}

build!(first, 0, [], []);
// Build 1 has a new version but no new request, so it is announced once all servers have it.
build!(second, 1, [], [a]);
// Build 2 adds a request, so it is announced when that is first sent.
build!(third, 2, [Third], [a b]);
// Build 3 adds another request, and keeps the version.
build!(fourth, 2, [Third Fourth], [a b c]);

use fourth::Request;

/// A server of any build. Closures hide the type of its machine.
#[derive(Clone)]
struct Running {
    read_state: Arc<dyn Fn() -> State + Send + Sync>,
    upgrade: Arc<dyn Fn() + Send + Sync>,
}

fn start<M: Service + Default>(
    setup: ServerSetup,
    read_state: fn(&M) -> State,
) -> (Running, Vec<Box<dyn Hosted>>) {
    let me = setup.me;
    let options = server_options(setup, Some(MAX_RAFT_STATE));
    let server =
        Server::start(options, M::default()).unwrap_or_else(|error| panic!("server {me}: {error}"));

    let reading_rsm = server.rsm().clone();
    let upgrading_rsm = server.rsm().clone();
    let running = Running {
        read_state: Arc::new(move || reading_rsm.with_machine(|state| read_state(state.machine()))),
        upgrade: Arc::new(move || drop(upgrading_rsm.upgrade())),
    };
    (running, vec![hosted(server.services(), move || server.kill())])
}

#[derive(Clone, Default)]
struct Slot {
    /// The build with which the server starts next.
    build: usize,
    /// The server, from its latest start.
    running: Option<Running>,
}

/// Three servers that can be restarted with any build.
#[derive(Clone)]
struct Group {
    cluster: Cluster,
    servers: Arc<Mutex<Vec<Slot>>>,
    /// The tickets that all clients together have received.
    tickets: Arc<Mutex<Vec<u64>>>,
}

impl Group {
    fn new(reliable: bool) -> Group {
        let servers = Arc::new(Mutex::new(vec![Slot::default(); GROUP_SIZE]));
        let started = Arc::clone(&servers);
        let options = ClusterOptions::new(GROUP_SIZE)
            .reliable(reliable)
            .time_limit(Duration::from_secs(1000));
        let cluster = Cluster::new(options, move |setup: ServerSetup| {
            labrt::Node::current().restart_clock(); // as in a new process
            let me = setup.me;
            let build = started.lock()[me].build;
            let (running, hosted) = match build {
                0 => start(setup, first::read_state),
                1 => start(setup, second::read_state),
                2 => start(setup, third::read_state),
                _ => start(setup, fourth::read_state),
            };
            started.lock()[me].running = Some(running);
            hosted
        });
        Group { cluster, servers, tickets: Arc::default() }
    }

    /// A function that sends a request, and records its ticket.
    fn client(&self) -> impl Fn(Request) -> Result<(), CallError> + use<> {
        let ends = new_client_ends(&self.cluster);
        let clerk = Clerk::<fourth::Office>::new(ends).unwrap();
        let tickets = self.tickets.clone();
        move |request| {
            let ticket = clerk.call_until(labrt::now() + Duration::from_secs(30), request)?;
            tickets.lock().push(ticket);
            Ok(())
        }
    }

    fn stop(&self, server: usize) {
        self.cluster.group(0).shutdown_server(server);
    }

    fn start(&self, server: usize, build: usize) {
        self.servers.lock()[server].build = build;
        self.cluster.group(0).start_server(server);
        self.cluster.group(0).connect_one(server);
    }

    /// Restarts a server with `build` after a random pause, often long enough to need a snapshot.
    fn restart(&self, server: usize, build: usize) {
        self.stop(server);
        labrt::sleep(Duration::from_millis(random_range(0..2000)));
        self.start(server, build);
        labrt::sleep(Duration::from_millis(random_range(0..1000)));
    }

    fn running(&self) -> Vec<Running> {
        self.servers.lock().iter().filter_map(|slot| slot.running.clone()).collect()
    }

    fn states(&self) -> Vec<State> {
        self.running().iter().map(|running| (running.read_state)()).collect()
    }

    /// The largest number of calls of `upgraded` on any server.
    fn upgrade_count(&self) -> usize {
        self.states().iter().map(|state| state.upgrades.len()).max().expect("servers were started")
    }

    /// Installs a build on one server after the other, and checks that its release is activated
    /// after the last one, and no earlier. `new_request` is the request that the build adds, if
    /// any.
    fn roll_out(&self, build: usize, new_request: Option<Request>) {
        let call = self.client();
        let first = random_range(0..GROUP_SIZE);
        let check_rejected = |stage: &str| {
            if let Some(request) = &new_request {
                let outcome = call(request.clone());
                assert!(matches!(outcome, Err(CallError::Rejected(_))), "{stage}: {outcome:?}");
            }
        };
        let upgrades_before = self.upgrade_count();

        // Two servers get the build, and may return to the previous one in between.
        for server in [first, (first + 1) % GROUP_SIZE] {
            self.restart(server, build);
            if random_bool(0.5) {
                self.restart(server, build - 1);
                self.restart(server, build);
            }
            check_rejected("a member is older");
        }

        // The third is down. It might return with the old build, so the release must wait.
        let last = (first + 2) % GROUP_SIZE;
        self.stop(last);
        check_rejected("a member is absent");
        labrt::sleep(Duration::from_secs(2));
        let is_early = self.upgrade_count() > upgrades_before;
        assert!(!is_early, "the release has begun without a member: {:?}", self.states());

        // Once it has the build too, the release must be activated.
        self.start(last, build);
        if random_bool(0.5) {
            // Start two attempts on each server, so that they overlap.
            let each_server_twice = [self.running(), self.running()].concat();
            for server in each_server_twice {
                drop(labrt::spawn(move || (server.upgrade)()));
            }
        }

        let deadline = labrt::now() + PROGRESS_TIME;
        let has_begun = || match &new_request {
            Some(request) => call(request.clone()).is_ok(),
            None => self.upgrade_count() > upgrades_before,
        };
        while !has_begun() {
            assert!(labrt::now() < deadline, "all servers have build {build}, and do not use it");
            labrt::sleep(POLL_INTERVAL);
        }
    }

    /// Checks that the tickets have no gap or duplicate, and that all servers reach the same state
    /// once they have caught up. Returns that state.
    fn check_agreement(&self) -> State {
        let mut tickets = self.tickets.lock().clone();
        tickets.sort_unstable();
        let count = tickets.len() as u64;
        assert!(
            tickets.into_iter().eq(1..=count),
            "a request was executed twice, or a rejected one"
        );

        let deadline = labrt::now() + PROGRESS_TIME;
        while self.states().iter().any(|state| state.tickets < count) && labrt::now() < deadline {
            labrt::sleep(POLL_INTERVAL);
        }
        let states = self.states();
        let are_equal = states.iter().all(|state| *state == states[0] && state.tickets == count);
        assert!(are_equal, "the servers differ after {count} tickets: {states:?}");
        states[0].clone()
    }

    /// Sends old requests while `body` runs, and one more after it has returned.
    fn under_load(&self, body: impl FnOnce()) {
        let is_over = Arc::new(AtomicBool::new(false));
        let call = self.client();
        let should_stop = Arc::clone(&is_over);
        let load = labrt::spawn(move || {
            loop {
                let is_last = should_stop.load(Ordering::Relaxed);
                call(Request::Old).expect("a majority runs");
                if is_last {
                    return;
                }
                labrt::sleep(Duration::from_millis(40));
            }
        });

        body();
        is_over.store(true, Ordering::Relaxed);
        load.join().unwrap();
    }
}

#[test]
fn three_releases_in_a_row_begin_once_on_every_server() {
    for_seeds_or_given!(6, |seed| {
        // Two runs in three have a lossy network.
        let is_reliable = seed.is_multiple_of(3);
        let group = Group::new(is_reliable);
        group.client()(Request::Old).unwrap();

        // The number of tickets at the activation of each release.
        let mut activations = Vec::new();
        for (build, new_request) in
            [(1, None), (2, Some(Request::Third)), (3, Some(Request::Fourth))]
        {
            let before = group.tickets.lock().len() as u64;
            group.under_load(|| {
                group.roll_out(build, new_request);
                for server in 0..GROUP_SIZE {
                    group.restart(server, build);
                }
            });
            // A new leader then writes an entry of its own before any request.
            for server in 0..GROUP_SIZE {
                group.stop(server);
            }
            for server in 0..GROUP_SIZE {
                group.start(server, build);
            }
            group.client()(Request::Old).unwrap();

            // Each build's field has counted the requests since its reset, which dates the
            // activation.
            let State { tickets, upgrades, counters } = group.check_agreement();
            let activated_at = tickets - counters[build - 1];
            assert!(activated_at > before, "the field of build {build} was not reset");
            activations.push(activated_at);
            let counted: Vec<u64> =
                activations.iter().map(|activation| tickets - activation).collect();
            assert_eq!(counters, counted, "a field was reset again");

            // The last build keeps version 2, so it causes no call.
            let expected: Vec<(u32, u64)> = [1, 2].into_iter().zip(activations.clone()).collect();
            assert_eq!(upgrades, expected, "the calls of `upgraded`");
        }
        group.cluster.cleanup();
    });
}

#[test]
fn a_new_request_that_waits_for_an_absent_member_delays_no_other() {
    for_seeds_or_given!(1, |_| {
        let is_reliable = true;
        let group = Group::new(is_reliable);
        let old_client = group.client();
        let new_client = group.client();
        old_client(Request::Old).unwrap();

        // S0 and S1 get build 2, while S2 stays down.
        for server in 0..GROUP_SIZE {
            group.stop(server);
        }
        for server in 0..2 {
            group.start(server, 2);
        }
        old_client(Request::Old).unwrap();

        // The leader waits a second for S2's answer. The old request comes well within that time.
        let waiting_call = labrt::spawn(move || new_client(Request::Third));
        labrt::sleep(Duration::from_millis(300));
        old_client(Request::Old).unwrap();
        assert!(!waiting_call.is_finished(), "the old request has waited for the new one");

        let Err(CallError::Rejected(why)) = waiting_call.join().unwrap() else {
            panic!("a new request is not rejected, although S2 is down")
        };
        assert_eq!(why, "server 3 cannot execute this request yet: it does not answer");
        group.cluster.cleanup();
    });
}
