//! The links through which the servers of a group call other groups.
//!
//! They are those of a [`Client`] that bears the server's name and lasts for one incarnation. They
//! share the faults of the caller. The callee answers them as it answers any client, even when it
//! is cut off from its peers, because that is when its answers can be stale.
//!
//! Nothing here is a switch point unless a server has used its links, so they do not change the
//! runs of other tests.

use std::collections::BTreeMap;

use labrpc::LinkFaults;
use parking_lot::Mutex;

use super::client::Client;

/// The uplinks of a group, by server.
pub(crate) struct Uplinks(Mutex<Vec<Uplink>>);

#[derive(Clone, Default)]
struct Uplink {
    /// That of the latest incarnation. `None` before the first.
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
        Uplinks(Mutex::new(vec![Uplink::default(); servers]))
    }

    pub(super) fn start(&self, i: usize, client: Client) {
        self.change(i, |uplink| uplink.client = Some(client));
    }

    /// Makes all calls of the present incarnation fail, including those in progress.
    pub(super) fn end(&self, i: usize) {
        self.update_byte_counts(i);
        let client = self.0.lock()[i].client.clone();
        client.iter().for_each(Client::delete);
    }

    pub(super) fn client(&self, i: usize) -> Option<Client> {
        let uplink = &mut self.0.lock()[i];
        uplink.is_used = true;
        uplink.client.clone()
    }

    pub(crate) fn are_used(&self) -> bool {
        self.0.lock().iter().any(|uplink| uplink.is_used)
    }

    /// The bytes that server `i` has sent and received on these links, summed over its restarts.
    pub(crate) fn bytes(&self, i: usize) -> u64 {
        self.update_byte_counts(i);
        self.0.lock()[i].bytes_by_end.values().sum()
    }

    fn update_byte_counts(&self, i: usize) {
        // The network may switch tasks, so it must not be called under the lock.
        let Some(client) = self.0.lock()[i].client.clone() else { return };
        let bytes_by_end = client.bytes_by_end();
        self.0.lock()[i].bytes_by_end.extend(bytes_by_end);
    }

    pub(super) fn set_cut(&self, i: usize, is_cut: bool) {
        self.change(i, |uplink| uplink.is_cut = is_cut);
    }

    pub(crate) fn set_faults(&self, i: usize, faults: LinkFaults) {
        self.change(i, |uplink| uplink.faults = faults);
    }

    fn change(&self, i: usize, change: impl FnOnce(&mut Uplink)) {
        let uplink = &mut self.0.lock()[i];
        change(uplink);
        let mut faults = uplink.faults.clone();
        faults.cut_requests |= uplink.is_cut;
        faults.cut_replies |= uplink.is_cut;
        uplink.client.iter().for_each(|client| client.set_links(&faults));
    }
}
