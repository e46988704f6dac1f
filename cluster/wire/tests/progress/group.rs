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
use rsm::{Options, Reads, Rsm};
use tester::{Cluster, ClusterOptions, ServerSetup, hosted};

use crate::environment::{Environment, Request, SECOND};
use crate::services::{Clerk, Service};

/// The size of the log at which a server takes a snapshot.
const MAX_RAFT_STATE: usize = 16 << 20;

/// The latest start of a server.
type Incarnation<S> = Option<(Node, Rsm<S>)>;

pub(crate) struct Group<S: Service> {
    pub(crate) environment: Environment,
    pub(crate) cluster: Cluster,
    servers: Arc<Mutex<Vec<Incarnation<S>>>>,
    received: Vec<Arc<Mutex<Received>>>,
}

impl<S: Service> Group<S> {
    pub(crate) fn start(environment: Environment, time_limit: Duration) -> Group<S> {
        let (n, latency) = (environment.syncs.len(), environment.latency);
        let servers: Arc<Mutex<Vec<Incarnation<S>>>> = Arc::new(Mutex::new(vec![None; n]));
        let received: Vec<Arc<Mutex<Received>>> = (0..n).map(|_| Arc::default()).collect();
        let tcp = SimNet::new();
        tcp.set_delay(latency..latency.mul_f64(1.02));
        tcp.set_bandwidth(Some(environment.bandwidth));

        let (it, started, counts) = (environment.clone(), Arc::clone(&servers), received.clone());
        let options = ClusterOptions::new(n).tuning(raft::Tuning::default()).time_limit(time_limit);
        let cluster = Cluster::new(options, move |setup| {
            let ServerSetup { peers, me, persister, tuning, .. } = setup;
            let former = started.lock()[me].take();
            if let Some((crashed, _)) = former {
                tcp.vanish(&crashed);
            }
            let endpoint = it.uses_wire.then(|| listen(&tcp, me, n));
            let peers = endpoint.as_ref().map_or(peers, wire::Endpoint::ends).into_iter();
            let count = |(end, received)| ClientEnd::new(Arc::new(Counting { end, received }));
            let peers = peers.zip(counts.clone()).map(count).collect();
            persister.set_write_time(it.syncs[me]);
            let max_raft_state = Some(MAX_RAFT_STATE);
            let options = Options { peers, me, persister, max_raft_state, tuning };
            let (rsm, services) = S::start(options, it.reads);
            rsm.set_timeout(it.timeout);
            if it.uses_wire || it.slowest_sync() > SECOND / 10 {
                rsm.raft().tolerate_slow_disks();
            }
            endpoint.iter().for_each(|it| it.serve(Server::new().add(rsm.raft().service())));
            started.lock()[me] = Some((Node::current(), rsm.clone()));
            vec![hosted(services, move || {
                rsm.kill();
                endpoint.iter().for_each(wire::Endpoint::stop);
            })]
        });

        let network = cluster.network();
        // With jitter, labrpc would reorder a link's messages, which TCP does not.
        network.set_latency(latency..=latency);
        let names: Vec<_> =
            cluster.group(0).server_names().iter().map(|it| it.to_string()).collect();
        for (from, to) in names.iter().flat_map(|from| names.iter().map(move |to| (from, to))) {
            network.set_bandwidth(from, to.as_str(), Some(environment.bandwidth));
        }
        Group { environment, cluster, servers, received }
    }

    /// The running leader with the highest term.
    pub(crate) fn leader(&self) -> Option<(usize, Rsm<S>)> {
        let servers = self.servers.lock();
        let running = servers.iter().enumerate().filter_map(|(me, server)| {
            server.as_ref().filter(|(node, _)| !node.is_crashed()).map(|(_, rsm)| (me, rsm))
        });
        let leaders = running.filter(|(_, rsm)| rsm.raft().state().is_leader());
        leaders.max_by_key(|(_, rsm)| rsm.raft().state().term).map(|(me, rsm)| (me, rsm.clone()))
    }

    /// A clerk of the service. Its links have the servers' latency, and unlimited bandwidth.
    pub(crate) fn clerk(&self) -> Clerk {
        let ends = self.cluster.make_client().ends_to(&self.cluster.group(0).server_names());
        S::clerk(ends, 2 * self.environment.timeout + 2 * self.environment.latency)
    }

    /// Executes a request as a clerk would if there were no admission control and no timeouts.
    pub(crate) fn execute_directly(&self, request: Request) -> bool {
        labrt::sleep(2 * self.environment.latency);
        let Some((_, leader)) = self.leader() else { return false };
        if !request.is_read || self.environment.reads == Reads::Logged {
            return leader.submit(S::entry(request)).is_ok();
        }
        let confirmed = leader.raft().read_index(100 * SECOND);
        confirmed.map(|_| leader.with_machine(|machine| machine.look(request))).is_ok()
    }

    /// How often the followers were sent each byte of their entries, on average.
    pub(crate) fn copies(&self) -> f64 {
        let sum = |bytes: fn(&Received) -> usize| -> usize {
            self.received.iter().map(|it| bytes(&it.lock())).sum()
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
    options.deadlines.insert("Raft.AppendEntries".into(), 4 * SECOND); // as in `daemon`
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
