//! Part 4B: restarts, alone and together with other faults.
//!
//! Each test runs the course's common scenario ([`GenericTest`]), in which all servers restart
//! three times. There are no snapshots, so a server rebuilds its state by replaying its log. The
//! titles are the course's, including their stray spaces.

use tester::kv::GenericTest;
use tester::lab_test;

use crate::harness::{generic, many_clients};

/// A single client's acknowledged Puts survive the restarts.
#[test]
fn persist_one_client_4b() {
    lab_test!(|| generic(&GenericTest {
        crash: true,
        ..GenericTest::new("4B restarts, one client 4B ")
    }));
}

/// Five clients compete for one key, whose version must count their Puts across the restarts.
#[test]
fn persist_concurrent_4b() {
    lab_test!(|| generic(&GenericTest {
        crash: true,
        ..many_clients("4B restarts, many clients")
    }));
}

/// The network also loses messages, so the replayed log contains retried Puts.
#[test]
fn persist_concurrent_unreliable_4b() {
    lab_test!(|| generic(&GenericTest {
        crash: true,
        reliable: false,
        ..many_clients("4B restarts, many clients ")
    }));
}

/// Partitions come and go, so servers may restart with logs that differ.
#[test]
fn persist_partition_4b() {
    lab_test!(|| generic(&GenericTest {
        crash: true,
        partitions: true,
        ..many_clients("4B restarts, partitions, many clients")
    }));
}

/// Restarts and partitions over a lossy network.
#[test]
fn persist_partition_unreliable_4b() {
    lab_test!(|| generic(&GenericTest {
        crash: true,
        partitions: true,
        reliable: false,
        ..many_clients("4B restarts, partitions, many clients")
    }));
}

/// All faults at once, with fifteen clients on a hundred keys of seven servers.
#[test]
fn persist_partition_unreliable_linearizable_4b() {
    lab_test!(|| generic(&GenericTest {
        clients: 15,
        servers: 7,
        crash: true,
        partitions: true,
        reliable: false,
        random_keys: true,
        ..GenericTest::new("4B restarts, partitions, random keys, many clients")
    }));
}
