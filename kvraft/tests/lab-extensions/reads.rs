//! Gets without log entries, in both services. They must be linearizable whatever happens to the
//! leader, and never return old data.
//!
//! With [`Reads::ReadIndex`], a leader answers from its own state once a majority has confirmed its
//! leadership (§8). That state could be stale in three cases, each of which has a test here.

use std::time::Duration;

use kvapi::Clerk as _;
use kvraft::{Reads, append};
use tester::kv::GenericTest;
use tester::{assert_eq, lab_test};

use crate::harness::{MAX_RAFT_STATE, Servers};

/// A timeout that no read of these tests reaches.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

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
            Servers::of(&test).set_up_versioned_with(&test.title(), test.random_keys, |server| {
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

        let raft = replicas.server(replicas.leader()).rsm().raft().clone();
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
        let new_leader = replicas.leader_besides(leader);

        // There were no writes in its term, so its commit index may be too low.
        let early_read =
            replicas.server(new_leader).rsm().raft().read_index(Duration::from_secs(1));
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
        let tuning = Some(raft::Tuning::paper());
        let (harness, replicas) =
            Servers { tuning, ..Servers::new(5) }.set_up_reading(Reads::ReadIndex);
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
        assert!(
            replicas.server(leader).rsm().raft().state().is_leader(),
            "it knows of no other leader"
        );

        // The old leader must answer neither a direct read nor an RPC.
        let get_value = |machine: &append::Machine| machine.get("k");
        let answer = replicas.server(leader).rsm().read(Duration::from_millis(200), get_value);
        assert_eq!(answer, Err(rsm::ReadError::TimedOut));
        let client = harness.cluster().make_client();
        let args = append::GetArgs { key: "k".to_owned() };
        let reply = client.call::<append::Get>(group.server_name(leader), &args).unwrap();
        assert_eq!(reply.outcome, Err(kvapi::Error::WrongLeader));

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
        for server in (0..3).filter(|&server| server != leader) {
            let args = append::GetArgs { key: "k".to_owned() };
            let reply = client.call::<append::Get>(group.server_name(server), &args).unwrap();
            assert_eq!(reply.outcome, Err(kvapi::Error::WrongLeader));
        }
        harness.cleanup();
    });
}

/// A pending read ends when its leader loses the leadership, and when the server stops.
#[test]
fn a_pending_read_ends_with_the_leader() {
    lab_test!(|| {
        let (harness, replicas) = Servers::new(3).set_up_reading(Reads::ReadIndex);
        let group = harness.cluster().group(0);
        harness.cluster().begin("Test: pending reads");
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "v");
        let spawn_read = |server, timeout| {
            let raft = replicas.server(server).rsm().raft().clone();
            tester::spawn(move || raft.read_index(timeout))
        };

        // At a leader that is cut off, a read waits until its timeout.
        let leader = replicas.leader();
        group.disconnect_all(leader);
        let long_read = spawn_read(leader, LONG_TIMEOUT);
        let short_read = spawn_read(leader, Duration::from_millis(100));
        let timed_out = short_read.join().unwrap();
        assert_eq!(timed_out, Err(raft::ReadError::TimedOut), "the read of a cut-off leader");

        // A read with more time ends when that leader steps down.
        let _ = replicas.leader_besides(leader);
        group.connect_one(leader);
        let deposed = long_read.join().unwrap();
        assert_eq!(deposed, Err(raft::ReadError::NotLeader), "the read of a deposed leader");

        // A read also ends when its server is killed.
        let leader = replicas.leader();
        group.disconnect_all(leader);
        let raft = replicas.server(leader).rsm().raft().clone();
        let waiting = {
            let raft = raft.clone();
            tester::spawn(move || raft.read_index(LONG_TIMEOUT))
        };
        labrt::sleep(Duration::from_millis(50)); // let the read begin to wait
        raft.kill();
        assert!(waiting.join().unwrap().is_err());
        harness.cleanup();
    });
}
