//! A service that counts [`Tickets`]. Clients can query the counter, or wait for some value.

use std::sync::Arc;
use std::time::Duration;

use rsm::exactly_once::{CallError, Clerk, Server};
use rsm::queries::Queries;
use tester::{Cluster, ClusterOptions, assert_eq, hosted};

use crate::machines::tickets::Tickets;
use crate::support::{GROUP_SIZE, Servers, cluster_with_handles, new_client_ends, server_options};

/// The size of the Raft state at which a server takes a snapshot.
const MAX_RAFT_STATE: usize = 2000;

/// The query that makes the machine panic.
pub const PANICKING_QUERY: &str = "panic";

impl Queries for Tickets {
    /// Has an answer once the count has reached the string's length. A string lets the tests vary a
    /// query's size and kind too.
    type Query = String;
    type Answer = usize;
    const MAX_WAITERS: usize = 3;

    fn query(&self, query: &String) -> Option<usize> {
        assert_ne!(query, PANICKING_QUERY, "a bug in a query");
        let count = self.0 as usize;
        (count >= query.len()).then_some(count)
    }

    /// Clients compete for the answer to a [`contested`] query.
    fn waiters_to_wake(query: &String, _: &usize) -> usize {
        if query.starts_with('1') { 1 } else { usize::MAX }
    }
}

/// A query whose answer goes to all waiters once the counter has reached `count`.
pub fn at_least(count: usize) -> String {
    "x".repeat(count)
}

/// Like [`at_least`], but only one waiter at a time is woken.
fn contested(count: usize) -> String {
    "1".repeat(count)
}

/// The current leader of the group.
pub struct Leader {
    pub server: usize,
    pub log_length: u64,
}

/// Three servers that answer queries and take snapshots, and a clerk.
pub struct Fixture {
    pub cluster: Cluster,
    servers: Servers<Server<Tickets>>,
    pub clerk: Arc<Clerk<Tickets>>,
}

impl Fixture {
    pub fn new() -> Fixture {
        labrt::sim::set_pauses(Some(labrt::sim::Pauses::NONE)); // the tests measure times
        let cluster_options = ClusterOptions::new(GROUP_SIZE);
        let (cluster, servers) = cluster_with_handles(cluster_options, move |setup, servers| {
            let me = setup.me;
            let options = server_options(setup, Some(MAX_RAFT_STATE));
            let server = Server::start(options, Tickets::default()).unwrap();
            servers.insert(me, server.clone());
            vec![hosted(server.services_with_queries(), move || server.kill())]
        });
        cluster.begin("Test: queries");
        let ends = new_client_ends(&cluster);
        Fixture { cluster, servers, clerk: Arc::new(Clerk::new(ends).unwrap()) }
    }

    pub fn leader(&self) -> Leader {
        let servers = self.servers.all();
        let server =
            servers.iter().position(|server| server.rsm().raft().state().is_leader()).unwrap();
        let log_length = servers[server].rsm().raft().inspect(|node| node.last().index.get());
        Leader { server, log_length }
    }

    /// Queries the counter. The answer is `None` if it has not reached `count` yet.
    pub fn query(&self, count: usize) -> Result<Option<usize>, CallError> {
        self.clerk.query_until(labrt::now() + Duration::from_secs(10), at_least(count))
    }

    /// Waits until a leader answers queries. The counter must still be 0.
    #[track_caller]
    pub fn wait_until_ready(&self) {
        assert_eq!(self.query(0), Ok(Some(0)));
    }

    /// Starts a task that waits for up to `timeout` until the counter has reached `count`.
    pub fn spawn_waiter(
        &self,
        count: usize,
        timeout: Duration,
    ) -> labrt::JoinHandle<Result<usize, CallError>> {
        let clerk = Arc::clone(&self.clerk);
        let deadline = labrt::now() + timeout;
        labrt::spawn(move || clerk.wait_until(deadline, at_least(count)))
    }

    /// Starts a new client that waits at the leader for the answer to a [`contested`] query.
    pub fn spawn_competitor(&self, count: usize) -> labrt::JoinHandle<Result<usize, CallError>> {
        let client = self.cluster.make_client();
        let leader = self.cluster.group(0).server_name(self.leader().server);
        let ends = client.ends_to(&[leader]);
        labrt::spawn(move || Clerk::<Tickets>::new(ends).unwrap().wait(contested(count)))
    }
}

/// A separate network with one server, whose link is so slow that it never replies in time.
pub fn hanging_server() -> labrpc::Group {
    let group = labrpc::Group::new(1);
    let hangs = labrpc::LinkFaults { latency: Duration::from_mins(1), ..Default::default() };
    group.hosts()[0].serve([]);
    group.network().set_link("client>S0", hangs).unwrap();
    group
}
