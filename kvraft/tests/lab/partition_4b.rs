//! Part 4B: during a partition, only the side with a majority of the servers may answer.
//!
//! The first test stages one partition step by step. The others use the course's common scenario
//! ([`GenericTest`]), which partitions the servers at random and checks the clients' history.

use std::time::Duration;

use kvapi::Version;
use tester::kv::{ELECTION_TIMEOUT, GenericTest};
use tester::lab_test;

use crate::harness::{generic, many_clients, set_up};

/// How long the calls in the minority are watched, during which they must not return.
const MINORITY_WAIT: Duration = Duration::from_secs(1);

/// The time that they get to return, after the partition has healed and an election has passed.
const COMPLETION_TIME: Duration = Duration::from_secs(3);

/// The majority makes progress, and the minority does not. Its requests complete after the
/// partition has healed.
#[test]
fn one_partition_4b() {
    lab_test!(|| {
        let (harness, replicas) = set_up(&GenericTest {
            clients: 0,
            reliable: false,
            ..GenericTest::new("4B progress in majority")
        });
        let group = harness.cluster().group(0);
        let clerk = harness.make_clerk();
        let initial_version = harness.put_at_least_once(&clerk, "1", "13", Version::ZERO);

        // The leader ends up in the minority, so the majority has to elect a new one.
        let (majority, minority) = group.make_partition(replicas.leader());
        group.partition(&majority, &minority);
        let majority_clerk = harness.make_clerk_to(&majority);
        let minority_writer = harness.make_clerk_to(&minority);
        let minority_reader = harness.make_clerk_to(&minority);
        let partitioned_version =
            harness.put_at_least_once(&majority_clerk, "1", "14", initial_version);
        harness.check_get(&majority_clerk, "1", "14", partitioned_version);
        harness.cluster().end();

        harness.cluster().begin("Test: no progress in minority (4B)");
        let (put_done, put_result) = labrt::oneshot::channel();
        let (get_done, get_result) = labrt::oneshot::channel();
        tester::spawn({
            let harness = harness.clone();
            let clerk = minority_writer.clone();
            move || {
                let _ = put_done.send(harness.put_at_least_once(
                    &clerk,
                    "1",
                    "15",
                    partitioned_version,
                ));
            }
        });
        tester::spawn({
            let harness = harness.clone();
            let clerk = minority_reader.clone();
            move || {
                let _ = get_done.send(harness.get(&clerk, "1"));
            }
        });
        let early = put_result.recv_timeout(MINORITY_WAIT);
        assert!(early.is_err(), "a Put in the minority completed");
        assert!(get_result.try_recv().is_err(), "a Get in the minority completed");

        // The majority is not affected by the Put that waits in the minority.
        harness.check_get(&majority_clerk, "1", "14", partitioned_version);
        let overtaking_version =
            harness.put_at_least_once(&majority_clerk, "1", "16", partitioned_version);
        harness.check_get(&majority_clerk, "1", "16", overtaking_version);
        harness.cluster().end();

        harness.cluster().begin("Test: completion after heal (4B)");
        group.connect_all();
        minority_writer.client().connect_all();
        minority_reader.client().connect_all();
        labrt::sleep(ELECTION_TIMEOUT);
        let Ok(healed_version) = put_result.recv_timeout(COMPLETION_TIME) else {
            panic!("the Put did not complete within 3 s after the partition healed");
        };
        // The course's test checks the Get only once and continues. This one also gives it 3 s.
        let got = get_result.recv_timeout(COMPLETION_TIME);
        assert!(got.is_ok(), "the Get did not complete within 3 s after the partition healed");

        // The delayed Put takes effect after the one that overtook it.
        harness.check_get(&clerk, "1", "15", healed_version);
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
