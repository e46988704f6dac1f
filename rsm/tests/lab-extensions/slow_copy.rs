//! A follower is still encoding a copy of its machine (`StateMachine::copy_to_save`) when a newer
//! snapshot arrives from the leader. The copy is out of date by then, and must be discarded.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::sleep;
use rsm::{Options, Rsm};
use tester::{Cluster, ClusterOptions, ServerSetup, TestOptions, assert_eq, hosted, lab_test};

use crate::machines::scripted::{INCREMENT, Scripted};
use crate::support::{GROUP_SIZE, Servers, cluster_with_handles};

/// Starts three servers whose disks take `write_time` for a write. Their limit for the log is so
/// large that they take snapshots only on demand.
fn start_cluster(write_time: Duration) -> (Cluster, Servers<Rsm<Scripted>>) {
    let cluster_options = ClusterOptions::new(GROUP_SIZE);
    let (cluster, servers) = cluster_with_handles(cluster_options, move |setup, servers| {
        let ServerSetup { peers, me, persister, tuning, .. } = setup;
        if !write_time.is_zero() {
            persister.set_write_time(write_time);
        }
        let options = Options { peers, me, persister, max_raft_state: Some(1 << 20), tuning };
        let machine = Scripted { is_saved_from_copies: true, ..Scripted::default() };
        let rsm =
            Rsm::start(options, machine).unwrap_or_else(|error| panic!("server {me}: {error}"));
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
fn increment(servers: &Servers<Rsm<Scripted>>) -> u64 {
    let reply = (0..GROUP_SIZE).find_map(|index| servers.get(index).submit(INCREMENT).ok());
    settle();
    reply.expect("the group has a leader")
}

/// Keeps the server from finishing the encoding of a snapshot for as long as the result is set. The
/// round trip of the initial state is not held up.
fn hold_up_snapshots(server: &Rsm<Scripted>) -> Arc<AtomicBool> {
    let is_held = Arc::new(AtomicBool::new(true));
    let is_still_held = Arc::clone(&is_held);
    server.with_machine(|machine| machine.in_snapshot.clone()).set(move |count| {
        while count > 0 && is_still_held.load(Ordering::Relaxed) {
            sleep(Duration::from_millis(50));
        }
        Ok(())
    });
    is_held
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
    let is_held = hold_up_snapshots(&servers.get(slow));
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
