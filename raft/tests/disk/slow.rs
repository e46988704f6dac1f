//! Disks that take longer than an election timeout for each write.
//!
//! `start_group` starts a server for each write time, in milliseconds, and makes it tolerate slow
//! disks. `await_commit` proposes until a leader has committed an entry, and returns that leader.

use std::ops::RangeInclusive;
use std::time::Duration;

use labrpc::Network;
use labrt::sim::{self, Config};
use labrt::sleep;
use raft::{Command, Index};

use crate::support::{await_commit, simulate, start_group};

#[test]
fn slow_disks_elect_a_leader_and_keep_it_under_load() {
    let groups: [&[u64]; 7] = [
        &[300; 3],
        &[400; 3],
        &[1000; 3],
        &[1, 900, 900],
        &[700; 5],
        &[1000; 5],
        &[1, 1, 800, 900, 1000],
    ];
    for write_times in groups {
        for seed in 0..8 {
            let run = sim::run(Config::new(seed), move || check_successor_stays(write_times));
            run.result.unwrap_or_else(|failure| panic!("{write_times:?}, seed {seed}: {failure}"));
        }
    }
}

/// Kills the first leader, and checks that the next one keeps its term through 5 s of proposals.
fn check_successor_stays(write_times: &[u64]) {
    let network = Network::new();
    let group = start_group(&network, write_times);
    await_commit(&group).kill();

    let leader = await_commit(&group);
    let term = leader.state().term;
    for _ in 0..50 {
        assert_eq!(leader.propose("x").map(|proposed| proposed.term), Ok(term), "it was deposed");
        sleep(Duration::from_millis(100));
    }
}

/// The followers need longer than an election timeout to save the new leader's first entry, and
/// answer nothing until then. Check-quorum must not take that for a partition.
#[test]
fn a_new_leader_waits_for_its_followers_first_saves() {
    simulate(1, || {
        let network = Network::new();
        let group = start_group(&network, &[1, 900, 900]);

        // Give the first leader an entry as soon as it is elected.
        let mut first = None;
        for _ in 0..1000 {
            sleep(Duration::from_millis(10));
            first = group.iter().find_map(|server| server.raft.propose("x").ok());
            if first.is_some() {
                break;
            }
        }

        let term = first.expect("a leader is elected").term;
        assert_eq!(await_commit(&group).state().term, term, "the first leader was deposed");
    });
}

/// A group whose failover is measured.
#[derive(Clone)]
struct Setup {
    servers: usize,
    /// The range from which each server's write time is drawn.
    write_ms: RangeInclusive<u64>,
    /// The range from which each message's delay is drawn.
    latency: RangeInclusive<Duration>,
}

/// The time from the crash of the leader until its successor has committed an entry.
fn measure_failover(seed: u64, setup: Setup) -> Duration {
    let Setup { servers, write_ms, latency } = setup;
    simulate(seed, move || {
        let network = Network::new();
        network.set_latency(latency);
        let write_times: Vec<u64> =
            (0..servers).map(|_| labrt::random_range(write_ms.clone())).collect();
        let group = start_group(&network, &write_times);
        await_commit(&group);

        // Let the queued writes finish, and crash at a varying point of the heartbeat interval.
        sleep(Duration::from_millis(3 * write_ms.end() + 200 + seed % 100));
        await_commit(&group).kill();

        let started_at = labrt::now();
        await_commit(&group);
        started_at.elapsed()
    })
}

/// Checks that no failover takes longer than `limit`, in enough runs to include split votes.
fn check_longest_failover(setup: &Setup, limit: Duration) {
    let failovers = (0..300).map(|seed| (measure_failover(seed, setup.clone()), seed));
    let (longest, seed) = failovers.max().unwrap();
    println!("the longest of 300 failovers takes {longest:.2?}");
    assert!(longest <= limit, "seed {seed} takes {longest:?}");
}

/// About one of these elections in a hundred ends in a split vote. The survivors must not wait for
/// the vote of the dead leader as if its disk were slow.
#[test]
fn a_split_vote_after_a_crash_is_repeated_promptly() {
    let latency = Duration::from_millis(20)..=Duration::from_millis(60);
    let setup = Setup { servers: 3, write_ms: 10..=10, latency };
    check_longest_failover(&setup, Duration::from_millis(1500));
}

/// With unequal disks, the loser of a split vote times out while the winner's votes are still being
/// saved.
#[test]
fn the_loser_of_a_split_vote_does_not_depose_the_winner() {
    let latency = Duration::from_millis(3)..=Duration::from_millis(10);
    let setup = Setup { servers: 5, write_ms: 300..=1000, latency };
    check_longest_failover(&setup, Duration::from_secs(6));
}

/// With a sync for each command, 200 of them would take 4 s.
#[test]
fn large_commands_share_a_sync() {
    let time = simulate(1, || {
        let network = Network::new();
        let group = start_group(&network, &[20; 3]);
        let leader = await_commit(&group);
        let started_at = labrt::now();

        // Four bursts of 50 commands, each of which waits for the previous burst to commit.
        let command = Command::from(vec![0; 64 << 10]);
        for _ in 0..4 {
            let mut last = Index::ZERO;
            for _ in 0..50 {
                last = leader.propose(command.clone()).unwrap().index;
            }
            while leader.inspect(|node| node.commit()) < last {
                sleep(Duration::from_millis(1));
            }
        }
        started_at.elapsed()
    });
    println!("{:.0} commands of 64 KiB a second", 200.0 / time.as_secs_f64());
    assert!(time < Duration::from_millis(400), "{time:?}");
}

/// A late reply does not mean that a request was lost, whether commands come faster or slower than
/// the disks can write them.
#[test]
fn entries_are_not_resent_while_a_follower_saves_them() {
    const COMMANDS: usize = 80;
    const COMMAND_BYTES: usize = 20_000;
    const FOLLOWERS: usize = 2;

    for (write_ms, pause_ms) in [(250, 300), (660, 20), (1000, 20), (1000, 1050)] {
        let copies = simulate(1, move || {
            let network = Network::new();
            let group = start_group(&network, &[write_ms; 3]);
            let leader = await_commit(&group);
            let bytes_before = network.total_bytes();
            for _ in 0..COMMANDS {
                leader.propose(vec![0; COMMAND_BYTES]).unwrap();
                sleep(Duration::from_millis(pause_ms));
            }
            sleep(Duration::from_secs(5));
            (network.total_bytes() - bytes_before) as f64
                / (FOLLOWERS * COMMANDS * COMMAND_BYTES) as f64
        });
        assert!(copies < 1.2, "writes of {write_ms} ms: {copies:.2} copies of each command");
    }
}
