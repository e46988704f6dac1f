//! Starts the servers of a group, and starts them again after each crash.
//!
//! The test framework's cluster calls a [`Starter`] whenever a server is due to start. Ours gives
//! the server the disk speed and the timeouts of the [`Environment`], and keeps a handle to it so
//! that the test can look at its Raft.
//!
//! Raft's messages travel over labrpc's network or over `wire` on simulated TCP, as the environment
//! says. Clients always use labrpc.

use std::sync::Arc;
use std::time::Duration;

use labrpc::{ClientEnd, Server};
use labrt::Node;
use labrt::net::{self, Listener, SimNet};
use parking_lot::Mutex;
use rsm::{Options, Rsm};
use tester::parts::Hosted;
use tester::{ServerSetup, hosted};

use crate::counting::{CountingLink, Received};
use crate::environment::{Environment, SECOND};
use crate::services::Service;

/// A delay on simulated TCP is up to this many times the environment's latency.
const MAX_JITTER: f64 = 1.02;

/// With slower syncs, Raft keeps a leader only if it is told to tolerate slow disks.
const MAX_FAST_SYNC: Duration = Duration::from_millis(100);

/// One start of a server, which lasts until its node crashes.
pub(crate) struct Incarnation<S: Service> {
    pub(crate) node: Node,
    pub(crate) rsm: Rsm<S>,
}

// A derived `Clone` would require `S: Clone`.
impl<S: Service> Clone for Incarnation<S> {
    fn clone(&self) -> Self {
        Incarnation { node: self.node.clone(), rsm: self.rsm.clone() }
    }
}

/// Starts a server, again after each crash.
pub(crate) type Starter = Box<dyn Fn(ServerSetup) -> Vec<Box<dyn Hosted>> + Send + Sync>;

/// What the test keeps of each server of a group across its crashes, by the server's number.
pub(crate) struct Servers<S: Service> {
    /// The latest start, or `None` while the server is starting.
    pub(crate) started: Mutex<Vec<Option<Incarnation<S>>>>,
    pub(crate) received: Vec<Arc<Mutex<Received>>>,
}

impl<S: Service> Servers<S> {
    /// Returns the empty records, and the function with which the cluster starts these servers.
    pub(crate) fn new(environment: &Environment) -> (Arc<Servers<S>>, Starter) {
        let size = environment.servers();
        let received = (0..size).map(|_| Arc::default()).collect();
        let servers = Arc::new(Servers { started: Mutex::new(vec![None; size]), received });

        let tcp = simulated_tcp(environment);
        let starter = {
            let servers = Arc::clone(&servers);
            let environment = environment.clone();
            move |setup| vec![servers.start_server(setup, &environment, &tcp)]
        };
        (servers, Box::new(starter))
    }

    /// Starts one server on the current node.
    fn start_server(
        &self,
        setup: ServerSetup,
        environment: &Environment,
        tcp: &SimNet,
    ) -> Box<dyn Hosted> {
        let ServerSetup { peers, me, persister, tuning, .. } = setup;

        // The connections of the previous start fall silent, as after a power cut.
        let former = self.started.lock()[me].take();
        if let Some(Incarnation { node: crashed, .. }) = former {
            tcp.vanish(&crashed);
        }

        let endpoint = environment.uses_wire().then(|| listen(tcp, me, environment.servers()));
        let peers = self.count_entries_on(endpoint.as_ref().map_or(peers, wire::Endpoint::ends));

        persister.set_write_time(environment.sync_times[me]);
        let options = Options {
            peers,
            me,
            persister,
            max_raft_state: Some(environment.max_log_bytes),
            tuning,
        };
        let (rsm, services) = S::start(options, environment.reads);
        set_timeouts(&rsm, environment);
        if let Some(endpoint) = &endpoint {
            endpoint.serve(Server::new().add(rsm.raft().service()));
        }

        self.started.lock()[me] = Some(Incarnation { node: Node::current(), rsm: rsm.clone() });
        let stop = move || {
            rsm.kill();
            if let Some(endpoint) = &endpoint {
                endpoint.stop();
            }
        };
        hosted(services, stop)
    }

    /// Wraps a server's ends to its peers, so that the entries that it sends them are counted.
    fn count_entries_on(&self, peers: Vec<ClientEnd>) -> Vec<ClientEnd> {
        let links = peers.into_iter().zip(self.received.clone());
        links
            .map(|(end, received)| ClientEnd::new(Arc::new(CountingLink { end, received })))
            .collect()
    }
}

/// Adapts a server to its environment. One on `wire` always tolerates slow disks, as real ones do.
fn set_timeouts<S: Service>(rsm: &Rsm<S>, environment: &Environment) {
    rsm.set_timeout(environment.timeout);
    if environment.uses_wire() || environment.slowest_sync() > MAX_FAST_SYNC {
        rsm.raft().tolerate_slow_disks();
    }
}

fn simulated_tcp(environment: &Environment) -> SimNet {
    let tcp = SimNet::new();
    tcp.set_delay(environment.latency..environment.latency.mul_f64(MAX_JITTER));
    tcp.set_bandwidth(Some(environment.bandwidth));
    tcp
}

/// Starts the endpoint of server `me` of `size`, on the current node.
fn listen(tcp: &SimNet, me: usize, size: usize) -> wire::Endpoint {
    let id = me as u32 + 1; // `wire` reserves the id 0 for clients.
    let address = |id| format!("10.0.0.{id}:7001");
    tcp.attach(&Node::current(), [10, 0, 0, id as u8].into());

    let members = (1..=size as u32).map(|id| (id, address(id))).collect();
    let mut options = wire::Options::new("progress", id, members);

    // These are the deadlines that the `daemon` crate gives real servers.
    options.deadlines.insert("Raft.AppendEntries".into(), 4 * SECOND);
    options.deadlines.insert("Raft.InstallSnapshot".into(), 120 * SECOND);

    let endpoint = wire::Endpoint::start(options).unwrap();
    let own_address = net::resolve(&address(id)).unwrap();
    endpoint.listen_on(Listener::bind(&own_address).unwrap()).unwrap();
    endpoint
}
