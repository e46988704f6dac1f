//! A group of servers on the hardware of an environment.
//!
//! Raft's messages travel over labrpc's network or over `wire` on simulated TCP, as the environment
//! says. Clients always use labrpc. The links between servers also count the entries that they
//! carry, which reveals a leader that sends them repeatedly.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use labrpc::{Answer, ClientEnd, Method, Server, Transport};
use labrt::Node;
use labrt::net::{self, Listener, SimNet};
use parking_lot::Mutex;
use raft::messages::AppendEntriesArgs;
use raft::{AppendEntries, Index, Term};
use rsm::{Options, Rsm};
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, ServerSetup, hosted};

use crate::environment::{Environment, SECOND};
use crate::services::Service;

/// The group of the cluster that gets the load and the faults. Only shardkv adds others.
pub(crate) const LOADED_GROUP: u64 = 0;

/// The cluster, and the servers of its [`LOADED_GROUP`].
pub(crate) struct Group<S: Service> {
    pub(crate) environment: Environment,
    pub(crate) cluster: Cluster,
    servers: Arc<Servers<S>>,
}

impl<S: Service> Group<S> {
    pub(crate) fn start(environment: Environment, time_limit: Duration) -> Group<S> {
        let size = environment.servers();
        let latency = environment.latency;
        let (servers, starter) = Servers::new(&environment);
        let options =
            ClusterOptions::new(size).tuning(raft::Tuning::default()).time_limit(time_limit);
        let group = Group { environment, cluster: Cluster::new(options, starter), servers };

        // With jitter, labrpc would reorder a link's messages, which TCP does not.
        group.cluster.network().set_latency(latency..=latency);
        group.limit_links(LOADED_GROUP);
        group
    }

    /// Starts another group on the same kind of hardware.
    pub(crate) fn start_another(&self, gid: u64) {
        let (_, starter) = Servers::<S>::new(&self.environment);
        self.cluster.make_group_start(gid, self.environment.servers(), starter);
        self.limit_links(gid);
    }

    /// Gives each link within group `gid` the environment's bandwidth.
    fn limit_links(&self, gid: u64) {
        let names = self.server_names(gid);
        let bandwidth = Some(self.environment.bandwidth);
        for from in &names {
            for to in &names {
                self.cluster.network().set_bandwidth(from, to.as_str(), bandwidth);
            }
        }
    }

    pub(crate) fn server_names(&self, gid: u64) -> Vec<String> {
        self.cluster.group(gid).server_names().iter().map(ToString::to_string).collect()
    }

    /// The running leader with the highest term, and its number.
    pub(crate) fn leader(&self) -> Option<(usize, Rsm<S>)> {
        let servers = self.servers.started.lock();
        let running = servers.iter().enumerate().filter_map(|(me, server)| {
            let Incarnation { node, rsm } = server.as_ref()?;
            (!node.is_crashed()).then_some((me, rsm))
        });
        let leaders = running.filter(|(_, rsm)| rsm.raft().state().is_leader());
        leaders.max_by_key(|(_, rsm)| rsm.raft().state().term).map(|(me, rsm)| (me, rsm.clone()))
    }

    /// Notes the leader's commit index, sleeps for a little more than two commits, and returns
    /// whether all servers have saved their logs up to that index.
    pub(crate) fn probe_all_keep_up(&self) -> bool {
        let commit = self.leader().map(|(_, leader)| leader.raft().inspect(|node| node.commit()));
        labrt::sleep(2 * self.environment.commit_time() + SECOND / 10);

        let servers = self.servers.started.lock().clone();
        servers.iter().flatten().all(|Incarnation { node, rsm }| {
            let saved = || rsm.raft().inspect(|node| node.durable_last());
            !node.is_crashed() && commit.is_some_and(|commit| saved() >= commit)
        })
    }

    /// Ends the test, and stops the servers with their endpoints.
    pub(crate) fn end(&self) {
        self.cluster.end();
        for group in (0..).map_while(|gid| self.cluster.find_group(gid)) {
            group.shutdown();
        }
    }

    /// Creates a client, and returns its ends to the servers.
    pub(crate) fn new_client_ends(&self) -> Vec<ClientEnd> {
        self.cluster.make_client().ends_to(&self.cluster.group(LOADED_GROUP).server_names())
    }

    /// How long a clerk waits for one server: twice the server's own timeout, and a round trip.
    pub(crate) fn clerk_timeout(&self) -> Duration {
        2 * (self.environment.timeout + self.environment.latency)
    }

    /// How often the followers were sent each byte of their entries, on average.
    pub(crate) fn copies_per_entry(&self) -> f64 {
        let received = &self.servers.received;
        let bytes: usize = received.iter().map(|server| server.lock().bytes).sum();
        let distinct: usize = received.iter().map(|server| server.lock().distinct_bytes).sum();
        bytes as f64 / distinct as f64
    }
}

/// One start of a server, which lasts until its node crashes.
struct Incarnation<S: Service> {
    node: Node,
    rsm: Rsm<S>,
}

// A derived `Clone` would require `S: Clone`.
impl<S: Service> Clone for Incarnation<S> {
    fn clone(&self) -> Self {
        Incarnation { node: self.node.clone(), rsm: self.rsm.clone() }
    }
}

/// Starts a server, again after each crash.
type Starter = Box<dyn Fn(ServerSetup) -> Vec<Box<dyn Hosted>> + Send + Sync>;

/// What the test keeps of each server of a group across its crashes, by the server's number.
struct Servers<S: Service> {
    /// The latest start, or `None` while the server is starting.
    started: Mutex<Vec<Option<Incarnation<S>>>>,
    received: Vec<Arc<Mutex<Received>>>,
}

impl<S: Service> Servers<S> {
    /// Returns the empty records, and the function with which the cluster starts these servers.
    fn new(environment: &Environment) -> (Arc<Servers<S>>, Starter) {
        let size = environment.servers();
        let received = (0..size).map(|_| Arc::default()).collect();
        let servers = Arc::new(Servers { started: Mutex::new(vec![None; size]), received });

        let tcp = SimNet::new();
        let latency_with_jitter = environment.latency..environment.latency.mul_f64(1.02);
        tcp.set_delay(latency_with_jitter);
        tcp.set_bandwidth(Some(environment.bandwidth));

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

        let endpoint = environment.uses_wire.then(|| listen(tcp, me, environment.servers()));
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
        rsm.set_timeout(environment.timeout);
        let has_slow_disk = environment.slowest_sync() > SECOND / 10;
        if environment.uses_wire || has_slow_disk {
            rsm.raft().tolerate_slow_disks();
        }
        if let Some(endpoint) = &endpoint {
            endpoint.serve(Server::new().add(rsm.raft().service()));
        }

        self.started.lock()[me] = Some(Incarnation { node: Node::current(), rsm: rsm.clone() });
        hosted(services, move || {
            rsm.kill();
            if let Some(endpoint) = &endpoint {
                endpoint.stop();
            }
        })
    }

    /// Wraps a server's ends to its peers, so that the entries that it sends them are counted.
    fn count_entries_on(&self, peers: Vec<ClientEnd>) -> Vec<ClientEnd> {
        let links = peers.into_iter().zip(self.received.clone());
        links
            .map(|(end, received)| ClientEnd::new(Arc::new(CountingLink { end, received })))
            .collect()
    }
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
    endpoint.listen_on(Listener::bind(&net::resolve(&address(id)).unwrap()).unwrap()).unwrap();
    endpoint
}

/// The entries that one server was sent.
#[derive(Default)]
struct Received {
    entries: BTreeSet<(Index, Term)>,
    /// The size of their commands, with and without repeated entries.
    bytes: usize,
    distinct_bytes: usize,
}

/// A link that counts the entries in its requests.
struct CountingLink {
    end: ClientEnd,
    received: Arc<Mutex<Received>>,
}

impl Transport for CountingLink {
    fn send(&self, request: labrpc::Request, answer: Answer) {
        if request.method == AppendEntries::METHOD {
            let args: AppendEntriesArgs = labgob::decode(&request.args).unwrap();
            let mut received = self.received.lock();
            for (offset, entry) in args.entries.iter().enumerate() {
                received.bytes += entry.command.len();
                if received.entries.insert((args.prev.index.next() + offset, entry.term)) {
                    received.distinct_bytes += entry.command.len();
                }
            }
        }
        self.end.forward(request, answer);
    }
}
