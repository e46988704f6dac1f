//! Calls over gRPC, mostly from `etcdctl`. Above all, a call is executed at most once, whatever
//! the client's library retries.

use std::time::Duration;

use rig::is_installed;

use crate::http2::{self, field};
use crate::servers::{Servers, etcdctl, printed, wait_until};

/// Longer than a leader keeps leading without hearing from a majority.
const FOLLOWER_PAUSE: Duration = Duration::from_millis(1500);

/// What `etcdctl` has printed for two concurrent writes.
struct Outputs {
    put: String,
    take_lock: String,
}

/// Puts `key` and creates `lock` while both followers are paused. The leader logs both writes, but
/// steps down before it can tell their outcome.
fn write_while_followers_pause(servers: &Servers, key: &str, lock: &str) -> Outputs {
    let leader = servers.wait_for_leader();
    let address = &servers.addresses[leader];
    let signal_followers = |signal| {
        for offset in [1, 2] {
            servers.signal((leader + offset) % 3, signal);
        }
    };
    // `etcdctl txn` reads a comparison and two branches, each ending with an empty line.
    let create_if_absent = format!("create(\"{lock}\") = \"0\"\n\nput {lock} me\n\n\n");

    signal_followers("STOP");
    let put = etcdctl(address, &["put", key, "x"], "");
    let take_lock = etcdctl(address, &["txn"], &create_if_absent);
    labrt::sleep(FOLLOWER_PAUSE);
    signal_followers("CONT");
    Outputs { put: printed(put), take_lock: printed(take_lock) }
}

/// A repeated put would give its key version 2, and a repeated transaction would find its own lock.
#[test]
fn etcdctl_repeats_no_write_with_an_unknown_outcome() {
    if !is_installed("etcdctl") {
        return;
    }
    let servers = Servers::start(3);

    // On a busy machine, the leader may step down before the calls arrive.
    for round in 0..10 {
        let key = format!("key-{round}");
        let lock = format!("lock-{round}");
        let Outputs { put, take_lock } = write_while_followers_pause(&servers, &key, &lock);

        servers.wait_for_leader();
        assert!(servers.version(&key) <= 1, "written twice: {put}");
        assert!(!take_lock.contains("FAILURE"), "nobody else has taken the lock: {take_lock}");
        if put.contains("may or may not take effect") {
            assert!(put.contains("code = Unknown") && !put.contains("OK"), "{put}");
            return;
        }
    }
    panic!("no outcome was unknown");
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
