//! A group of servers on the hardware of an environment.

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

/// The latest start of a server.
type Incarnation<S> = Option<(Node, Rsm<S>)>;

/// Starts a server, again after each crash.
type Starter = Box<dyn Fn(ServerSetup) -> Vec<Box<dyn Hosted>> + Send + Sync>;

/// The cluster, and its group 0, which gets the load and the faults.
pub(crate) struct Group<S: Service> {
    pub(crate) environment: Environment,
    pub(crate) cluster: Cluster,
    servers: Arc<Servers<S>>,
}

struct Servers<S: Service> {
    started: Mutex<Vec<Incarnation<S>>>,
    received: Vec<Arc<Mutex<Received>>>,
}

impl<S: Service> Servers<S> {
    fn new(environment: &Environment) -> (Arc<Servers<S>>, Starter) {
        let (it, n) = (environment.clone(), environment.syncs.len());
        let received = (0..n).map(|_| Arc::default()).collect();
        let servers = Arc::new(Servers { started: Mutex::new(vec![None; n]), received });
        let tcp = SimNet::new();
        tcp.set_delay(it.latency..it.latency.mul_f64(1.02));
        tcp.set_bandwidth(Some(it.bandwidth));

        let group = Arc::clone(&servers);
        let starter = move |ServerSetup { peers, me, persister, tuning, .. }| {
            let former = group.started.lock()[me].take();
            if let Some((crashed, _)) = former {
                tcp.vanish(&crashed);
            }
            let endpoint = it.uses_wire.then(|| listen(&tcp, me, n));
            let peers = endpoint.as_ref().map_or(peers, wire::Endpoint::ends).into_iter();
            let count = |(end, received)| ClientEnd::new(Arc::new(Counting { end, received }));
            let peers = peers.zip(group.received.clone()).map(count).collect();
            persister.set_write_time(it.syncs[me]);
            let options = Options { peers, me, persister, max_raft_state: Some(it.log), tuning };
            let (rsm, services) = S::start(options, it.reads);
            rsm.set_timeout(it.timeout);
            if it.uses_wire || it.slowest_sync() > SECOND / 10 {
                rsm.raft().tolerate_slow_disks();
            }
            endpoint.iter().for_each(|it| it.serve(Server::new().add(rsm.raft().service())));
            group.started.lock()[me] = Some((Node::current(), rsm.clone()));
            vec![hosted(services, move || {
                rsm.kill();
                endpoint.iter().for_each(wire::Endpoint::stop);
            })]
        };
        (servers, Box::new(starter))
    }
}

impl<S: Service> Group<S> {
    pub(crate) fn start(environment: Environment, time_limit: Duration) -> Group<S> {
        let (n, latency) = (environment.syncs.len(), environment.latency);
        let (servers, starter) = Servers::new(&environment);
        let options = ClusterOptions::new(n).tuning(raft::Tuning::default()).time_limit(time_limit);
        let group = Group { environment, cluster: Cluster::new(options, starter), servers };
        // With jitter, labrpc would reorder a link's messages, which TCP does not.
        group.cluster.network().set_latency(latency..=latency);
        group.limit_links(0);
        group
    }

    /// Starts another group on the same kind of hardware.
    pub(crate) fn start_another(&self, gid: u64) {
        let (_, starter) = Servers::<S>::new(&self.environment);
        self.cluster.make_group_start(gid, self.environment.syncs.len(), starter);
        self.limit_links(gid);
    }

    fn limit_links(&self, gid: u64) {
        let (names, bandwidth) = (self.names(gid), Some(self.environment.bandwidth));
        for (from, to) in names.iter().flat_map(|from| names.iter().map(move |to| (from, to))) {
            self.cluster.network().set_bandwidth(from, to.as_str(), bandwidth);
        }
    }

    pub(crate) fn names(&self, gid: u64) -> Vec<String> {
        self.cluster.group(gid).server_names().iter().map(|it| it.to_string()).collect()
    }

    /// The running leader with the highest term.
    pub(crate) fn leader(&self) -> Option<(usize, Rsm<S>)> {
        let servers = self.servers.started.lock();
        let running = servers.iter().enumerate().filter_map(|(me, server)| {
            server.as_ref().filter(|(node, _)| !node.is_crashed()).map(|(_, rsm)| (me, rsm))
        });
        let leaders = running.filter(|(_, rsm)| rsm.raft().state().is_leader());
        leaders.max_by_key(|(_, rsm)| rsm.raft().state().term).map(|(me, rsm)| (me, rsm.clone()))
    }

    /// Whether all servers save, within two commits, what the leader has committed now.
    pub(crate) fn all_keep_up(&self) -> bool {
        let commit = self.leader().map(|(_, leader)| leader.raft().inspect(|node| node.commit()));
        labrt::sleep(2 * self.environment.commit_time() + SECOND / 10);
        let servers = self.servers.started.lock().clone();
        servers.iter().flatten().all(|(node, rsm)| {
            let saved = || rsm.raft().inspect(|node| node.durable_last());
            !node.is_crashed() && commit.is_some_and(|commit| saved() >= commit)
        })
    }

    /// Ends the test, and stops the servers with their endpoints.
    pub(crate) fn end(&self) {
        self.cluster.end();
        (0..).map_while(|gid| self.cluster.find_group(gid)).for_each(|group| group.shutdown());
    }

    /// The ends of a new client.
    pub(crate) fn ends(&self) -> Vec<ClientEnd> {
        self.cluster.make_client().ends_to(&self.cluster.group(0).server_names())
    }

    /// How long a clerk waits for one server.
    pub(crate) fn clerk_timeout(&self) -> Duration {
        2 * (self.environment.timeout + self.environment.latency)
    }

    /// How often the followers were sent each byte of their entries, on average.
    pub(crate) fn copies(&self) -> f64 {
        let sum = |bytes: fn(&Received) -> usize| -> usize {
            self.servers.received.iter().map(|it| bytes(&it.lock())).sum()
        };
        sum(|it| it.bytes) as f64 / sum(|it| it.distinct_bytes) as f64
    }
}

/// Starts the endpoint of server `me` of `n`, on the current node.
fn listen(tcp: &SimNet, me: usize, n: usize) -> wire::Endpoint {
    let (id, address) = (me as u32 + 1, |id| format!("10.0.0.{id}:7001"));
    tcp.attach(&Node::current(), [10, 0, 0, id as u8].into());
    let members = (1..=n as u32).map(|id| (id, address(id))).collect();
    let mut options = wire::Options::new("progress", id, members);
    // As in `daemon`.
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
    bytes: usize,
    distinct_bytes: usize,
}

/// A link that counts the entries in its requests.
struct Counting {
    end: ClientEnd,
    received: Arc<Mutex<Received>>,
}

impl Transport for Counting {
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
