//! Servers, commands and clients refuse to work with a release older than 0.2.0, and say so.
//!
//! Such a server is recognised by its answer to `Cluster.Report`, so a stand-in gives only that.

use std::net::SocketAddr;

use daemon::config::Members;
use labrpc::{Method, Server, Service};
use labrt::Node;
use labrt::net::Listener;
use serde_json::{Map, Value};

use super::fixture::{
    ALL, Cluster, EXIT_FAILED, EXIT_MISCONFIGURED, PLAIN, SERVER_PORT, assert_failed, connect, ip,
    member_list, simulate, try_add, wait_until_ready,
};

const ADVICE: &str = "older than 0.2.0. Upgrade all servers to 0.2.0 first";

struct GetReport;

impl Method for GetReport {
    const SERVICE: &'static str = "Cluster";
    const METHOD: &'static str = "Report";
    type Args = ();
    type Reply = String;
}

fn options(me: u32) -> wire::Options {
    let Members(members) = member_list(ALL).parse().unwrap();
    wire::Options::new("Sum", me, members)
}

/// Kills server `id`, and answers at its address with its last report, as 0.1.17 would send it.
fn replace_by_outdated(cluster: &mut Cluster, id: u8) -> wire::Endpoint {
    let client = wire::Endpoint::start(options(wire::CLIENT)).unwrap();
    let report = client.end(id.into()).call::<GetReport>(&()).unwrap();
    let mut fields: Map<String, Value> = serde_json::from_str(&report).unwrap();
    for newer in ["initial_state", "is_unused", "has_withdrawn"] {
        fields.remove(newer).unwrap();
    }
    let report = Value::Object(fields).to_string();
    cluster.kill(id);

    let node = Node::new(format!("outdated-{id}"));
    cluster.net.attach(&node, ip(id));
    node.enter(|| {
        let service = Service::new("Cluster").method::<GetReport>(move |()| report.clone());
        let endpoint = wire::Endpoint::start(options(id.into())).unwrap();
        endpoint.serve(Server::new().add(service));
        let listener = Listener::bind(&[SocketAddr::new(ip(id), SERVER_PORT)]).unwrap();
        endpoint.listen_on(listener).unwrap();
        endpoint
    })
}

#[test]
fn an_outdated_cluster_is_refused() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, 1);
        cluster.kill(1);
        let _outdated = [2, 3].map(|id| replace_by_outdated(cluster, id));

        cluster.serve(1, &format!("--cluster {}", member_list(ALL)));
        assert_failed(&cluster.wait_for_exit(1), EXIT_MISCONFIGURED, ADVICE);
        cluster.serve(4, &format!("--join {}", member_list(ALL)));
        assert_failed(&cluster.wait_for_exit(4), EXIT_MISCONFIGURED, ADVICE);

        assert_failed(&cluster.try_run("member", ALL, "remove 1"), EXIT_FAILED, ADVICE);
        assert_failed(&cluster.try_run("snapshot", ALL, ""), EXIT_FAILED, ADVICE);

        let client = connect(ALL);
        let text = client.explain(try_add(&client, 1).unwrap_err()).to_string();
        assert!(text.contains(ADVICE), "{text}");
    });
}

#[test]
fn one_outdated_server_does_not_stop_the_others() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, 1);
        let _outdated = replace_by_outdated(cluster, 1);

        assert_eq!(cluster.add(ALL, 1), 2);
        assert_eq!(cluster.run("member", ALL, "list").lines().count(), 3);
    });
}

/// Server 1 has missed the rollout of 0.2.0, and server 2 is the first to get this release.
#[test]
fn a_server_does_not_start_beside_an_outdated_one() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, 1);
        let outdated = replace_by_outdated(cluster, 1);

        cluster.kill(2);
        cluster.serve(2, &format!("--cluster {}", member_list(ALL)));
        let reason = format!("server 1: it runs a release {ADVICE}");
        assert_failed(&cluster.wait_for_exit(2), EXIT_MISCONFIGURED, &reason);

        outdated.stop();
        cluster.serve(2, &format!("--cluster {}", member_list(ALL)));
        wait_until_ready(2);
        assert_eq!(cluster.add(ALL, 1), 2);
    });
}
