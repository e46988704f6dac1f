//! One call of a client is executed at most once, whatever its library repeats.

use std::time::Duration;

use crate::servers::{Servers, etcdctl, is_installed, printed};

/// The leader has both writes in its log, and cannot tell their outcome.
#[test]
fn etcdctl_repeats_no_write_with_an_unknown_outcome() {
    if !is_installed("etcdctl") {
        return;
    }
    let servers = Servers::start(3);
    // On a busy machine, the leader may resign before the calls arrive.
    for round in 0..10 {
        let leader = servers.leader();
        let (address, followers) = (&servers.addresses[leader], [1, 2].map(|n| (leader + n) % 3));
        let (key, lock) = (format!("key-{round}"), format!("lock-{round}"));
        followers.iter().for_each(|follower| servers.signal(*follower, "STOP"));
        let put = etcdctl(address, &["put", &key, "x"], "");
        let take = format!("create(\"{lock}\") = \"0\"\n\nput {lock} me\n\n\n");
        let take = etcdctl(address, &["txn"], &take);
        labrt::sleep(Duration::from_millis(1500));
        followers.iter().for_each(|follower| servers.signal(*follower, "CONT"));
        let (put, take) = (printed(put), printed(take));
        servers.leader();
        assert!(servers.version(&key) <= 1, "written twice: {put}");
        assert!(!take.contains("FAILURE"), "nobody else has taken the lock: {take}");
        if put.contains("may or may not take effect") {
            assert!(put.contains("code = Unknown") && !put.contains("OK"), "{put}");
            return;
        }
    }
    panic!("no outcome was unknown");
}

/// Programs send their password also to a cluster for development.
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
