//! The set-up that most tests here share: starting a cluster with one group, reaching its servers,
//! and restarting them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use labrpc::ClientEnd;
use labrt::Mutex;
use raft::ServerId;
use raft::consensus::{Member, MemberKind};
use raft::membership::{Change, Directory};
use rsm::{Options, Rsm, StateMachine};
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, Group, ServerSetup};

/// The number of servers with which a group begins.
pub const GROUP_SIZE: usize = 3;

/// A handle to each server of a cluster, from its latest start. Clones share the handles.
#[derive(Clone)]
pub struct Servers<S> {
    by_index: Arc<Mutex<BTreeMap<usize, S>>>,
}

impl<S: Clone> Servers<S> {
    /// Records a server that has just started, in place of its previous handle.
    pub fn insert(&self, index: usize, server: S) {
        self.by_index.lock().insert(index, server);
    }

    pub fn get(&self, index: usize) -> S {
        self.by_index.lock().get(&index).expect("all servers were started").clone()
    }

    /// All handles, in the order of their indexes.
    pub fn all(&self) -> Vec<S> {
        self.map(S::clone)
    }

    /// Applies `read` to each server, while none can be replaced.
    pub fn map<R>(&self, read: impl Fn(&S) -> R) -> Vec<R> {
        self.by_index.lock().values().map(read).collect()
    }
}

/// Starts a cluster whose servers the test can reach directly. `start_server` runs at each start of
/// a server, and must [insert](Servers::insert) its handle.
pub fn cluster_with_handles<S: Clone + Send + 'static>(
    options: ClusterOptions,
    start_server: impl Fn(ServerSetup, &Servers<S>) -> Vec<Box<dyn Hosted>> + Send + Sync + 'static,
) -> (Cluster, Servers<S>) {
    let servers = Servers { by_index: Arc::new(Mutex::new(BTreeMap::new())) };
    let cluster = Cluster::new(options, {
        let servers = servers.clone();
        move |setup| start_server(setup, &servers)
    });
    (cluster, servers)
}

/// The options of a server that takes snapshots at `max_raft_state` bytes, or never.
pub fn server_options(setup: ServerSetup, max_raft_state: Option<usize>) -> Options {
    let ServerSetup { peers, me, persister, tuning, .. } = setup;
    Options { peers, me, persister, max_raft_state, tuning }
}

/// A service without methods, for a server whose tests submit requests through its handle.
pub fn empty_service() -> labrpc::Service {
    labrpc::Service::new("None")
}

/// Adds a client to the network, and returns its ends to all servers.
pub fn new_client_ends(cluster: &Cluster) -> Vec<ClientEnd> {
    cluster.make_client().ends_to(&cluster.group(0).server_names())
}

/// Restarts one server from its disk, and reconnects it.
pub fn restart_server(group: &Group, server: usize) {
    group.shutdown_server(server);
    group.start_server(server);
    group.connect_one(server);
}

/// Stops all servers, and only then starts them again.
pub fn restart_all(group: &Group) {
    for server in 0..GROUP_SIZE {
        group.shutdown_server(server);
    }
    for server in 0..GROUP_SIZE {
        group.start_server(server);
    }
    group.connect_all();
}

/// The directory of server `me` in a group whose members can change. The first [`GROUP_SIZE`]
/// servers begin as voters, and any others wait to be added. A server's address is its index.
pub fn member_directory(me: usize, peers: Vec<ClientEnd>) -> Directory {
    let voter = |index| Member {
        id: server_id(index),
        kind: MemberKind::Voter,
        address: index.to_string(),
    };
    let first = if me < GROUP_SIZE { (0..GROUP_SIZE).map(voter).collect() } else { Vec::new() };
    let connect = move |members: &[Member]| {
        members.iter().map(|member| peers[member.id.get()].clone()).collect()
    };
    Directory { first, connect: Arc::new(connect) }
}

/// The change that adds a server to such a group, as a learner.
pub fn add_learner(index: usize) -> Change {
    Change::Add { id: server_id(index), address: index.to_string() }
}

pub fn server_id(index: usize) -> ServerId {
    ServerId::new(index as u32)
}

/// An empty disk that is declared new.
pub fn new_disk() -> labrt::Persister {
    let disk = labrt::Persister::new();
    disk.declare_new().expect("a new disk is empty");
    disk
}

/// Starts a server without snapshots on each host of `group`.
pub fn start_group<M: StateMachine>(group: &labrpc::Group, machine: fn() -> M) -> Vec<Rsm<M>> {
    let mut servers = Vec::new();
    for host in group.hosts() {
        let options = Options {
            peers: host.peers(),
            me: host.index(),
            persister: host.disk(),
            max_raft_state: None,
            tuning: Default::default(),
        };
        let server = Rsm::start(options, machine()).expect("the group is new");
        host.serve(server.services(empty_service()));
        servers.push(server);
    }
    servers
}

/// Waits until one of `servers` leads, and returns its position.
pub fn wait_for_leader<M: StateMachine>(servers: &[Rsm<M>]) -> usize {
    loop {
        labrt::sleep(Duration::from_millis(10));
        if let Some(leader) = servers.iter().position(|server| server.raft().state().is_leader()) {
            return leader;
        }
    }
}
