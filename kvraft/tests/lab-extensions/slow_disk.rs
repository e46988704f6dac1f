//! What a slow disk may cost. Raft saves all entries that arrive during one write together in the
//! next (group commit), so throughput should grow with the number of clients.
//!
//! The figures come from the simulation, so they are the same on every machine. They are measured
//! without the simulator's random pauses of tasks, because those cost virtual time.

use std::time::Duration;

use kvapi::{Clerk as _, Version};
use labrt::{Instant, JoinHandle};
use tester::kv::{TestClerk, append};
use tester::{Cluster, TestOptions, assert_eq, lab_test};

use crate::harness::Servers;

const SERVERS: usize = 3;
const SMALL_VALUE: &str = "a value of some bytes";

/// Ends a test without checking its history, since these tests only measure.
fn finish(cluster: &Cluster) {
    cluster.end();
    cluster.cleanup();
}

// ---- Throughput ----

/// The number of Puts per second. Each client writes to its own key without a pause, for two
/// seconds. `disks` contains the time that a write takes on each server, beginning with the leader.
fn puts_per_second(clients: usize, disks: [Duration; SERVERS]) -> u64 {
    const SECONDS: u64 = 2;
    let (harness, replicas) = Servers::new(SERVERS).start_versioned("slow disks");

    // The first Put waits for a leader.
    let first_clerk = harness.make_clerk();
    assert_eq!(first_clerk.put("first", "value", Version::ZERO), Ok(()));
    let leader = replicas.leader();
    for (offset, write_time) in disks.into_iter().enumerate() {
        harness
            .cluster()
            .group(0)
            .persister((leader + offset) % SERVERS)
            .set_write_time(write_time);
    }

    let end = labrt::now() + Duration::from_secs(SECONDS);
    let puts = sum_over_clients(clients, |key| {
        let clerk = harness.make_clerk();
        tester::spawn(move || count_versioned_puts(&clerk, &key, end))
    });

    finish(harness.cluster());
    puts / SECONDS
}

/// Starts concurrent clients, each with a key of its own, and adds up the counts that they return.
fn sum_over_clients(clients: usize, spawn_client: impl Fn(String) -> JoinHandle<u64>) -> u64 {
    let tasks: Vec<_> = (0..clients).map(|client| spawn_client(format!("key {client}"))).collect();
    tasks.into_iter().map(|task| task.join().unwrap()).sum()
}

/// Keeps writing a new key of the versioned service, and counts the Puts that return before `end`.
fn count_versioned_puts(clerk: &TestClerk, key: &str, end: Instant) -> u64 {
    let mut puts = 0;
    loop {
        let result = clerk.put(key, SMALL_VALUE, Version::new(puts));
        if labrt::now() >= end {
            return puts;
        }
        assert_eq!(result, Ok(()));
        puts += 1;
    }
}

/// Keeps writing a key of the append service, and counts the Puts that begin before `end`.
fn count_unversioned_puts(clerk: &append::TestClerk, key: &str, end: Instant) -> u64 {
    let mut puts = 0;
    while labrt::now() < end {
        assert_eq!(clerk.bare().put(key, SMALL_VALUE), Ok(()));
        puts += 1;
    }
    puts
}

/// Three disks that all take this long for a write.
fn equal_disks(millis: u64) -> [Duration; SERVERS] {
    [Duration::from_millis(millis); SERVERS]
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
    /// A disk makes 200 writes per second here, so each must carry 20 Puts on average.
    const MIN_PUTS_PER_SECOND: u64 = 4_000;

    lab_test!(TestOptions::default().without_pauses(), || {
        let (harness, _) = Servers::new(SERVERS).set_up();
        harness.cluster().begin("Test: 400 clients, 5 ms a write");
        harness.append(&harness.make_clerk(), "first", "value");
        for server in 0..SERVERS {
            harness.cluster().group(0).persister(server).set_write_time(Duration::from_millis(5));
        }

        let end = labrt::now() + Duration::from_secs(SECONDS);
        let total_puts = sum_over_clients(CLIENTS, |key| {
            let clerk = harness.make_clerk();
            tester::spawn(move || count_unversioned_puts(&clerk, &key, end))
        });

        let puts = total_puts / SECONDS;
        println!("{CLIENTS} clients, 5 ms a write: {puts} Puts a second");
        assert!(puts >= MIN_PUTS_PER_SECOND, "{puts} Puts a second");
        finish(harness.cluster());
    });
}

// ---- Elections, traffic and log size ----

/// The options for tests that watch a cluster for a minute or more.
fn long_run_options() -> TestOptions {
    TestOptions::default().time_limit(Duration::from_mins(5))
}

/// A leader whose disk takes half a second is slow but not dead. Replacing it repeatedly would cost
/// more than keeping it.
#[test]
fn a_leader_with_a_slow_disk_is_replaced_once_at_most() {
    lab_test!(long_run_options(), || {
        let (harness, replicas) = Servers::new(SERVERS).start_versioned("a slow leader");
        let clerk = harness.make_clerk();
        assert_eq!(clerk.put("k", "v", Version::ZERO), Ok(()));
        let leader = replicas.leader();
        let highest_term =
            || replicas.rafts().values().map(|raft| raft.state().term.get()).max().unwrap();
        let term_before = highest_term();

        harness.cluster().group(0).persister(leader).set_write_time(Duration::from_millis(500));
        let end = labrt::now() + Duration::from_mins(1);
        let mut version = 1;
        while labrt::now() < end {
            assert_eq!(clerk.put("k", "v", Version::new(version)), Ok(()));
            version += 1;
        }

        let changes = highest_term() - term_before;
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
        let servers = Servers { max_raft_state: Some(VALUE_BYTES), ..Servers::new(SERVERS) };
        let (harness, replicas) = servers.start_versioned("a dead follower");
        let clerk = harness.make_clerk();
        assert_eq!(clerk.put("k", "v", Version::ZERO), Ok(()));

        // The follower misses a megabyte, nearly all of which ends up in the snapshot.
        let follower = (replicas.leader() + 1) % SERVERS;
        harness.cluster().group(0).shutdown_server(follower);
        let value = "v".repeat(VALUE_BYTES);
        for number in 0..VALUES {
            assert_eq!(clerk.put(&format!("key {number}"), &value, Version::ZERO), Ok(()));
        }
        labrt::sleep(Duration::from_secs(20)); // let the traffic settle before it is measured
        assert!(harness.cluster().group(0).snapshot_size() >= MISSED_BYTES * 9 / 10);

        // An idle minute must cost less than two transfers of that snapshot.
        let before = harness.cluster().bytes_total();
        labrt::sleep(Duration::from_mins(1));
        let bytes = harness.cluster().bytes_total() - before;
        println!("{bytes} bytes in an idle minute with a dead follower");
        assert!(bytes < 2 * MISSED_BYTES as u64, "{bytes} bytes in an idle minute");
        finish(harness.cluster());
    });
}

/// Entries that wait for the disk count towards the limit of the log, too. Otherwise the log would
/// stay long if no command comes after the disk works again. `nemesis_5c` meets this case only by
/// chance, as it did under seed 1224.
#[test]
fn a_log_is_trimmed_after_its_disk_has_hung() {
    const LIMIT: usize = 1000;
    /// The course allows the log to exceed its limit by this factor.
    const SLACK_FACTOR: usize = 8;
    /// Their values alone take more than the course allows.
    const PUTS: u64 = 400;

    lab_test!(TestOptions::default().without_pauses(), || {
        let servers = Servers { max_raft_state: Some(LIMIT), ..Servers::new(SERVERS) };
        let (harness, replicas) = servers.start_versioned("a log behind a disk that hangs");
        let clerk = harness.make_clerk();
        assert_eq!(clerk.put("k", "v", Version::ZERO), Ok(()));

        // The followers commit many times the limit, while the leader can save nothing.
        let group = harness.cluster().group(0);
        let leader = replicas.leader();
        let disk = group.persister(leader);
        disk.set_hanging(true);
        for version in 1..=PUTS {
            assert_eq!(clerk.put("k", SMALL_VALUE, Version::new(version)), Ok(()));
        }

        // Its disk recovers, but no further command arrives.
        group.disconnect_all(leader);
        disk.set_hanging(false);
        labrt::sleep(Duration::from_secs(1));
        let bytes = disk.raft_state_size();
        assert!(bytes <= SLACK_FACTOR * LIMIT, "the log still has {bytes} bytes");
        finish(harness.cluster());
    });
}
