//! Part 3A of the editions 2018 to 2021: Put, Append and Get without snapshots. The same tests run
//! a second time with a limit that causes a snapshot after every command.
//!
//! Most tests run one scenario, [`generic`], in which clients append and read while the faults that
//! [`GenericTest`] selects occur. The harness checks their history for linearizability. Two
//! scenarios with fixed steps, [`one_key`] and [`one_partition`], follow the list of tests.

use tester::kv::append::{AppendHarness, check_concurrent_appends, element};
use tester::kv::{ELECTION_TIMEOUT, GenericTest};
use tester::lab_test;

use super::{generic, speed};
use crate::harness::Servers;
use crate::minority::MinorityCalls;

/// Defines two tests for each entry of the form `first_name, second_name: scenario(parameters);`.
/// Both run the scenario, and the second one passes the parameters through [`with_limit_1`].
macro_rules! tests_without_and_with_snapshots {
    ($($(#[$doc:meta])* $name:ident, $with_limit:ident: $run:ident($test:expr);)*) => {$(
        $(#[$doc])*
        #[test]
        fn $name() {
            lab_test!(|| $run(&$test));
        }

        $(#[$doc])*
        ///
        /// The Raft state may have only one byte, so there is a snapshot after every command, and
        /// the whole log is trimmed.
        #[test]
        fn $with_limit() {
            lab_test!(|| $run(&with_limit_1($test)));
        }
    )*};
}

/// Forces a snapshot after every command. No log is that small, so its size is not checked.
fn with_limit_1(test: GenericTest) -> GenericTest {
    GenericTest { max_raft_state: Some(1), slack: None, ..test }
}

fn generic_without_leaks(test: &GenericTest) {
    tester::forbid_leaks();
    generic(test);
}

fn one_client() -> GenericTest {
    GenericTest::new("3A")
}

fn many_clients() -> GenericTest {
    GenericTest { clients: 5, ..GenericTest::new("3A") }
}

tests_without_and_with_snapshots! {
    /// One client, no faults.
    basic_kv3a, basic_kvlimit1: generic(one_client());

    /// A thousand appends. Each takes less than a third of a heartbeat interval.
    speed_kv3a, speed_kvlimit1: speed(GenericTest { servers: 3, ..one_client() });

    /// Five clients.
    concurrent_kv3a, concurrent_kvlimit1: generic(many_clients());

    /// Five clients over a network that loses requests and replies.
    unreliable_kv3a, unreliable_kvlimit1:
        generic(GenericTest { reliable: false, ..many_clients() });

    /// Five clients append to one key over a lossy network.
    unreliable_one_key_kv3a, unreliable_one_key_kvlimit1:
        one_key(GenericTest { servers: 3, reliable: false, ..many_clients() });

    /// The majority makes progress, and the minority does not. Its requests complete after the
    /// partition has healed.
    one_partition_kv3a, one_partition_kvlimit1: one_partition(one_client());

    /// One client while partitions come and go.
    many_partitions_one_client_kv3a, many_partitions_one_client_kvlimit1:
        generic(GenericTest { partitions: true, ..one_client() });

    /// Five clients while partitions come and go.
    many_partitions_many_clients_kv3a, many_partitions_many_clients_kvlimit1:
        generic(GenericTest { partitions: true, ..many_clients() });

    /// One client, all servers restarted three times.
    persist_one_client_kv3a, persist_one_client_kvlimit1:
        generic_without_leaks(GenericTest { crash: true, ..one_client() });

    /// Five clients, all servers restarted three times.
    persist_concurrent_kv3a, persist_concurrent_kvlimit1:
        generic(GenericTest { crash: true, ..many_clients() });

    /// Restarts over a lossy network, so the servers must recognise retries after a restart.
    persist_concurrent_unreliable_kv3a, persist_concurrent_unreliable_kvlimit1:
        generic(GenericTest { crash: true, reliable: false, ..many_clients() });

    /// Restarts and partitions.
    persist_partition_kv3a, persist_partition_kvlimit1:
        generic(GenericTest { crash: true, partitions: true, ..many_clients() });

    /// Restarts and partitions over a lossy network.
    persist_partition_unreliable_kv3a, persist_partition_unreliable_kvlimit1:
        generic(GenericTest { crash: true, partitions: true, reliable: false, ..many_clients() });

    /// All faults at once, with fifteen clients on fifteen keys of seven servers.
    persist_partition_unreliable_linearizable_kv3a,
    persist_partition_unreliable_linearizable_kvlimit1:
        generic(GenericTest {
            clients: 15,
            servers: 7,
            crash: true,
            partitions: true,
            reliable: false,
            random_keys: true,
            ..one_client()
        });
}

/// Clients append to the same key concurrently. The value must hold each Append once, and those of
/// each client in order.
fn one_key(test: &GenericTest) {
    const APPENDS: usize = 10;

    let (harness, _) = Servers::of(test).set_up();
    harness.cluster().begin("Test: concurrent append to same key, unreliable (3A)");
    let clerk = harness.make_clerk();
    harness.put(&clerk, "k", "");

    // Each `element` is a unique text, and here they all have the same length.
    let clients = harness.spawn_clients(test.clients, {
        let harness = harness.clone();
        move |me, clerk| {
            for number in 0..APPENDS {
                harness.append(clerk, "k", &element(me, number));
            }
        }
    });
    for client in clients {
        AppendHarness::join(client);
    }

    let value = harness.get(&clerk, "k");
    check_concurrent_appends(&value, &vec![APPENDS; test.clients]);
    if value.len() != test.clients * APPENDS * element(0, 0).len() {
        tester::safety::violation!("the value has more than the clients have appended: {value}");
    }
    harness.cleanup();
}

/// Puts the leader into a minority, and makes calls on both sides before the partition heals. The
/// values 13 to 16 are written in this order, but 15 waits in the minority and takes effect last.
fn one_partition(test: &GenericTest) {
    const KEY: &str = "1";

    let (harness, replicas) = Servers::of(test).set_up();
    let group = harness.cluster().group(0);
    let clerk = harness.make_clerk();
    harness.put(&clerk, KEY, "13");

    harness.cluster().begin("Test: progress in majority (3A)");
    let (majority, minority) = group.make_partition(replicas.leader());
    group.partition(&majority, &minority);
    let majority_clerk = harness.make_clerk_to(&majority);
    let minority_writer = harness.make_clerk_to(&minority);
    let minority_reader = harness.make_clerk_to(&minority);
    harness.put(&majority_clerk, KEY, "14");
    harness.check(&majority_clerk, KEY, "14");
    harness.cluster().end();

    harness.cluster().begin("Test: no progress in minority (3A)");
    let put = {
        let harness = harness.clone();
        let clerk = minority_writer.clone();
        move || harness.put(&clerk, KEY, "15")
    };
    let get = {
        let harness = harness.clone();
        let clerk = minority_reader.clone();
        move || harness.get(&clerk, KEY)
    };
    let minority_calls = MinorityCalls::start(put, get);
    minority_calls.check_blocked();

    // The majority is not affected by the Put that waits in the minority.
    harness.check(&majority_clerk, KEY, "14");
    harness.put(&majority_clerk, KEY, "16");
    harness.check(&majority_clerk, KEY, "16");
    harness.cluster().end();

    harness.cluster().begin("Test: completion after heal (3A)");
    group.connect_all();
    minority_writer.client().connect_all();
    minority_reader.client().connect_all();
    labrt::sleep(ELECTION_TIMEOUT);
    minority_calls.expect_completion();

    // The delayed Put is executed after the one that overtook it, and only once.
    harness.check(&clerk, KEY, "15");
    harness.cleanup();
}
