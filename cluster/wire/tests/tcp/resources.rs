//! A stopped endpoint releases its port, tasks and connections, and an idle one does little work.
//!
//! The tests run in the simulator, which knows the tasks of each node and counts task switches.

use std::time::Duration;

use labrt::Node;
use labrt::net::{Listener, SimNet};
use labrt::sim::Config;
use wire::{Endpoint, Options};

use super::machines::{ClusterSize, PORT, ip, start_server};
use super::{is_answered, simulate, wait_for};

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
        let (_, server) = start_server(&net, 1, ClusterSize(1));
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
            drop(start_server(&net, id, ClusterSize(5)));
        }
        labrt::sleep(Duration::from_secs(60));
    });
    assert!(report.switches < 20_000, "{} switches", report.switches);
}
