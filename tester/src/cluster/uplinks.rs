//! The links through which the servers of a group call other groups.
//!
//! Each incarnation of a server, from its start to its end, makes such calls through a [`Client`]
//! that bears the server's name. These *uplinks* share the faults of the caller. The callee answers
//! them as it answers any client, even when it is cut off from its peers, because that is when its
//! answers can be stale.
//!
//! The simulator never switches tasks in this code unless a server has used its uplinks, so they do
//! not change the runs of other tests.

use std::collections::BTreeMap;

use labrpc::LinkFaults;
use parking_lot::Mutex;

use super::client::Client;

/// The uplinks of a group, by server.
pub(crate) struct Uplinks {
    by_server: Mutex<Vec<Uplink>>,
}

#[derive(Clone, Default)]
struct Uplink {
    /// The client of the latest incarnation, or `None` before the first start.
    client: Option<Client>,
    /// Whether the test has disconnected the server, or left it without a majority.
    is_cut: bool,
    /// The faults of a nemesis. Like `is_cut`, they outlast a restart.
    faults: LinkFaults,
    /// Whether the server has ever been given its client.
    is_used: bool,
    /// The latest byte count of each client end, including those of earlier incarnations.
    bytes_by_end: BTreeMap<String, u64>,
}

impl Uplinks {
    pub(super) fn new(servers: usize) -> Uplinks {
        Uplinks { by_server: Mutex::new(vec![Uplink::default(); servers]) }
    }

    /// Installs the client of a new incarnation, which inherits the faults in force.
    pub(super) fn start(&self, server: usize, client: Client) {
        self.change(server, |uplink| uplink.client = Some(client));
    }

    /// Makes all calls of the present incarnation fail, including those in progress.
    pub(super) fn end(&self, server: usize) {
        self.update_byte_counts(server);
        let client = self.by_server.lock()[server].client.clone();
        if let Some(client) = client {
            client.delete();
        }
    }

    /// Hands out the server's client. From now on, the uplinks count as used.
    pub(super) fn client(&self, server: usize) -> Option<Client> {
        let uplink = &mut self.by_server.lock()[server];
        uplink.is_used = true;
        uplink.client.clone()
    }

    /// Whether any server of the group may have called another group.
    pub(crate) fn are_used(&self) -> bool {
        self.by_server.lock().iter().any(|uplink| uplink.is_used)
    }

    /// The bytes that `server` has sent and received on these links, summed over its restarts.
    pub(crate) fn bytes(&self, server: usize) -> u64 {
        self.update_byte_counts(server);
        self.by_server.lock()[server].bytes_by_end.values().sum()
    }

    /// Copies the network's counters, which are lost when the client is deleted.
    fn update_byte_counts(&self, server: usize) {
        // The network may switch tasks, so it must not be called under the lock.
        let Some(client) = self.by_server.lock()[server].client.clone() else { return };
        let bytes_by_end = client.bytes_by_end();
        self.by_server.lock()[server].bytes_by_end.extend(bytes_by_end);
    }

    /// Drops all requests and replies of the server's calls to other groups.
    pub(super) fn cut(&self, server: usize) {
        self.change(server, |uplink| uplink.is_cut = true);
    }

    /// Undoes [`cut`](Uplinks::cut). Other faults stay in force.
    pub(super) fn restore(&self, server: usize) {
        self.change(server, |uplink| uplink.is_cut = false);
    }

    /// Replaces the faults that the [nemesis](crate::nemesis) has injected.
    pub(crate) fn set_faults(&self, server: usize, faults: LinkFaults) {
        self.change(server, |uplink| uplink.faults = faults);
    }

    /// Changes an uplink, and applies the resulting faults to its client.
    /// Setting the faults of a link never switches tasks, so it is safe under the lock.
    fn change(&self, server: usize, change: impl FnOnce(&mut Uplink)) {
        let uplink = &mut self.by_server.lock()[server];
        change(uplink);

        let mut faults = uplink.faults.clone();
        faults.cut_requests |= uplink.is_cut;
        faults.cut_replies |= uplink.is_cut;
        if let Some(client) = &uplink.client {
            client.set_links(&faults);
        }
    }
}
