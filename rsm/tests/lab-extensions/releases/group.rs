//! A group whose servers can be restarted with any of the builds 0 to 3, and its clients.
//!
//! Every build answers a request with the next number, or *ticket*. The clients collect their
//! tickets in one list, in which a gap or a duplicate shows that an upgrade has gone wrong.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::{Mutex, random_range};
use rsm::exactly_once::{CallError, Clerk, Server};
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, ServerSetup, hosted};

use crate::machines::offices::build_3::{self, Request};
use crate::machines::offices::{AnyOffice, State, build_0, build_1, build_2};
use crate::support::{GROUP_SIZE, new_client_ends, server_options};

/// So small that a server that is down for a while needs a snapshot when it returns.
const MAX_RAFT_STATE: usize = 2000;

/// The longest wait for a release to begin or for the servers to catch up, even on a lossy network.
pub const PROGRESS_TIME: Duration = Duration::from_secs(20);
pub const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A server of any build. Closures hide the type of its machine.
#[derive(Clone)]
struct Running {
    read_state: Arc<dyn Fn() -> State + Send + Sync>,
    upgrade: Arc<dyn Fn() + Send + Sync>,
}

/// Starts a server with the machine `M`. Returns the test's handle, and what the cluster hosts.
fn start_build<M: AnyOffice>(setup: ServerSetup) -> (Running, Vec<Box<dyn Hosted>>) {
    let me = setup.me;
    let options = server_options(setup, Some(MAX_RAFT_STATE));
    let server =
        Server::start(options, M::default()).unwrap_or_else(|error| panic!("server {me}: {error}"));

    let reading_rsm = server.rsm().clone();
    let upgrading_rsm = server.rsm().clone();
    let running = Running {
        read_state: Arc::new(move || reading_rsm.with_machine(|state| state.machine().state())),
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
pub struct Group {
    pub cluster: Cluster,
    servers: Arc<Mutex<Vec<Slot>>>,
    /// The tickets that all clients together have received.
    tickets: Arc<Mutex<Vec<u64>>>,
}

impl Group {
    pub fn new(reliable: bool) -> Group {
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
                0 => start_build::<build_0::Office>(setup),
                1 => start_build::<build_1::Office>(setup),
                2 => start_build::<build_2::Office>(setup),
                _ => start_build::<build_3::Office>(setup),
            };
            started.lock()[me].running = Some(running);
            hosted
        });
        Group { cluster, servers, tickets: Arc::default() }
    }

    pub fn client(&self) -> Client {
        let clerk = Clerk::new(new_client_ends(&self.cluster)).unwrap();
        Client { clerk, tickets: Arc::clone(&self.tickets) }
    }

    /// The number of requests that have been answered so far.
    pub fn ticket_count(&self) -> u64 {
        self.tickets.lock().len() as u64
    }

    pub fn stop_all(&self) {
        for server in 0..GROUP_SIZE {
            self.stop(server);
        }
    }

    pub fn stop(&self, server: usize) {
        self.cluster.group(0).shutdown_server(server);
    }

    pub fn start(&self, server: usize, build: usize) {
        self.servers.lock()[server].build = build;
        self.cluster.group(0).start_server(server);
        self.cluster.group(0).connect_one(server);
    }

    /// Restarts a server with `build` after a random pause, often long enough to need a snapshot.
    pub fn restart(&self, server: usize, build: usize) {
        self.stop(server);
        labrt::sleep(Duration::from_millis(random_range(0..2000)));
        self.start(server, build);
        labrt::sleep(Duration::from_millis(random_range(0..1000)));
    }

    fn running(&self) -> Vec<Running> {
        self.servers.lock().iter().filter_map(|slot| slot.running.clone()).collect()
    }

    pub fn states(&self) -> Vec<State> {
        self.running().iter().map(|running| (running.read_state)()).collect()
    }

    /// The largest number of calls of `upgraded` on any server.
    pub fn upgrade_count(&self) -> usize {
        self.states().iter().map(|state| state.upgrades.len()).max().expect("servers were started")
    }

    /// Starts two calls of `Rsm::upgrade` on each server, so that they overlap.
    pub fn spawn_upgrade_attempts(&self) {
        let each_server_twice = [self.running(), self.running()].concat();
        for server in each_server_twice {
            drop(labrt::spawn(move || (server.upgrade)()));
        }
    }

    /// Checks that the tickets have no gap or duplicate, and that all servers reach the same state
    /// once they have caught up. Returns that state.
    pub fn check_agreement(&self) -> State {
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
    pub fn under_load(&self, body: impl FnOnce()) {
        let is_over = Arc::new(AtomicBool::new(false));
        let client = self.client();
        let should_stop = Arc::clone(&is_over);
        let load = labrt::spawn(move || {
            loop {
                let is_last = should_stop.load(Ordering::Relaxed);
                client.call(Request::Old).expect("a majority runs");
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

/// A clerk of the latest build, which can therefore send every request.
pub struct Client {
    clerk: Clerk<build_3::Office>,
    tickets: Arc<Mutex<Vec<u64>>>,
}

impl Client {
    /// Sends a request, and adds its ticket to those of the group.
    pub fn call(&self, request: Request) -> Result<(), CallError> {
        let ticket = self.clerk.call_until(labrt::now() + Duration::from_secs(30), request)?;
        self.tickets.lock().push(ticket);
        Ok(())
    }
}
