//! What a running server does with its files: it repairs them from memory if they are deleted or
//! damaged, and replaces its log by a snapshot on request.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready.

use std::time::Duration;

use labrt::files::{Folder as _, SimFolder};

use super::fixture::{
    ALL, Cluster, PLAIN, REQUEST_BYTES, SMALL_LOG_FILES, TIMED, connect, http_get, ip, metric,
    next_server, simulate, try_add, wait_until_ready,
};

// The files that `start_with_snapshot_and_log` leaves in each directory.
const OLD_LOG: &str = "log-0000000000000001";
const NEWEST_LOG: &str = "log-0000000000000002";
const SNAPSHOT: &str = "snapshot-0000000000000002";

/// A position near the start of a file, where damage cannot be mistaken for a torn write.
const DAMAGE_OFFSET: u64 = 40;

/// Long enough for all servers to finish the writes and snapshots that are due.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// Long enough for a server to read all of its files once, and to save a snapshot.
const REPAIR_TIME: Duration = Duration::from_secs(10);

/// Starts a cluster in which each server has a snapshot and two log files. Returns the sum.
fn start_with_snapshot_and_log(cluster: &mut Cluster) -> u64 {
    const LATER_WRITES: u64 = 30; // enough to begin the second log file
    cluster.start_with(ALL, SMALL_LOG_FILES);
    cluster.add(ALL, 1);
    cluster.run("snapshot", &[1], "");
    cluster.increment(ALL, LATER_WRITES);
    labrt::sleep(SETTLE_TIME);
    1 + LATER_WRITES
}

/// Checks that all servers are ready now, without waiting for them.
#[track_caller]
fn assert_all_ready() {
    for &id in ALL {
        assert!(http_get(id, "/readyz").contains("200 OK"), "server {id}");
    }
}

/// No client writes after the deletion, and every server has lost the same entries.
#[test]
fn deleted_files_are_replaced_by_a_snapshot() {
    simulate(PLAIN, |cluster| {
        let sum = start_with_snapshot_and_log(cluster);

        // Server N loses the first N of these files.
        let deleted = [OLD_LOG, SNAPSHOT, "identity.json"];
        for (id, directory) in &cluster.directories {
            for name in &deleted[..usize::from(*id)] {
                directory.remove(name).unwrap();
            }
        }
        assert!(http_get(1, "/readyz").contains("files were deleted"));
        labrt::sleep(SETTLE_TIME);
        assert_all_ready();

        cluster.kill_all(ALL);
        assert!(cluster.directories[&3].read("identity.json").is_some());
        cluster.start_with(ALL, SMALL_LOG_FILES);
        assert_eq!(cluster.add(ALL, 0), sum);
    });
}

/// The damage hits an old log file of server 1, the current one of 2, and the snapshot of 3.
#[test]
fn damaged_files_are_replaced_by_a_snapshot() {
    simulate(PLAIN, |cluster| {
        let sum = start_with_snapshot_and_log(cluster);

        let file = |id, name| cluster.directories[&id].open(name).unwrap();
        file(1, OLD_LOG).truncate(0).unwrap();
        file(2, NEWEST_LOG).write_at(DAMAGE_OFFSET, b"damage").unwrap();
        file(3, SNAPSHOT).write_at(DAMAGE_OFFSET, b"damage").unwrap();
        labrt::sleep(REPAIR_TIME);
        assert_all_ready();

        cluster.kill_all(ALL);
        cluster.start_with(ALL, SMALL_LOG_FILES);
        for id in 1..=3 {
            wait_until_ready(id);
        }
        assert_eq!(cluster.add(ALL, 0), sum);
    });
}

/// Does `harm` to the directories of all servers, which must repair them before a power cut.
/// Clients make this many further `writes` in between.
fn assert_repaired(cluster: &mut Cluster, harm: fn(&SimFolder), writes: u64) {
    const EARLIER_WRITES: u64 = 40; // enough to reach well into the second log file
    cluster.start_with(ALL, SMALL_LOG_FILES);
    cluster.increment(ALL, EARLIER_WRITES);
    labrt::sleep(SETTLE_TIME);

    for directory in cluster.directories.values() {
        harm(directory);
    }
    cluster.increment(ALL, writes);
    labrt::sleep(REPAIR_TIME);

    cluster.kill_all(ALL);
    for directory in cluster.directories.values_mut() {
        *directory = directory.after_power_cut();
    }
    cluster.start_with(ALL, SMALL_LOG_FILES);
    assert_eq!(cluster.add(ALL, 0), EARLIER_WRITES + writes);
}

#[test]
fn a_newest_log_file_that_was_moved_is_replaced_by_a_snapshot() {
    fn move_newest(directory: &SimFolder) {
        directory.rename(NEWEST_LOG, "trash").unwrap();
    }
    // First the cluster stays idle after the move, and then clients make three more writes.
    simulate(PLAIN, |cluster| assert_repaired(cluster, move_newest, 0));
    simulate(PLAIN, |cluster| assert_repaired(cluster, move_newest, 3));
}

#[test]
fn damage_beneath_the_page_cache_is_repaired() {
    fn damage_device(directory: &SimFolder) {
        assert!(directory.damage_device(OLD_LOG, DAMAGE_OFFSET as _));
    }
    simulate(PLAIN, |cluster| assert_repaired(cluster, damage_device, 0));
}

/// Backup tools and virus scanners read a file again whenever it was opened for writing.
#[test]
fn an_idle_server_opens_no_file_for_writing() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1]);
        cluster.add(&[1], 1);
        cluster.run("snapshot", &[1], "");

        let before = cluster.directories[&1].opens_for_writing();
        labrt::sleep(Duration::from_secs(20));
        assert_eq!(cluster.directories[&1].opens_for_writing(), before);
    });
}

#[test]
fn the_command_snapshot_discards_the_log_on_all_servers() {
    for program in [PLAIN, TIMED] {
        simulate(program, |cluster| {
            cluster.start(ALL);
            cluster.increment(ALL, 10);
            let log_bytes = |id| metric(id, "sum_log_bytes") as usize;
            assert!(log_bytes(cluster.leader()) > 10 * REQUEST_BYTES);

            // The address of one server is enough, and no request remains in any log.
            assert_eq!(cluster.run("snapshot", &[2], "").lines().count(), 3);
            for id in 1..=3 {
                assert!(log_bytes(id) < REQUEST_BYTES, "server {id} has {} bytes", log_bytes(id));
            }

            cluster.stop(3);
            assert!(
                cluster.try_run("snapshot", &[1], "").text.contains("server 3 does not answer")
            );

            // The snapshots have all the data.
            for id in [1, 2] {
                cluster.stop(id);
            }
            cluster.start(ALL);
            assert_eq!(cluster.add(ALL, 0), 10);
        });
    }
}

/// The command meets a former leader whose log is the longest, but is then cut back. The cluster is
/// idle, so only the command's own no-ops could bring the logs to that length again.
#[test]
fn a_snapshot_does_not_wait_for_entries_that_are_discarded() {
    const LOST_WRITES: u64 = 20;
    const PARTITION_TIME: Duration = Duration::from_secs(1);
    // The partition, a reconnection, and two of the command's longest pauses.
    const COMMAND_TIME: Duration = Duration::from_secs(7);

    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        let leader = cluster.leader();
        let others = [next_server(leader), next_server(next_server(leader))];
        let clients: Vec<_> = (0..LOST_WRITES).map(|_| connect(&[leader])).collect();
        for client in &clients {
            try_add(client, 1).unwrap();
        }

        // The leader logs a write of each client, which gives up before it finds another server.
        for id in others {
            cluster.net.cut(ip(leader), ip(id));
        }
        let deadline = labrt::now() + Duration::from_millis(100);
        for client in clients {
            labrt::spawn(move || client.call_until(deadline, (1, String::new())).unwrap_err());
        }
        labrt::sleep(SETTLE_TIME);
        let sum = cluster.add(&others, 0);
        let entries = |id| metric(id, "sum_log_entries");
        assert!(entries(leader) > entries(others[0]) + LOST_WRITES / 2);

        let net = cluster.net.clone();
        labrt::later(PARTITION_TIME, move || net.heal_all());
        let began = labrt::now();
        cluster.run("snapshot", ALL, "");
        assert!(began.elapsed() < COMMAND_TIME, "it took {:?}", began.elapsed());
        assert_eq!(cluster.add(ALL, 0), sum);
    });
}
