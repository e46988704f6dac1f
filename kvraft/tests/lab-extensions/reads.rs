//! Gets without log entries, in both services. They must be linearizable whatever happens to the
//! leader, and never return old data.
//!
//! With [`Reads::ReadIndex`], a leader answers from its own state once a majority has confirmed its
//! leadership (§8 of the Raft paper). A server's state could be stale in three cases, each of which
//! has a test here:
//!
//! 1. It has just been elected, and does not know yet which entries are committed.
//! 2. It has been deposed without noticing.
//! 3. It is a follower.
//!
//! `harness.check` reads a key through a clerk, whereas `replicas` bypasses the network.

use std::time::Duration;

use kvapi::Clerk as _;
use kvraft::{Reads, append};
use tester::kv::GenericTest;
use tester::{Client, ServerName, assert_eq, lab_test};

use crate::harness::{MAX_RAFT_STATE, Servers};

/// A timeout that no read of these tests reaches.
const LONG_TIMEOUT: Duration = Duration::from_mins(1);

// ---- Ordinary workloads ----

/// Runs the course's common scenario on the append service, with Gets that bypass the log.
fn run_with_read_index(test: &GenericTest) {
    let (harness, _replicas) = Servers::of(test).set_up_reading(Reads::ReadIndex);
    test.run_append(&harness);
}

/// Five clients work while the servers are partitioned and restarted.
#[test]
fn read_index_with_restarts_and_partitions() {
    lab_test!(|| run_with_read_index(&GenericTest {
        clients: 5,
        crash: true,
        partitions: true,
        max_raft_state: Some(MAX_RAFT_STATE),
        ..GenericTest::new("ReadIndex")
    }));
}

/// Fifteen clients share their keys, so each sees the others' writes. The network also loses
/// messages.
#[test]
fn read_index_with_everything_and_shared_keys() {
    lab_test!(|| run_with_read_index(&GenericTest {
        clients: 15,
        servers: 7,
        crash: true,
        partitions: true,
        reliable: false,
        random_keys: true,
        max_raft_state: Some(MAX_RAFT_STATE),
        ..GenericTest::new("ReadIndex")
    }));
}

/// The versioned service has the option, too.
#[test]
fn read_index_in_the_versioned_service() {
    lab_test!(|| {
        let test = GenericTest {
            clients: 5,
            crash: true,
            partitions: true,
            max_raft_state: Some(MAX_RAFT_STATE),
            ..GenericTest::new("ReadIndex")
        };
        let (harness, _) =
            Servers::of(&test).start_versioned_with(&test.title(), test.random_keys, |server| {
                server.with_reads(Reads::ReadIndex)
            });

        let clerk = harness.make_clerk();
        assert_eq!(clerk.get("nothing"), Err(kvapi::Error::NoKey));
        test.run(&harness);
    });
}

/// A thousand Gets do not make the log longer.
#[test]
fn read_index_writes_nothing() {
    lab_test!(|| {
        let (harness, replicas) = Servers::new(3).set_up_reading(Reads::ReadIndex);
        harness.cluster().begin("Test: Gets without log entries");
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "v");

        let raft = replicas.raft(replicas.leader());
        let last_entry = raft.inspect(|node| node.last());
        let saved_bytes = raft.persist_bytes();
        for _ in 0..1000 {
            harness.check(&clerk, "k", "v");
        }

        assert_eq!(raft.inspect(|node| node.last()), last_entry);
        assert_eq!(raft.persist_bytes(), saved_bytes);
        harness.cleanup();
    });
}

// ---- Servers whose state may be stale ----

/// Sends a Get straight to `server`, without a clerk's retries, and checks that it is turned away.
#[track_caller]
fn check_get_is_rejected(client: &Client, server: ServerName) {
    let args = append::GetArgs { key: "k".to_owned() };
    let reply = client.call::<append::Get>(server, &args).unwrap();
    assert_eq!(reply.outcome, Err(kvapi::Error::WrongLeader));
}

/// First case: a leader that has committed no entry of its term may not know which entries its
/// predecessor had committed. The old leader has answered the write. The new one has it in its log,
/// but gets a read before it has committed the entry.
#[test]
fn a_new_leader_serves_no_stale_read() {
    lab_test!(|| {
        let (harness, replicas) = Servers::new(3).set_up_reading(Reads::ReadIndex);
        let group = harness.cluster().group(0);
        harness.cluster().begin("Test: a new leader's first read");
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "old");
        harness.put(&clerk, "k", "new");

        // Replace the leader before it can tell its followers of the last commit.
        let leader = replicas.leader();
        group.disconnect_all(leader);
        clerk.client().disconnect(group.server_name(leader));
        let new_leader = replicas.wait_for_leader_besides(leader);

        // There were no writes in its term, so its commit index may be too low.
        let early_read = replicas.raft(new_leader).read_index(Duration::from_secs(1));
        assert!(
            early_read.is_err(),
            "not linearizable: a new leader answers reads before it knows what is committed"
        );
        assert_eq!(early_read, Err(raft::ReadError::NothingCommitted));

        // A clerk's Get must succeed nevertheless.
        harness.check(&clerk, "k", "new");
        harness.cleanup();
    });
}

/// Second case: a leader was deposed and does not know it. It still considers itself the leader,
/// and has the old value. The test uses the paper's rules, because check-quorum would soon make
/// this leader step down.
#[test]
fn a_deposed_leader_serves_no_stale_read() {
    lab_test!(|| {
        let (harness, replicas) = Servers::new(5).on_plain_raft().set_up_reading(Reads::ReadIndex);
        let group = harness.cluster().group(0);
        harness.cluster().begin("Test: a deposed leader's read");
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "old");
        harness.check(&clerk, "k", "old");

        // The majority elects another leader, and changes the value.
        let leader = replicas.leader();
        let (majority, minority) = group.make_partition(leader);
        group.partition(&majority, &minority);
        let in_majority = harness.make_clerk_to(&majority);
        harness.put(&in_majority, "k", "new");
        assert!(replicas.raft(leader).state().is_leader(), "it knows of no other leader");

        // The old leader must answer neither a direct read nor an RPC.
        let get_value = |machine: &append::Machine| machine.get("k");
        let answer = replicas.server(leader).rsm().read(Duration::from_millis(200), get_value);
        assert_eq!(answer, Err(rsm::ReadError::TimedOut));
        check_get_is_rejected(&harness.cluster().make_client(), group.server_name(leader));

        // A clerk that asks this server first must get its answer from the majority.
        harness.check(&clerk, "k", "new");
        group.connect_all();
        harness.check(&clerk, "k", "new");
        harness.cleanup();
    });
}

/// Third case: a follower would answer from the commands that it has executed so far.
#[test]
fn a_follower_serves_no_read() {
    lab_test!(|| {
        let (harness, replicas) = Servers::new(3).set_up_reading(Reads::ReadIndex);
        let group = harness.cluster().group(0);
        harness.cluster().begin("Test: a follower's read");
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "old");

        let leader = replicas.leader();
        let client = harness.cluster().make_client();
        for follower in (0..group.n()).filter(|&server| server != leader) {
            check_get_is_rejected(&client, group.server_name(follower));
        }
        harness.cleanup();
    });
}

// ---- Reads that wait for a majority ----

/// A pending read ends when its leader loses the leadership, and when the server stops.
#[test]
fn a_pending_read_ends_with_the_leader() {
    lab_test!(|| {
        let (harness, replicas) = Servers::new(3).set_up_reading(Reads::ReadIndex);
        let group = harness.cluster().group(0);
        harness.cluster().begin("Test: pending reads");
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "v");
        let spawn_read =
            |raft: raft::Raft, timeout| tester::spawn(move || raft.read_index(timeout));

        // At a leader that is cut off, a read waits until its timeout.
        let leader = replicas.leader();
        group.disconnect_all(leader);
        let long_read = spawn_read(replicas.raft(leader), LONG_TIMEOUT);
        let short_read = spawn_read(replicas.raft(leader), Duration::from_millis(100));
        let timed_out = short_read.join().unwrap();
        assert_eq!(timed_out, Err(raft::ReadError::TimedOut), "the read of a cut-off leader");

        // A read with more time ends when that leader steps down.
        replicas.wait_for_leader_besides(leader);
        group.connect_one(leader);
        let deposed = long_read.join().unwrap();
        assert_eq!(deposed, Err(raft::ReadError::NotLeader), "the read of a deposed leader");

        // A read also ends when its server is killed.
        let leader = replicas.leader();
        group.disconnect_all(leader);
        let raft = replicas.raft(leader);
        let waiting = spawn_read(raft.clone(), LONG_TIMEOUT);
        labrt::sleep(Duration::from_millis(50)); // let the read begin to wait
        raft.kill();
        assert!(waiting.join().unwrap().is_err());
        harness.cleanup();
    });
}
