//! A ready-made network for a new group of replicated servers.

use labrt::Persister;

use crate::{ClientEnd, Name, Network, Server, Service};

/// The network and the disks of a new group, for examples and for tests that need no `tester`.
/// Every server reaches every other one, and all disks are [declared new](Persister::declare_new).
///
/// ```
/// use labrpc::{Group, Service};
///
/// let group = Group::new(3);
/// for host in group.hosts() {
///     // Start a server from `host.peers()`, `host.index()` and `host.disk()`. Then:
///     host.serve([Service::new("Raft")]);
/// }
/// assert_eq!(group.ends().len(), 3); // for a clerk
/// ```
///
/// Keep the group for as long as its servers run, because it owns their [`Network`].
#[derive(Debug)]
pub struct Group {
    network: Network,
    hosts: Vec<Host>,
    ends: Vec<ClientEnd>,
}

/// The machine of one server in a [`Group`]. The network knows it as `S0`, `S1` and so on.
#[derive(Debug)]
pub struct Host {
    network: Network,
    index: usize,
    peers: Vec<ClientEnd>,
    disk: Persister,
}

fn server_name(index: usize) -> String {
    format!("S{index}")
}

fn end_name(from: &str, to: usize) -> Name {
    format!("{from}>S{to}").into()
}

/// Creates an enabled client end from the node named `owner` to each of the servers.
fn connect_to_all(network: &Network, owner: &str, servers: usize) -> Vec<ClientEnd> {
    let mut ends = Vec::with_capacity(servers);
    for server in 0..servers {
        let name = end_name(owner, server);
        ends.push(network.make_end_of(owner, &name).expect("the names of the ends differ"));
        network.connect(&name, server_name(server)).expect("the end was just created");
        network.enable(&name, true).expect("the end was just created");
    }
    ends
}

impl Group {
    /// Wires a group of this many servers on a reliable network. None of them runs yet.
    pub fn new(servers: usize) -> Group {
        let network = Network::new();
        let hosts = (0..servers).map(|index| Host::new(&network, index, servers)).collect();
        let ends = connect_to_all(&network, "client", servers);
        Group { network, hosts, ends }
    }

    /// The servers' machines, by index.
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// A client's ends to all servers, by index.
    pub fn ends(&self) -> Vec<ClientEnd> {
        self.ends.clone()
    }

    /// The network, for example to make it unreliable.
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Cuts the servers with these indexes off from the others, in place of any earlier partition.
    /// So an empty list connects all servers again. Clients still reach every server.
    pub fn partition(&self, side: &[usize]) {
        for from in 0..self.hosts.len() {
            for to in 0..self.hosts.len() {
                let is_connected = side.contains(&from) == side.contains(&to);
                // This fails only if the caller has deleted the end.
                let _ = self.network.enable(end_name(&server_name(from), to), is_connected);
            }
        }
    }
}

impl Host {
    fn new(network: &Network, index: usize, servers: usize) -> Host {
        let disk = Persister::new();
        disk.declare_new().expect("a new disk is empty");
        let peers = connect_to_all(network, &server_name(index), servers);
        Host { network: network.clone(), index, peers, disk }
    }

    /// The server's index in its group, which Raft calls `me`.
    pub fn index(&self) -> usize {
        self.index
    }

    /// The server's ends to all servers, including itself, by index.
    pub fn peers(&self) -> Vec<ClientEnd> {
        self.peers.clone()
    }

    /// The server's disk, which keeps its content when the server restarts.
    pub fn disk(&self) -> Persister {
        self.disk.clone()
    }

    /// Passes the calls to this host to `services`, in place of any earlier ones.
    pub fn serve(&self, services: impl IntoIterator<Item = Service>) {
        let server = services.into_iter().fold(Server::new(), Server::add);
        self.network.add_server(server_name(self.index), server);
    }

    /// Makes calls to this host fail, as they do after a crash. Kill the server too.
    pub fn stop_serving(&self) {
        self.network.delete_server(server_name(self.index));
    }
}
