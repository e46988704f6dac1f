//! Membership changes through etcd's API, on real servers with the ids 1 to 3.
//!
//! In this API, the cluster chooses a new member's id. The member begins as a *learner*, which
//! receives the log but does not vote until it is promoted.

use std::process::Command;

use kvd::client::{Client, Error};
use serde_json::json;

use crate::fixed_ports::{Servers, TIMEOUT};

/// `etcdctl member …`, and the errors by which other clients of etcd recognise a problem.
#[test]
fn etcd_changes_members() {
    let servers = Servers::start();
    let mut client = Client::new(servers.running_addresses(), TIMEOUT);
    let mut call = |verb: &str, body| client.call(&format!("/v3/cluster/member/{verb}"), &body);
    let url = |id: usize| format!("http://{}", servers.addresses[id]);

    let added = call("add", json!({ "peerURLs": [url(4)] })).unwrap();
    let expected = json!({
        "ID": "4", "name": "4", "peerURLs": [url(4)], "clientURLs": [url(4)], "isLearner": true
    });
    assert_eq!((&added["member"], &added["members"][3]), (&expected, &expected));

    for (verb, body, error) in [
        ("add", json!({ "peerURLs": [url(1)] }), "Peer URLs already exists"),
        ("add", json!({ "peerURLs": ["4"] }), "given member URLs are invalid"),
        ("promote", json!({ "ID": "1" }), "can only promote a learner member"),
        (
            "promote",
            json!({ "ID": "4" }),
            "can only promote a learner member which is in sync with leader",
        ),
        ("promote", json!({ "ID": "9" }), "member not found"),
        ("remove", json!({ "ID": "9" }), "member not found"),
        ("update", json!({ "ID": "9", "peerURLs": [url(5)] }), "member not found"),
    ] {
        match call(verb, body) {
            Err(Error::Rejected(text)) => assert_eq!(text, format!("etcdserver: {error}")),
            other => panic!("{verb}: {other:?}"),
        }
    }

    servers.run(4);
    change_members_with_etcdctl(&servers);
}

/// Promotes the learner 4, and adds, moves and removes a server 5.
fn change_members_with_etcdctl(servers: &Servers) {
    if etcdctl(servers, "version").is_none() {
        return; // it is not installed
    }

    // The promotion fails until the learner has caught up.
    let output = servers.wait_for("a promotion", || etcdctl(servers, "member promote 4"));
    assert_confirms(&output, 4, "promoted");

    let add = format!("member add five --peer-urls http://{}", servers.addresses[5]);
    assert_confirms(&etcdctl(servers, &add).unwrap(), 5, "added");
    let update = format!("member update 5 --peer-urls http://{}", servers.addresses[6]);
    assert_confirms(&etcdctl(servers, &update).unwrap(), 5, "updated");
    assert_confirms(&etcdctl(servers, "member remove 5").unwrap(), 5, "removed");

    let list = etcdctl(servers, "member list").unwrap();
    assert_eq!(list.lines().count(), 4, "{list}");
}

/// Runs `etcdctl` against the running servers. Returns its output, or `None` if it fails.
fn etcdctl(servers: &Servers, arguments: &str) -> Option<String> {
    let output = Command::new("etcdctl")
        .args(["--endpoints", &servers.running_addresses().join(",")])
        .args(arguments.split(' '))
        .output()
        .ok()?;
    output.status.success().then(|| String::from_utf8_lossy_owned(output.stdout))
}

/// Checks the line with which `etcdctl` confirms a change. It pads the id to 16 columns.
#[track_caller]
fn assert_confirms(output: &str, id: usize, change: &str) {
    assert!(output.starts_with(&format!("Member {id:16} {change}")), "{output}");
}
