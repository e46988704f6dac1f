//! What a slow disk may cost. Raft saves all entries that arrive during one write together in the
//! next (group commit), so throughput should grow with the number of clients.
//!
//! The figures come from the simulation, so they are the same on every machine. They are measured
//! without pauses, because pauses cost virtual time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvapi::{Clerk as _, Version};
use tester::kv::KvHarness;
use tester::{Cluster, TestOptions, assert_eq, lab_test};

use crate::harness::{Servers, Versioned};

fn start(servers: Servers, title: &str) -> (KvHarness, Versioned) {
    let random_keys = true;
    servers.set_up_versioned(title, random_keys)
}

/// Ends a test without checking its history, since these tests only measure.
fn finish(cluster: &Cluster) {
    cluster.end();
    cluster.cleanup();
}

// ---- Throughput ----

/// The number of Puts per second. Each client writes to its own key without a pause, for two
/// seconds. `disks` contains the time that a write takes on each server, beginning with the leader.
fn puts_per_second(clients: usize, disks: [Duration; 3]) -> u64 {
    const SECONDS: u64 = 2;
    let (harness, replicas) = start(Servers::new(3), "slow disks");

    // The first Put waits for a leader.
    let first_clerk = harness.make_clerk();
    assert_eq!(first_clerk.put("first", "value", Version::ZERO), Ok(()));
    let leader = replicas.leader();
    for (offset, write_time) in disks.into_iter().enumerate() {
        harness.cluster().group(0).persister((leader + offset) % 3).set_write_time(write_time);
    }

    let completed = Arc::new(AtomicU64::new(0));
    let end = labrt::now() + Duration::from_secs(SECONDS);
    let clients: Vec<_> = (0..clients)
        .map(|client| {
            let clerk = harness.make_clerk();
            let completed = Arc::clone(&completed);
            tester::spawn(move || {
                let key = format!("key {client}");
                for version in 0.. {
                    let put = clerk.put(&key, "a value of some bytes", Version::new(version));
                    if labrt::now() >= end {
                        return;
                    }
                    assert_eq!(put, Ok(()));
                    completed.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    for client in clients {
        client.join().unwrap();
    }

    finish(harness.cluster());
    completed.load(Ordering::Relaxed) / SECONDS
}

/// Three disks that all take this long for a write.
fn equal_disks(millis: u64) -> [Duration; 3] {
    [Duration::from_millis(millis); 3]
}

/// One write to the disk contains the requests of all clients that have arrived in the meantime.
/// Without that, disks that take 4 ms would allow at most 250 Puts per second.
#[test]
fn throughput_grows_with_the_clients() {
    // One client must come near those 250. Many must reach 6 times, and almost 20 times, as much.
    for (clients, min_puts) in [(1, 180), (16, 1_500), (64, 4_900)] {
        lab_test!(TestOptions::default().without_pauses(), move || {
            let puts = puts_per_second(clients, equal_disks(4));
            println!("{clients} clients, 4 ms a write: {puts} Puts a second");
            assert!(puts >= min_puts, "{clients} clients: {puts} Puts a second");
        });
    }
}

/// Group commit must cost nothing if the disk writes without delay.
#[test]
#[ignore = "endurance"]
fn instant_writes_are_as_fast_as_ever() {
    /// The Puts per second that 64 clients make without group commit.
    const BASELINE: u64 = 46_781;
    /// Seeds differ by 1 %.
    const MIN_PUTS: u64 = BASELINE * 99 / 100;

    lab_test!(TestOptions::default().without_pauses(), || {
        let puts = puts_per_second(64, equal_disks(0));
        println!("64 clients, instant writes: {puts} Puts a second");
        assert!(puts >= MIN_PUTS, "{puts} Puts a second");
    });
}

/// A follower with a very slow disk does not slow the others down, because a majority continues
/// without it.
#[test]
fn one_slow_follower_costs_little() {
    lab_test!(TestOptions::default().without_pauses(), || {
        // On threads, other programs take processor time, so the best of three rounds counts.
        let rounds = if labrt::is_simulated() { 1 } else { 3 };
        let mut healthy = 0;
        let mut slow = 0;
        for _ in 0..rounds {
            healthy = healthy.max(puts_per_second(16, equal_disks(0)));
            let disks = [Duration::ZERO, Duration::from_millis(600), Duration::ZERO];
            slow = slow.max(puts_per_second(16, disks));
        }

        println!("16 clients: {healthy} Puts a second, with a slow follower {slow}");
        // It may cost a tenth of the throughput.
        assert!(slow * 10 >= healthy * 9, "{slow} instead of {healthy} Puts a second");
    });
}

/// Hundreds of clients do not make a slow disk slower, and retries do not accumulate.
#[test]
#[ignore = "endurance"]
fn four_hundred_clients_share_the_writes_of_a_slow_disk() {
    const CLIENTS: usize = 400;
    const SECONDS: u64 = 5;
    lab_test!(TestOptions::default().without_pauses(), || {
        let (harness, _) = Servers::new(3).set_up();
        harness.cluster().begin("Test: 400 clients, 5 ms a write");
        harness.append(&harness.make_clerk(), "first", "value");
        for server in 0..3 {
            harness.cluster().group(0).persister(server).set_write_time(Duration::from_millis(5));
        }

        let completed = Arc::new(AtomicU64::new(0));
        let end = labrt::now() + Duration::from_secs(SECONDS);
        let clients: Vec<_> = (0..CLIENTS)
            .map(|client| {
                let clerk = harness.make_clerk();
                let completed = Arc::clone(&completed);
                tester::spawn(move || {
                    let key = format!("key {client}");
                    while labrt::now() < end {
                        assert_eq!(clerk.bare().put(&key, "a value of some bytes"), Ok(()));
                        completed.fetch_add(1, Ordering::Relaxed);
                    }
                })
            })
            .collect();
        for client in clients {
            client.join().unwrap();
        }

        let puts = completed.load(Ordering::Relaxed) / SECONDS;
        println!("{CLIENTS} clients, 5 ms a write: {puts} Puts a second");
        assert!(puts >= 4_000, "{puts} Puts a second");
        finish(harness.cluster());
    });
}

// ---- Elections, traffic and log size ----

/// The options for tests that watch a cluster for a minute or more.
fn long_run_options() -> TestOptions {
    TestOptions::default().time_limit(Duration::from_secs(300))
}

/// A leader whose disk takes half a second is slow but not dead. Replacing it repeatedly would cost
/// more than keeping it.
#[test]
fn a_leader_with_a_slow_disk_is_replaced_once_at_most() {
    lab_test!(long_run_options(), || {
        let (harness, replicas) = start(Servers::new(3), "a slow leader");
        let clerk = harness.make_clerk();
        assert_eq!(clerk.put("k", "v", Version::ZERO), Ok(()));
        let leader = replicas.leader();
        let highest_term =
            || replicas.rafts().values().map(|raft| raft.state().term.get()).max().unwrap();
        let before = highest_term();

        harness.cluster().group(0).persister(leader).set_write_time(Duration::from_millis(500));
        let end = labrt::now() + Duration::from_secs(60);
        let mut version = 1;
        while labrt::now() < end {
            assert_eq!(clerk.put("k", "v", Version::new(version)), Ok(()));
            version += 1;
        }

        let changes = highest_term() - before;
        println!("leader at 500 ms a write, for 60 s: {} Puts, {changes} more terms", version - 1);
        assert!(changes <= 1, "{changes} more terms");
        finish(harness.cluster());
    });
}

/// A follower that is down for a long time gets only small requests, not the snapshot again and
/// again.
#[test]
fn a_dead_follower_costs_little() {
    const VALUES: usize = 100;
    const VALUE_BYTES: usize = 10_000;
    const MISSED_BYTES: usize = VALUES * VALUE_BYTES;

    lab_test!(long_run_options(), || {
        let servers = Servers { max_raft_state: Some(VALUE_BYTES), ..Servers::new(3) };
        let (harness, replicas) = start(servers, "a dead follower");
        let clerk = harness.make_clerk();
        assert_eq!(clerk.put("k", "v", Version::ZERO), Ok(()));

        // The follower misses a megabyte, nearly all of which ends up in the snapshot.
        let follower = (replicas.leader() + 1) % 3;
        harness.cluster().group(0).shutdown_server(follower);
        let value = "v".repeat(VALUE_BYTES);
        for number in 0..VALUES {
            assert_eq!(clerk.put(&format!("key {number}"), &value, Version::ZERO), Ok(()));
        }
        labrt::sleep(Duration::from_secs(20));
        assert!(harness.cluster().group(0).snapshot_size() >= MISSED_BYTES * 9 / 10);

        // An idle minute must cost less than two transfers of that snapshot.
        let before = harness.cluster().bytes_total();
        labrt::sleep(Duration::from_secs(60));
        let bytes = harness.cluster().bytes_total() - before;
        println!("{bytes} bytes in an idle minute with a dead follower");
        assert!(bytes < 2 * MISSED_BYTES as u64, "{bytes} bytes in an idle minute");
        finish(harness.cluster());
    });
}

/// Entries that wait for the disk count towards the limit of the log, too. Otherwise the log would
/// stay long if no command comes after the disk works again (`nemesis_5c`, seed 1224).
#[test]
fn a_log_is_trimmed_after_its_disk_has_hung() {
    const LIMIT: usize = 1000;
    lab_test!(TestOptions::default().without_pauses(), || {
        let servers = Servers { max_raft_state: Some(LIMIT), ..Servers::new(3) };
        let (harness, replicas) = start(servers, "a log behind a disk that hangs");
        let clerk = harness.make_clerk();
        assert_eq!(clerk.put("k", "v", Version::ZERO), Ok(()));

        // The followers commit many times the limit, while the leader can save nothing.
        let group = harness.cluster().group(0);
        let leader = replicas.leader();
        let disk = group.persister(leader);
        disk.set_hanging(true);
        for version in 1..=400 {
            assert_eq!(clerk.put("k", "a value of some bytes", Version::new(version)), Ok(()));
        }

        // Its disk recovers, but no further command arrives. The course allows 8 times the limit.
        group.disconnect_all(leader);
        disk.set_hanging(false);
        labrt::sleep(Duration::from_secs(1));
        let bytes = disk.raft_state_size();
        assert!(bytes <= 8 * LIMIT, "the log still has {bytes} bytes");
        finish(harness.cluster());
    });
}
