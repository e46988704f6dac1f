//! Part 4C: the key/value service with a limit for the saved Raft state.
//!
//! Servers must replace their logs with snapshots to stay near the limit. Most tests run one
//! scenario with different parameters, which [`GenericTest`] describes.

mod slow_follower;

use std::time::Duration;

use kvapi::Version;
use tester::kv::{GenericTest, KvHarness};
use tester::lab_test;

use crate::harness::{MAX_RAFT_STATE, generic, set_up, speed};

/// The parameters that these tests start from: one client, and five servers that take snapshots.
fn with_snapshots(part: &'static str) -> GenericTest {
    GenericTest { max_raft_state: Some(MAX_RAFT_STATE), ..GenericTest::new(part) }
}

/// At the checks, the saved Raft state may be larger than its limit by this factor.
const SLACK: usize = 8;

/// The course's generous bound for a snapshot that holds one short key.
const MAX_SNAPSHOT_BYTES: usize = 500;

/// Fails the test if any server's saved Raft state stays far beyond the limit.
fn check_log_size(harness: &KvHarness) {
    let group = harness.cluster().group(0);
    if group.log_size() > SLACK * MAX_RAFT_STATE {
        labrt::sleep(Duration::from_secs(1)); // snapshots may have a task of their own
    }

    let size = group.log_size();
    assert!(
        size <= SLACK * MAX_RAFT_STATE,
        "logs were not trimmed ({size} > {SLACK}*{MAX_RAFT_STATE})"
    );
}

/// A server that was cut off receives the state as a snapshot, and answers requests from it.
#[test]
fn snapshot_rpc_4c() {
    lab_test!(|| {
        let (harness, _) =
            set_up(&GenericTest { clients: 0, servers: 3, ..with_snapshots("4C SnapshotsRPC") });
        let group = harness.cluster().group(0);
        harness.cluster().begin("Test: InstallSnapshot RPC (4C)");
        let clerk = harness.make_clerk();
        let version_a = harness.put_at_least_once(&clerk, "a", "A", Version::ZERO);
        harness.check_get(&clerk, "a", "A", version_a);

        // S2 misses so many Puts that the others discard the entries which it lacks.
        group.partition(&[0, 1], &[2]);
        let mut versions = Vec::new();
        let version_b = {
            let majority_clerk = harness.make_clerk_to(&[0, 1]);
            for key in (0..50).map(|number| number.to_string()) {
                versions.push(harness.put_at_least_once(
                    &majority_clerk,
                    &key,
                    &key,
                    Version::ZERO,
                ));
            }
            labrt::sleep(Duration::from_secs(1));
            harness.put_at_least_once(&majority_clerk, "b", "B", Version::ZERO)
        };
        check_log_size(&harness);

        // Now the majority needs the server that lags behind, and only a snapshot can bring it up
        // to date.
        group.partition(&[0, 2], &[1]);
        let version_c = {
            let majority_clerk = harness.make_clerk_to(&[0, 2]);
            let version_c = harness.put_at_least_once(&majority_clerk, "c", "C", Version::ZERO);
            harness.put_at_least_once(&majority_clerk, "d", "D", Version::ZERO);
            harness.check_get(&majority_clerk, "a", "A", version_a);
            harness.check_get(&majority_clerk, "b", "B", version_b);
            harness.check_get(&majority_clerk, "1", "1", versions[1]);
            harness.check_get(&majority_clerk, "49", "49", versions[49]);
            version_c
        };

        // Now all servers are connected again.
        group.partition(&[0, 1, 2], &[]);
        let version_e = harness.put_at_least_once(&clerk, "e", "E", Version::ZERO);
        harness.check_get(&clerk, "c", "C", version_c);
        harness.check_get(&clerk, "e", "E", version_e);
        harness.check_get(&clerk, "1", "1", versions[1]);
        harness.check_porcupine();
        harness.cleanup();
    });
}

/// Neither the log nor the snapshots grow with the number of operations.
#[test]
fn snapshot_size_4c() {
    lab_test!(|| {
        let (harness, _) = set_up(&GenericTest {
            clients: 0,
            servers: 3,
            ..with_snapshots("4C snapshot size is reasonable")
        });
        let clerk = harness.make_clerk();

        // These operations fill the log many times, while the state stays the same size.
        let mut version = Version::ZERO;
        for _ in 0..200 {
            for value in ["0", "1"] {
                version = harness.put_at_least_once(&clerk, "x", value, version);
                harness.check_get(&clerk, "x", value, version);
            }
        }

        check_log_size(&harness);
        harness.cluster().group(0).check_snapshot_size(MAX_SNAPSHOT_BYTES);
        harness.check_porcupine();
        harness.cleanup();
    });
}

/// Snapshots do not slow down a client that makes a thousand Puts.
#[test]
fn speed_4c() {
    lab_test!(|| speed(&GenericTest { servers: 3, ..with_snapshots("4C speed") }));
}

/// One client's Puts survive three restarts of all servers from their snapshots.
#[test]
fn snapshot_recover_4c() {
    lab_test!(|| generic(&GenericTest {
        crash: true,
        ..with_snapshots("4C restarts, snapshots, one client")
    }));
}

/// The Puts of twenty concurrent clients survive the same restarts.
#[test]
fn snapshot_recover_many_clients_4c() {
    lab_test!(|| generic(&GenericTest {
        clients: 20,
        crash: true,
        ..with_snapshots("4C restarts, snapshots, many clients ")
    }));
}

/// Five clients retry over a lossy network while the servers take snapshots.
#[test]
fn snapshot_unreliable_4c() {
    lab_test!(|| generic(&GenericTest {
        clients: 5,
        reliable: false,
        ..with_snapshots("4C unreliable net, snapshots, many clients")
    }));
}

/// The network loses messages, and the servers restart from their snapshots.
#[test]
fn snapshot_unreliable_recover_4c() {
    lab_test!(|| generic(&GenericTest {
        clients: 5,
        reliable: false,
        crash: true,
        ..with_snapshots("4C unreliable net, restarts, snapshots, many clients")
    }));
}

/// Partitions are added, so that servers also have to install their leader's snapshot.
#[test]
fn snapshot_unreliable_recover_concurrent_partition_4c() {
    lab_test!(|| generic(&GenericTest {
        clients: 5,
        reliable: false,
        crash: true,
        partitions: true,
        ..with_snapshots("4C unreliable net, restarts, partitions, snapshots, many clients")
    }));
}

/// All faults at once, with fifteen clients on a hundred keys of seven servers.
#[test]
fn snapshot_unreliable_recover_concurrent_partition_linearizable_4c() {
    lab_test!(|| generic(&GenericTest {
        clients: 15,
        servers: 7,
        reliable: false,
        crash: true,
        partitions: true,
        random_keys: true,
        ..with_snapshots(
            "4C unreliable net, restarts, partitions, snapshots, random keys, many clients"
        )
    }));
}
