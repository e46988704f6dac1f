//! Part 3B of the editions 2018 to 2021: Put, Append and Get with a limit for the saved Raft state.
//!
//! Servers must replace their logs with snapshots to stay near the limit. Most tests run one
//! scenario, [`generic`], in which clients append and read while the faults that [`GenericTest`]
//! selects occur. The harness records every operation, and checks the history for linearizability.

use tester::kv::append::AppendHarness;
use tester::kv::{ELECTION_TIMEOUT, GenericTest};
use tester::lab_test;

use super::{generic, speed};
use crate::harness::{MAX_RAFT_STATE, Servers};

/// When it is checked, the saved Raft state may exceed its limit by this factor.
const SLACK_FACTOR: usize = 8;

/// The course's generous bound for a snapshot that holds one short key and one clerk.
const MAX_SNAPSHOT_BYTES: usize = 500;

/// The parameters that these tests start from: one client, and five servers that take snapshots.
fn with_snapshots() -> GenericTest {
    GenericTest { max_raft_state: Some(MAX_RAFT_STATE), ..GenericTest::new("3B") }
}

/// Fails the test if any server's saved Raft state is far beyond the limit.
fn check_log_size(harness: &AppendHarness) {
    let size = harness.cluster().group(0).log_size();
    let bound = SLACK_FACTOR * MAX_RAFT_STATE;
    assert!(size <= bound, "logs were not trimmed ({size} > {SLACK_FACTOR}*{MAX_RAFT_STATE})");
}

/// A server that was cut off receives the state as a snapshot, and answers requests from it.
#[test]
fn snapshot_rpc_kv3b() {
    /// These Puts write the keys "0" to "49", each with itself as the value.
    const MISSED_PUTS: usize = 50;

    lab_test!(|| {
        let (harness, _) = Servers::of(&GenericTest { servers: 3, ..with_snapshots() }).set_up();
        let group = harness.cluster().group(0);
        let clerk = harness.make_clerk();
        harness.cluster().begin("Test: InstallSnapshot RPC (3B)");
        harness.put(&clerk, "a", "A");
        harness.check(&clerk, "a", "A");

        // S2 misses so many Puts that the others discard the entries which it lacks.
        group.partition(&[0, 1], &[2]);
        let majority_clerk = harness.make_clerk_to(&[0, 1]);
        for key in (0..MISSED_PUTS).map(|number| number.to_string()) {
            harness.put(&majority_clerk, &key, &key);
        }
        labrt::sleep(ELECTION_TIMEOUT);
        harness.put(&majority_clerk, "b", "B");
        check_log_size(&harness);

        // Now the majority needs the server that lags behind, and only a snapshot can bring it up
        // to date.
        group.partition(&[0, 2], &[1]);
        let majority_clerk = harness.make_clerk_to(&[0, 2]);
        harness.put(&majority_clerk, "c", "C");
        harness.put(&majority_clerk, "d", "D");
        for (key, value) in [("a", "A"), ("b", "B"), ("1", "1"), ("49", "49")] {
            harness.check(&majority_clerk, key, value);
        }

        // Now all servers are connected again.
        group.partition(&[0, 1, 2], &[]);
        harness.put(&clerk, "e", "E");
        for (key, value) in [("c", "C"), ("e", "E"), ("1", "1")] {
            harness.check(&clerk, key, value);
        }
        harness.cleanup();
    });
}

/// Neither the log nor the snapshots grow with the number of operations.
#[test]
fn snapshot_size_kv3b() {
    const ROUNDS: usize = 200;

    lab_test!(|| {
        let (harness, _) = Servers::of(&GenericTest { servers: 3, ..with_snapshots() }).set_up();
        let clerk = harness.make_clerk();
        harness.cluster().begin("Test: snapshot size is reasonable (3B)");

        // These operations fill the log many times, while the state stays the same size.
        for _ in 0..ROUNDS {
            for value in ["0", "1"] {
                harness.put(&clerk, "x", value);
                harness.check(&clerk, "x", value);
            }
        }

        check_log_size(&harness);
        harness.cluster().group(0).check_snapshot_size(MAX_SNAPSHOT_BYTES);
        harness.cleanup();
    });
}

/// Snapshots do not slow down a client that makes a thousand Appends.
#[test]
fn speed_kv3b() {
    lab_test!(|| speed(&GenericTest { servers: 3, ..with_snapshots() }));
}

/// One client's writes survive three restarts of all servers from their snapshots.
#[test]
fn snapshot_recover_kv3b() {
    lab_test!(|| {
        tester::forbid_leaks();
        generic(&GenericTest { crash: true, ..with_snapshots() });
    });
}

/// The writes of twenty concurrent clients survive restarts from snapshots.
#[test]
fn snapshot_recover_many_clients_kv3b() {
    lab_test!(|| generic(&GenericTest { clients: 20, crash: true, ..with_snapshots() }));
}

/// Five clients retry over a lossy network, and no write is executed twice.
#[test]
fn snapshot_unreliable_kv3b() {
    lab_test!(|| generic(&GenericTest { clients: 5, reliable: false, ..with_snapshots() }));
}

/// Retries over a lossy network are still recognised after a restart from a snapshot.
#[test]
fn snapshot_unreliable_recover_kv3b() {
    lab_test!(|| generic(&GenericTest {
        clients: 5,
        reliable: false,
        crash: true,
        ..with_snapshots()
    }));
}

/// Partitions are added, so that servers also have to install their leader's snapshot.
#[test]
fn snapshot_unreliable_recover_concurrent_partition_kv3b() {
    lab_test!(|| generic(&GenericTest {
        clients: 5,
        reliable: false,
        crash: true,
        partitions: true,
        ..with_snapshots()
    }));
}

/// Fifteen clients share fifteen keys on seven servers, through losses, restarts and partitions.
#[test]
fn snapshot_unreliable_recover_concurrent_partition_linearizable_kv3b() {
    lab_test!(|| generic(&GenericTest {
        clients: 15,
        servers: 7,
        reliable: false,
        crash: true,
        partitions: true,
        random_keys: true,
        ..with_snapshots()
    }));
}
