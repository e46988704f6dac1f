//! The handshake between two servers, the [`Introduction`], is slow or is interrupted.
//!
//! The tests run on simulated machines, so their times are exact. They watch server 1, for which
//! `peers()[0]` describes the connection to server 2.

use std::sync::Arc;
use std::time::Duration;

use labrt::Node;
use labrt::net::{Listener, SimNet};
use labrt::sim::Config;
use wire::{Endpoint, Introduction, Options, Verdict};

use super::machines::{ClusterSize, MOMENT, PORT, ip};
use super::{simulate, test_server};

/// Admits every peer, after this delay.
struct SlowHandshake(Duration);

impl Introduction for SlowHandshake {
    fn facts(&self, _to: u32, _refusal: Option<&str>) -> Vec<u8> {
        Vec::new()
    }

    fn judge(&self, _from: u32, _facts: &[u8], _is_connected: bool) -> Verdict {
        labrt::sleep(self.0);
        Verdict::Fits { address: None }
    }
}

/// Starts server `id` of `count`, which takes `judges_for` to admit a peer.
fn start_slow(
    net: &SimNet,
    id: u32,
    ClusterSize(count): ClusterSize,
    judges_for: Duration,
) -> (Node, Endpoint) {
    let node = Node::new(format!("server-{id}"));
    net.attach(&node, ip(id));
    let members = (1..=count).map(|id| (id, format!("{}:{PORT}", ip(id)))).collect();
    let endpoint = node.enter(|| {
        let options = Options::new("test", id, members);
        let endpoint = Endpoint::introduced(options, Arc::new(SlowHandshake(judges_for))).unwrap();
        endpoint.serve(test_server());
        endpoint.listen_on(Listener::bind(&[(ip(id), PORT).into()]).unwrap()).unwrap();
        endpoint
    });
    (node, endpoint)
}

/// Server 3 may be the only one to know that server 1 has stale data. Its handshake takes a little
/// longer than one with TLS over the longest supported link.
#[test]
fn a_starting_server_calls_nobody_until_a_distant_peer_has_answered() {
    simulate(Config::new(1), || {
        let net = SimNet::new();
        let slow_handshake = Duration::from_millis(2500);
        let servers = [
            start_slow(&net, 3, ClusterSize(3), slow_handshake),
            start_slow(&net, 2, ClusterSize(3), Duration::ZERO),
            start_slow(&net, 1, ClusterSize(3), Duration::ZERO),
        ];
        let [.., (_, one)] = &servers;

        // Server 2 answers immediately, but counts as connected only once server 3 has answered.
        labrt::sleep(slow_handshake - MOMENT);
        assert!(!one.peers()[0].connected);
        labrt::sleep(3 * MOMENT);
        assert!(one.peers()[0].connected, "{:?}", one.peers());
    });
}

/// Server 1 waits for the answer to its introduction when the machine of server 2 loses power. It
/// must reconnect soon, because an empty server bootstraps a cluster unless called within 3 s.
#[test]
fn a_reboot_during_the_introduction_is_noticed_within_two_seconds() {
    simulate(Config::new(1), || {
        let net = SimNet::new();
        let start = |id, judges_for| start_slow(&net, id, ClusterSize(2), judges_for);
        let (two, _stuck) = start(2, Duration::from_secs(60));
        let (_, one) = start(1, Duration::ZERO);
        labrt::sleep(MOMENT);

        net.vanish(&two);
        two.crash().unwrap();
        let _rebooted = start(2, Duration::ZERO);
        labrt::sleep(Duration::from_secs(2));
        assert!(one.peers()[0].connected, "{:?}", one.peers());
    });
}
