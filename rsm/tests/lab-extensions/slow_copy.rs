//! A follower is still encoding a copy of its machine ([`StateMachine::copy_to_save`]) when a newer
//! snapshot arrives from the leader. The copy is out of date by then, and must be discarded.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::sleep;
use rsm::{Options, RestoreError, Rsm, Snapshot, StateMachine};
use tester::{Cluster, ClusterOptions, ServerSetup, TestOptions, assert_eq, hosted, lab_test};

use crate::support::{GROUP_SIZE, Servers, cluster_with_handles};

/// A counter whose snapshots the test can hold up.
#[derive(Clone, Default)]
struct Counter {
    count: u64,
    /// While this is set, encoding a snapshot does not finish.
    is_held: Arc<AtomicBool>,
}

impl Snapshot for Counter {
    fn snapshot(&self) -> Vec<u8> {
        while self.is_held.load(Ordering::Relaxed) {
            sleep(Duration::from_millis(50));
        }
        self.count.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.count.restore(snapshot)
    }
}

impl StateMachine for Counter {
    type Request = ();
    type Reply = u64;

    fn do_op(&mut self, (): ()) -> u64 {
        self.count += 1;
        self.count
    }

    fn copy_to_save(&self) -> Option<Counter> {
        Some(self.clone())
    }
}

/// Starts three servers whose disks take `write_time` for a write. Their limit for the log is so
/// large that they take snapshots only on demand.
fn start_cluster(write_time: Duration) -> (Cluster, Servers<Rsm<Counter>>) {
    let cluster_options = ClusterOptions::new(GROUP_SIZE);
    let (cluster, servers) = cluster_with_handles(cluster_options, move |setup, servers| {
        let ServerSetup { peers, me, persister, tuning, .. } = setup;
        if !write_time.is_zero() {
            persister.set_write_time(write_time);
        }
        let options = Options { peers, me, persister, max_raft_state: Some(1 << 20), tuning };
        let rsm = Rsm::start(options, Counter::default())
            .unwrap_or_else(|error| panic!("server {me}: {error}"));
        servers.insert(me, rsm.clone());
        vec![hosted([rsm.raft().service()], move || rsm.kill())]
    });
    cluster.begin("Test: the leader's snapshot overtakes a copy");
    (cluster, servers)
}

/// Waits for long enough that any election, commit or snapshot has finished.
fn settle() {
    sleep(Duration::from_secs(2));
}

/// Increments the counter at the leader, lets the group settle, and returns the new count.
fn increment(servers: &Servers<Rsm<Counter>>) -> u64 {
    let reply = (0..GROUP_SIZE).find_map(|index| servers.get(index).submit(()).ok());
    settle();
    reply.expect("the group has a leader")
}

/// Runs the scenario. `write_time` matters because Raft saves the service's snapshot under its lock
/// if writes take no time, and otherwise in the background.
fn overtake_a_copy(write_time: Duration) {
    let (cluster, servers) = start_cluster(write_time);
    let group = cluster.group(0);

    settle();

    // A follower begins a snapshot of the count 1, and gets stuck encoding it.
    let slow = (0..GROUP_SIZE)
        .find(|index| !servers.get(*index).raft().state().is_leader())
        .expect("a follower");
    let is_held = servers.get(slow).with_machine(|machine| Arc::clone(&machine.is_held));
    is_held.store(true, Ordering::Relaxed);
    servers.get(slow).take_snapshot();
    assert_eq!(increment(&servers), 1);

    // It misses two entries, which the others discard, so it is sent their snapshot.
    group.disconnect_all(slow);
    assert_eq!(increment(&servers), 2);
    for index in (0..GROUP_SIZE).filter(|index| *index != slow) {
        servers.get(index).take_snapshot();
    }
    assert_eq!(increment(&servers), 3);
    group.connect_one(slow);
    settle();
    let disk = group.persister(slow);
    let installed = disk.stored_snapshot();
    assert!(installed.is_some(), "S{slow} should have installed the leader's snapshot");

    // Its own snapshot is finished now, and must not replace the newer one.
    is_held.store(false, Ordering::Relaxed);
    settle();
    let is_kept = disk.stored_snapshot() == installed;
    assert!(is_kept, "an older snapshot has replaced a newer one on the disk of S{slow}");

    group.shutdown_server(slow);
    group.start_server(slow);
    let restored = servers.get(slow).with_machine(|machine| machine.count);
    assert_eq!(restored, 3, "the count that S{slow} restored from its snapshot");
    cluster.end();
}

#[test]
fn an_overtaken_copy_is_discarded() {
    lab_test!(TestOptions::default().without_pauses(), || overtake_a_copy(Duration::ZERO));
}

#[test]
fn an_overtaken_copy_is_discarded_on_a_slow_disk() {
    let write_time = Duration::from_millis(2);
    lab_test!(TestOptions::default().without_pauses(), move || overtake_a_copy(write_time));
}
