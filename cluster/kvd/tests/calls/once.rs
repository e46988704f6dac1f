//! Calls over gRPC, mostly from `etcdctl`. Above all, a call is executed at most once, whatever
//! the client's library retries.

use std::time::Duration;

use rig::{Proxy, is_installed};

use crate::http2::{self, field};
use crate::servers::{Servers, etcdctl, printed, wait_until};

/// Runs `etcdctl` for a write to `key`, and returns what it has printed. The leader logs the write,
/// but the very message that carries it cuts the leader off, so it cannot tell the outcome. The
/// message arrives after `etcdctl` has ended.
fn write_and_cut_off(
    servers: &Servers,
    proxies: &[Proxy],
    key: &str,
    words: &[&str],
    input: &str,
) -> String {
    let leader = servers.wait_for_leader();
    for proxy in proxies {
        proxy.cut_at(key);
    }
    let output = printed(etcdctl(&servers.addresses[leader], words, input));

    for proxy in proxies {
        proxy.heal();
    }
    servers.wait_for_leader();
    output
}

/// etcd's clients repeat a call that is `Unavailable`. A repeated put could give its key version 2,
/// and a repeated transaction could find its own lock.
#[test]
fn etcdctl_repeats_no_write_with_an_unknown_outcome() {
    if !is_installed("etcdctl") {
        return;
    }
    let proxies = [Proxy::start(), Proxy::start(), Proxy::start()];
    let servers = Servers::start_behind(&proxies);

    // `etcdctl txn` reads a comparison and two branches, each ending with an empty line.
    let create_if_absent = "create(\"the-lock\") = \"0\"\n\nput the-lock me\n\n\n";
    let put: &[&str] = &["put", "the-key", "x"];
    for (key, words, input) in [("the-key", put, ""), ("the-lock", &["txn"], create_if_absent)] {
        let output = write_and_cut_off(&servers, &proxies, key, words, input);
        assert!(output.contains("may or may not take effect"), "{output}");
        assert!(output.contains("code = Unknown") && !output.contains("OK"), "{output}");
        assert!(servers.version(key) <= 1, "written twice: {output}");
    }
}

/// Programs send their password even to a development cluster that needs none.
#[test]
fn a_password_does_not_disturb_a_cluster_without_a_token() {
    if !is_installed("etcdctl") {
        return;
    }
    let servers = Servers::start(1);
    let put = etcdctl(&servers.addresses[0], &["--user", "app:secret", "put", "k", "v"], "");
    assert!(printed(put).starts_with("OK"));
    assert_eq!(servers.version("k"), 1);
}

/// A follower is stopped while its call waits for a slow leader.
#[test]
fn an_orderly_stop_finishes_open_grpc_calls() {
    let servers = Servers::start(3);
    let leader = servers.wait_for_leader();
    let follower = (leader + 1) % 3;

    servers.signal(leader, "STOP");
    let stream = servers.send(follower, http2::calls("KV/Put", &field(http2::KEY_TAG, b"k"), 1));
    wait_until("the call", || servers.metrics(follower).contains("kvd_grpc_calls_total 1"));

    servers.signal(follower, "TERM");
    servers.rig.wait_until("the stop begins", || servers.log(follower).contains("stopping"));

    // A server that did not wait for its calls would exit during this pause.
    labrt::sleep(Duration::from_millis(400));
    servers.signal(leader, "CONT");
    assert_eq!(http2::read_answers(stream, 1).len(), 1, "the connection closed before the answer");
}

#[test]
fn etcdctl_reports_a_refused_watch() {
    if !is_installed("etcdctl") {
        return;
    }
    let servers = Servers::start(1);
    let watch = printed(etcdctl(&servers.addresses[0], &["watch", "k"], ""));
    assert!(watch.contains("kvd does not support etcdserverpb.Watch/Watch"), "{watch}");
}
