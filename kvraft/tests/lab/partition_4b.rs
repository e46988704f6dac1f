//! Part 4B: during a partition, only the side with a majority of the servers may answer.
//!
//! The first test stages one partition step by step. The others use the course's common scenario
//! ([`GenericTest`]), which partitions the servers at random and checks the clients' history.

use kvapi::Version;
use tester::kv::{ELECTION_TIMEOUT, GenericTest};
use tester::lab_test;

use crate::harness::{generic, many_clients, set_up};
use crate::minority::MinorityCalls;

/// The majority makes progress, and the minority does not. Its requests complete after the
/// partition has healed. The values are those of the course's test:
///
/// ```text
///                     partition                     heal
///   majority   Put 13     │  Put 14          Put 16   │
///   minority              │          Put 15 ─ waits ──┼─▶ takes effect
/// ```
///
/// `put_at_least_once` retries with later versions until it succeeds, and returns the new version.
#[test]
fn one_partition_4b() {
    const KEY: &str = "1";

    lab_test!(|| {
        let (harness, replicas) = set_up(&GenericTest {
            clients: 0,
            reliable: false,
            ..GenericTest::new("4B progress in majority")
        });
        let group = harness.cluster().group(0);
        let clerk = harness.make_clerk();
        let initial_version = harness.put_at_least_once(&clerk, KEY, "13", Version::ZERO);

        // The leader ends up in the minority, so the majority has to elect a new one.
        let (majority, minority) = group.make_partition(replicas.leader());
        group.partition(&majority, &minority);
        let majority_clerk = harness.make_clerk_to(&majority);
        let minority_writer = harness.make_clerk_to(&minority);
        let minority_reader = harness.make_clerk_to(&minority);
        let partitioned_version =
            harness.put_at_least_once(&majority_clerk, KEY, "14", initial_version);
        harness.check_get(&majority_clerk, KEY, "14", partitioned_version);
        harness.cluster().end();

        harness.cluster().begin("Test: no progress in minority (4B)");
        let put = {
            let harness = harness.clone();
            let clerk = minority_writer.clone();
            move || harness.put_at_least_once(&clerk, KEY, "15", partitioned_version)
        };
        let get = {
            let harness = harness.clone();
            let clerk = minority_reader.clone();
            move || harness.get(&clerk, KEY)
        };
        let minority_calls = MinorityCalls::start(put, get);
        minority_calls.check_blocked();

        // The majority is not affected by the Put that waits in the minority.
        harness.check_get(&majority_clerk, KEY, "14", partitioned_version);
        let overtaking_version =
            harness.put_at_least_once(&majority_clerk, KEY, "16", partitioned_version);
        harness.check_get(&majority_clerk, KEY, "16", overtaking_version);
        harness.cluster().end();

        harness.cluster().begin("Test: completion after heal (4B)");
        group.connect_all();
        minority_writer.client().connect_all();
        minority_reader.client().connect_all();
        labrt::sleep(ELECTION_TIMEOUT);
        let healed_version = minority_calls.expect_completion();

        // The delayed Put takes effect after the one that overtook it.
        harness.check_get(&clerk, KEY, "15", healed_version);
        harness.check_porcupine();
        harness.cleanup();
    });
}

/// One client while partitions come and go.
#[test]
fn many_partitions_one_client_4b() {
    lab_test!(|| generic(&GenericTest {
        partitions: true,
        ..GenericTest::new("4B partitions, one client")
    }));
}

/// Five clients while partitions come and go.
#[test]
fn many_partitions_many_clients_4b() {
    lab_test!(|| generic(&GenericTest {
        partitions: true,
        ..many_clients("4B partitions, many clients (4B)")
    }));
}
