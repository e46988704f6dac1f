//! Endpoints on simulated machines whose processes exit, lose power, or are cut off.
//!
//! After a crash, `net.close` closes the node's sockets, as the system does when a process exits.
//! `net.vanish` makes them fall silent instead, as in a power cut.

use std::time::Duration;

use labrpc::CallError;
use labrt::Node;
use labrt::net::SimNet;
use labrt::sim::{self, Config, Pauses};
use wire::Endpoint;

use super::machines::{ClusterSize, MOMENT, ip, start_server};
use super::{Echo, Hang, is_answered, simulate, wait_for};

/// An endpoint closes a connection on which it has received nothing for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

// An open connection fails.

/// Runs `body` under several seeds. It gets the endpoint of server 1 and the node of server 2, once
/// server 2 has answered a call.
fn with_two_servers(body: fn(&SimNet, &Endpoint, &Node)) {
    for seed in 1..=20 {
        simulate(Config::new(seed), move || {
            let net = SimNet::new();
            let (two, _) = start_server(&net, 2, ClusterSize(2));
            let (_, one) = start_server(&net, 1, ClusterSize(2));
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

        start_server(net, 2, ClusterSize(2));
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

        start_server(net, 2, ClusterSize(2));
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
        start_server(net, 2, ClusterSize(2));
        labrt::sleep(MOMENT);
        assert_eq!(one.peers()[0].connects, 2);
        assert!(is_answered(one, 2));
    });
}

/// Separates the two servers for `duration`. Calls must fail meanwhile, and succeed afterwards.
fn partition_for(duration: Duration, net: &SimNet, one: &Endpoint) {
    net.cut(ip(1), ip(2));

    // A call fails at its deadline of 2 s, which may be noticed up to 50 ms late.
    let began = labrt::now();
    assert!(!is_answered(one, 2));
    assert!((2000..=2050).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());

    labrt::sleep_until(began + duration);
    net.heal_all();
    wait_for("an answer", || is_answered(one, 2));
}

#[test]
fn a_connection_survives_a_short_partition_but_not_a_long_one() {
    with_two_servers(|net, one, _| {
        let within_idle_timeout = Duration::from_secs(3);
        partition_for(within_idle_timeout, net, one);
        assert_eq!(one.peers()[0].connects, 1);

        let beyond_idle_timeout = Duration::from_secs(8);
        partition_for(beyond_idle_timeout, net, one);
        assert_eq!(one.peers()[0].connects, 2);
    });
}

// Crashes at any switch point, that is, wherever the simulator may switch to another task.

/// Starts server `id` of three, which keeps calling random servers and always has calls open.
fn start_busy(net: &SimNet, id: u32) -> Node {
    let (node, endpoint) = start_server(net, id, ClusterSize(3));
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
    let (_, one) = start_server(&net, 1, ClusterSize(3));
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

    // `check_determinism` compares runs of one seed, which proves nothing if all hashes are equal.
    assert_ne!(hash(1), hash(2));
}
