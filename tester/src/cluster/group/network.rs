//! Connects, disconnects and partitions the servers of a group.
//!
//! A server calls each peer through a *client end* of its own, so a link is cut by disabling the
//! ends on both sides. A server that is disconnected, or on a side without a majority, also loses
//! its *uplinks*, through which it calls other groups. Clients are not affected.

use labrpc::{LinkFaults, Network};
use labrt::events::{self, Cluster};

use super::{Group, Servers};
use crate::cluster::client::Client;
use crate::cluster::conditions::emit_link;
use crate::cluster::uplinks::Uplinks;
use crate::must::must;

/// # The network
impl Group {
    /// Connects server `i` with every server that counts as connected.
    #[track_caller]
    pub fn connect_one(&self, i: usize) {
        self.check_index(i);
        self.inner.servers.lock().connect(&self.inner.network, i, &self.indexes());
        self.uplinks().restore(i);
        self.annotate();
    }

    /// Disconnects server `i` from all other servers. Clients can still reach it.
    ///
    /// The name is the course's, and "all" means the peers. This is the opposite of
    /// [`connect_one`](Group::connect_one), not of [`connect_all`](Group::connect_all).
    #[track_caller]
    pub fn disconnect_all(&self, i: usize) {
        self.check_index(i);
        self.inner.servers.lock().disconnect(&self.inner.network, i, &self.indexes());
        self.uplinks().cut(i);
        self.annotate();
    }

    /// Connects all servers, including those that are not running.
    #[track_caller]
    pub fn connect_all(&self) {
        {
            let mut servers = self.inner.servers.lock();
            for i in self.indexes() {
                servers.connect(&self.inner.network, i, &self.indexes());
                self.uplinks().restore(i);
            }
            servers.is_partitioned = false;
        }
        self.annotate();
    }

    /// Whether server `i` counts as connected, as the servers on both sides of a partition do.
    pub fn is_connected(&self, i: usize) -> bool {
        self.check_index(i);
        self.inner.servers.lock().connected[i]
    }

    /// [`is_connected`](Group::is_connected) for every server, by index.
    pub fn connected(&self) -> Vec<bool> {
        self.inner.servers.lock().connected.clone()
    }

    /// Splits the servers into two sides for [`partition`](Group::partition). The first ⌊n/2⌋+1
    /// servers other than `leader` form the majority, and `leader` is the last server of the
    /// smaller side.
    #[track_caller]
    pub fn make_partition(&self, leader: usize) -> (Vec<usize>, Vec<usize>) {
        self.check_index(leader);
        let mut others = self.indexes();
        others.retain(|&i| i != leader);
        let mut minority = others.split_off(others.len().min(self.n() / 2 + 1));
        minority.push(leader);
        (others, minority)
    }

    /// Connects all servers within each side, and none across. Afterwards all named servers count
    /// as connected. If one side is empty, the partition ends.
    #[track_caller]
    pub fn partition(&self, one: &[usize], other: &[usize]) {
        for &i in one.iter().chain(other) {
            self.check_index(i);
        }

        let inner = &*self.inner;
        let is_split = !one.is_empty() && !other.is_empty();
        {
            let mut servers = inner.servers.lock();
            self.separate(&mut servers, one, other);
            self.separate(&mut servers, other, one);
            servers.is_partitioned = is_split;
        }

        events::emit(|| Cluster::Partitioned {
            group: inner.gid,
            one: one.to_vec(),
            other: other.to_vec(),
        });
        if is_split {
            inner.annotations.two_partitions(inner.gid, one, other);
        } else {
            self.annotate();
        }
    }

    /// Connects the servers of `side` with each other, and cuts them off from the `rest`.
    fn separate(&self, servers: &mut Servers, side: &[usize], rest: &[usize]) {
        let lacks_majority = !rest.is_empty() && side.len() <= self.n() / 2;
        for &i in side {
            servers.disconnect(&self.inner.network, i, rest);
            servers.connect(&self.inner.network, i, side);
            if lacks_majority {
                self.uplinks().cut(i);
            } else {
                self.uplinks().restore(i);
            }
        }
    }

    /// Sets the faults of calls from server `from` to server `to`. They stay when the servers
    /// restart; `LinkFaults::default()` removes them.
    #[track_caller]
    pub fn set_link(&self, from: usize, to: usize, faults: LinkFaults) {
        self.check_index(from);
        self.check_index(to);
        if from != to {
            emit_link(&self.inner.names[from], &self.inner.names[to], &faults);
        }
        self.change_link(from, to, faults);
    }

    /// Like [`set_link`](Group::set_link), but emits no event. A fault schedule uses this, because
    /// it reports its faults itself.
    #[track_caller]
    pub(crate) fn change_link(&self, from: usize, to: usize, faults: LinkFaults) {
        self.check_index(from);
        self.check_index(to);
        let mut servers = self.inner.servers.lock();
        if let Some(end) = servers.incarnations[from].end_names.get(to) {
            must(self.inner.network.set_link(end.as_str(), faults.clone()));
        }
        if faults == LinkFaults::default() {
            servers.links.remove(&(from, to));
        } else {
            servers.links.insert((from, to), faults);
        }
    }

    /// The number of RPCs that server `i` has received since its last start, or 0 if it is down.
    pub fn rpc_count(&self, i: usize) -> u64 {
        self.inner.network.count(self.server_name(i)).unwrap_or(0)
    }

    /// The client through which the present incarnation of server `i` calls other groups.
    #[doc(hidden)] // for the harness of services
    #[track_caller]
    pub fn client_of(&self, i: usize) -> Client {
        self.check_index(i);
        self.uplinks().client(i).expect("a new group starts all its servers")
    }

    pub(crate) fn uplinks(&self) -> &Uplinks {
        &self.inner.uplinks
    }
}

impl Servers {
    /// Marks server `i` as connected, and connects it to every connected server in `to`.
    fn connect(&mut self, network: &Network, i: usize, to: &[usize]) {
        self.connected[i] = true;
        let connected_peers = to.iter().copied().filter(|&peer| self.connected[peer]);
        self.set_enabled(network, i, connected_peers, true);
    }

    /// Marks server `i` as disconnected, and cuts it off from the servers in `from`.
    pub(super) fn disconnect(&mut self, network: &Network, i: usize, from: &[usize]) {
        self.connected[i] = false;
        self.set_enabled(network, i, from.iter().copied(), false);
    }

    /// Enables or disables the links between server `i` and `peers`, in both directions.
    fn set_enabled(
        &self,
        network: &Network,
        i: usize,
        peers: impl Iterator<Item = usize> + Clone,
        enabled: bool,
    ) {
        let outgoing = peers.clone().map(|peer| (i, peer));
        let incoming = peers.map(|peer| (peer, i));
        for (from, to) in outgoing.chain(incoming) {
            // A server that was never started has no client ends.
            let Some(name) = self.incarnations[from].end_names.get(to) else { continue };
            must(network.enable(name.as_str(), enabled));
        }
    }
}
