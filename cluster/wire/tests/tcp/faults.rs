//! Endpoints on simulated machines whose processes exit, lose power, or are cut off.
//!
//! After a crash, `net.close` closes the node's sockets, as the system does when a process exits.
//! `net.vanish` makes them fall silent instead, as in a power cut.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use labrpc::CallError;
use labrt::Node;
use labrt::net::{Listener, SimNet};
use labrt::sim::{self, Config, Pauses};
use wire::{Endpoint, Introduction, Options, Verdict};

use super::{Echo, Hang, is_answered, simulate, test_server, wait_for};

/// An endpoint closes a connection on which it has received nothing for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Enough time for a few round trips and attempts to reconnect, but far less than any timeout.
const MOMENT: Duration = Duration::from_millis(100);

const PORT: u16 = 7000;

fn ip(id: u32) -> IpAddr {
    [10, 0, 0, id as u8].into()
}

/// Starts a process for server `id` in a cluster of `count`. One of its tasks owns a handle to the
/// endpoint, as `main` would.
fn start(net: &SimNet, id: u32, count: u32) -> (Node, Endpoint) {
    let node = Node::new(format!("server-{id}"));
    net.attach(&node, ip(id));
    net.set_name(node.name(), ip(id));

    let members = (1..=count).map(|id| (id, format!("server-{id}:{PORT}"))).collect();
    let endpoint = node.enter(|| {
        let endpoint = Endpoint::start(Options::new("test", id, members)).unwrap();
        endpoint.serve(test_server());
        let everywhere = SocketAddr::from(([0; 4], PORT));
        endpoint.listen_on(Listener::bind(&[everywhere]).unwrap()).unwrap();
        endpoint
    });

    let owned = endpoint.clone();
    node.spawn("main", move || {
        let _owned = owned;
        labrt::sleep(Duration::from_secs(3600));
    });
    (node, endpoint)
}

// An open connection fails.

/// Runs `body` under several seeds. It gets the endpoint of server 1 and the node of server 2, once
/// server 2 has answered a call.
fn with_two_servers(body: fn(&SimNet, &Endpoint, &Node)) {
    for seed in 1..=20 {
        simulate(Config::new(seed), move || {
            let net = SimNet::new();
            let (two, _) = start(&net, 2, 2);
            let (_, one) = start(&net, 1, 2);
            wait_for("an answer", || is_answered(&one, 2));
            body(&net, &one, &two);
        });
    }
}

/// Why the endpoint is not connected to its first peer. Empty while it is connected.
fn connection_problem(endpoint: &Endpoint) -> String {
    endpoint.peers()[0].problem.clone().unwrap_or_default()
}

#[test]
fn a_process_exit_is_noticed_immediately() {
    with_two_servers(|net, one, two| {
        two.crash().unwrap();
        net.close(two);
        assert_eq!(two.live_tasks(), 0);
        labrt::sleep(MOMENT);
        assert_eq!(connection_problem(one), "connection refused");

        start(net, 2, 2);
        wait_for("an answer from the new process", || is_answered(one, 2));
        assert_eq!(one.peers()[0].connects, 2);
    });
}

#[test]
fn a_power_cut_is_detected_by_the_idle_timeout() {
    with_two_servers(|net, one, two| {
        two.crash().unwrap();
        net.vanish(two);

        // Look just before and just after the idle timeout.
        labrt::sleep(IDLE_TIMEOUT - MOMENT);
        assert!(one.peers()[0].connected);
        labrt::sleep(2 * MOMENT);
        assert_eq!(connection_problem(one), "nothing was received for 5s");
        wait_for("a failed attempt", || connection_problem(one) == "timed out");

        start(net, 2, 2);
        wait_for("an answer from the new process", || is_answered(one, 2));
    });
}

#[test]
fn a_machine_that_is_back_resets_the_old_connection() {
    with_two_servers(|net, one, two| {
        net.vanish(two);
        two.crash().unwrap();
        assert_eq!(one.end(2).call::<Echo>(&vec![1]), Err(CallError::NoReply));

        // The client reconnects long before the idle timeout.
        start(net, 2, 2);
        labrt::sleep(MOMENT);
        assert_eq!(one.peers()[0].connects, 2);
        assert!(is_answered(one, 2));
    });
}

#[test]
fn a_connection_survives_a_short_partition_but_not_a_long_one() {
    with_two_servers(|net, one, _| {
        // One partition is shorter than the idle timeout of 5 s, and the other is longer.
        for (seconds, connects) in [(3, 1), (8, 2)] {
            net.cut(ip(1), ip(2));

            // A call fails at its deadline of 2 s, which may be noticed up to 50 ms late.
            let began = labrt::now();
            assert!(!is_answered(one, 2));
            assert!((2000..=2050).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());

            labrt::sleep_until(began + Duration::from_secs(seconds));
            net.heal_all();
            wait_for("an answer", || is_answered(one, 2));
            assert_eq!(one.peers()[0].connects, connects);
        }
    });
}

// A handshake is slow, or is interrupted.

/// Admits every peer, after this delay.
struct SlowHandshake(Duration);

impl Introduction for SlowHandshake {
    fn facts(&self, _: u32, _: Option<&str>) -> Vec<u8> {
        Vec::new()
    }

    fn judge(&self, _: u32, _: &[u8], _: bool) -> Verdict {
        labrt::sleep(self.0);
        Verdict::Fits { address: None }
    }
}

/// Starts server `id` of `count`, which takes `judges_for` to admit a peer.
fn start_slow(net: &SimNet, id: u32, count: u32, judges_for: Duration) -> (Node, Endpoint) {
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
            start_slow(&net, 3, 3, slow_handshake),
            start_slow(&net, 2, 3, Duration::ZERO),
            start_slow(&net, 1, 3, Duration::ZERO),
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
        let start = |id, judges_for| start_slow(&net, id, 2, judges_for);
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

// What a stopped or idle endpoint costs.

/// A stopped endpoint frees its port without a further connection, and its tasks end.
#[test]
fn a_stopped_endpoint_leaves_nothing_behind() {
    simulate(Config::new(1), || {
        let net = SimNet::new();
        let node = Node::new("server");
        net.attach(&node, ip(1));
        let (server, address) = node.enter(|| super::server(wire::Limits::default()));
        labrt::sleep(Duration::from_secs(3));

        server.stop();
        labrt::sleep(Duration::from_millis(1));
        node.enter(|| Listener::bind(&[address])).unwrap();

        // The task that checks deadlines may sleep for another second.
        drop(server);
        labrt::sleep(Duration::from_secs(1));
        assert_eq!(node.oldest_task(), None);

        // Dropping the last handle frees the port too.
        let (dropped, address) = node.enter(|| super::server(wire::Limits::default()));
        drop(dropped);
        labrt::sleep(Duration::from_millis(1));
        node.enter(|| Listener::bind(&[address])).unwrap();
    });
}

/// This matters because a server that waits to join creates a new client endpoint twice a second.
#[test]
fn a_dropped_client_leaves_no_task_and_no_connection() {
    simulate(Config::new(1), || {
        let net = SimNet::new();
        let node = Node::new("client");
        let (_, server) = start(&net, 1, 1);
        net.attach(&node, ip(9));
        let options = Options::new("test", wire::CLIENT, [(1, format!("server-1:{PORT}"))].into());
        let client = node.enter(|| Endpoint::start(options)).unwrap();
        wait_for("an answer", || is_answered(&client, 1));

        drop(client);
        labrt::sleep(Duration::from_secs(2));
        assert_eq!((node.oldest_task(), server.incoming_connections()), (None, 0));
    });
}

/// Five servers have 20 connections, whose ends each ping once a second. That makes 2,400 pings in
/// a minute, at a few task switches each. Little else may wake the tasks.
#[test]
fn idle_servers_cost_few_switches() {
    let report = simulate(Config::new(1), || {
        let net = SimNet::new();
        for id in 1..=5 {
            drop(start(&net, id, 5));
        }
        labrt::sleep(Duration::from_secs(60));
    });
    assert!(report.switches < 20_000, "{} switches", report.switches);
}

// Crashes at any switch point, that is, wherever the simulator may switch to another task.

/// Starts server `id` of three, which keeps calling random servers and always has calls open.
fn start_busy(net: &SimNet, id: u32) -> Node {
    let (node, endpoint) = start(net, id, 3);
    node.spawn("caller", move || {
        loop {
            let end = endpoint.end(labrt::random_range(1..=3));
            end.call_then::<Hang>(&(), drop);
            let _ = end.call::<Echo>(&vec![0; labrt::random_range(0..100)]);
            labrt::sleep(Duration::from_millis(20));
        }
    });
    node
}

/// Three servers call each other. Each crashes at a random switch point and is replaced.
fn crash_and_replace() {
    let net = SimNet::new();
    let mut nodes = [1, 2, 3].map(|id| start_busy(&net, id));

    for id in [1, 2, 3, 1] {
        let node = &mut nodes[id as usize - 1];
        node.crash_at_switch_point(labrt::random_range(1..300)).unwrap();
        wait_for("the crash", || node.is_crashed());
        if labrt::random_bool(0.5) {
            net.close(node)
        } else {
            net.vanish(node)
        }
        *node = start_busy(&net, id);
    }

    // After all that, a new process must reach both of the others.
    nodes[0].crash().unwrap();
    net.close(&nodes[0]);
    let (_, one) = start(&net, 1, 3);
    wait_for("answers", || is_answered(&one, 2) && is_answered(&one, 3));
}

#[test]
fn a_process_can_crash_anywhere() {
    for seed in 1..=100 {
        simulate(Config::new(seed).pauses(Pauses::LABS), crash_and_replace);
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let hash =
        |seed| sim::check_determinism(&Config::new(seed), crash_and_replace).unwrap().trace_hash;
    assert_ne!(hash(1), hash(2));
}
