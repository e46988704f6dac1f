//! Disks that take longer than an election timeout for each write.
//!
//! `start_group` starts a server for each write time, in milliseconds, and makes it tolerate slow
//! disks. `await_commit` proposes until a leader has committed an entry, and returns that leader.

use std::ops::RangeInclusive;
use std::time::Duration;

use labrpc::Network;
use labrt::sim::{self, Config};
use labrt::sleep;
use raft::{Command, Index, Raft, Term};

use crate::support::{ANY_SEED, RunningServer, await_commit, simulate, start_group};

// --- Keeping a leader ----------------------------------------------------------------------------

/// Election timeouts are 300 to 600 ms. In each of these groups, a majority needs at least the
/// shortest timeout to save a vote or an entry.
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

/// Each proposal finds idle followers, whose replies then wait for the disk. The leader then sends
/// heartbeats that need no save, and check-quorum must let them cross a long link.
#[test]
fn a_leader_survives_slow_saves_of_distant_followers() {
    for seed in 0..40 {
        let run = sim::run(Config::new(seed), check_leader_stays_between_pauses);
        run.result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    }
}

/// Draws links and disks up to the limits of real servers, and proposes now and then.
fn check_leader_stays_between_pauses() {
    let network = Network::new();
    let latency = Duration::from_millis(labrt::random_range(100..=250));
    network.set_latency(latency..=latency);
    let group = start_group(&network, &[labrt::random_range(200..=1000); 3]);

    let leader = await_commit(&group);
    let term = leader.state().term;
    for _ in 0..10 {
        sleep(Duration::from_millis(labrt::random_range(0..3000)));
        assert_eq!(leader.propose("x").map(|proposed| proposed.term), Ok(term), "it was deposed");
    }
}

/// The followers need longer than an election timeout to save the new leader's first entry, and
/// answer nothing until then. Check-quorum must not take that for a partition.
#[test]
fn a_new_leader_waits_for_its_followers_first_saves() {
    simulate(ANY_SEED, || {
        let network = Network::new();
        let group = start_group(&network, &[1, 900, 900]);
        let term = propose_to_first_leader(&group);
        assert_eq!(await_commit(&group).state().term, term, "the first leader was deposed");
    });
}

/// Gives the first leader an entry as soon as it is elected, and returns its term.
fn propose_to_first_leader(group: &[RunningServer]) -> Term {
    const TIMEOUT_MS: u64 = 10_000;
    const POLL_MS: u64 = 10;

    for _ in 0..TIMEOUT_MS / POLL_MS {
        sleep(Duration::from_millis(POLL_MS));
        if let Some(proposed) = group.iter().find_map(|server| server.raft.propose("x").ok()) {
            return proposed.term;
        }
    }
    panic!("a leader is elected");
}

// --- The time for a failover ---------------------------------------------------------------------

/// The default heartbeat interval.
const HEARTBEAT_MS: u64 = 100;

/// The number of failovers to measure, which is enough to include a few split votes.
const FAILOVERS: u64 = 300;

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
        let drain_ms = 3 * write_ms.end() + 2 * HEARTBEAT_MS;
        sleep(Duration::from_millis(drain_ms + seed % HEARTBEAT_MS));
        await_commit(&group).kill();

        let started_at = labrt::now();
        await_commit(&group);
        started_at.elapsed()
    })
}

/// Checks that no failover takes longer than `limit`, in virtual time. To see the longest one, run
/// `cargo test -p raft --test disk slow:: -- --nocapture`.
fn check_longest_failover(setup: &Setup, limit: Duration) {
    let failovers = (0..FAILOVERS).map(|seed| (measure_failover(seed, setup.clone()), seed));
    let (longest, seed) = failovers.max().unwrap();
    println!("the longest of {FAILOVERS} failovers takes {longest:.2?}");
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
/// saved. If it then started a new term, the slow election would have to be repeated.
#[test]
fn the_loser_of_a_split_vote_does_not_depose_the_winner() {
    let latency = Duration::from_millis(3)..=Duration::from_millis(10);
    let setup = Setup { servers: 5, write_ms: 300..=1000, latency };
    check_longest_failover(&setup, Duration::from_secs(6));
}

// --- The cost of replication ---------------------------------------------------------------------

/// Commands that arrive during a write are saved together in the next one (group commit). That must
/// be at least ten times as fast as a write for each command.
#[test]
fn large_commands_share_a_sync() {
    const WRITE_MS: u64 = 20;
    const BURSTS: u64 = 4;
    const COMMANDS: u64 = 200;

    let time = simulate(ANY_SEED, || {
        let network = Network::new();
        let group = start_group(&network, &[WRITE_MS; 3]);
        let leader = await_commit(&group);

        let started_at = labrt::now();
        let command = Command::from(vec![0; 64 << 10]);
        for _ in 0..BURSTS {
            commit_burst(leader, &command, COMMANDS / BURSTS);
        }
        started_at.elapsed()
    });

    println!("{:.0} commands of 64 KiB a second", COMMANDS as f64 / time.as_secs_f64());
    let time_without_sharing = Duration::from_millis(COMMANDS * WRITE_MS);
    assert!(time < time_without_sharing / 10, "{time:?}");
}

/// Proposes `count` copies of a command without a pause, and waits until all are committed.
fn commit_burst(leader: &Raft, command: &Command, count: u64) {
    let mut last = Index::ZERO;
    for _ in 0..count {
        last = leader.propose(command.clone()).unwrap().index;
    }
    while leader.inspect(|node| node.commit()) < last {
        sleep(Duration::from_millis(1));
    }
}

/// A late reply does not mean that a request was lost, whether commands come faster or slower than
/// the disks can write them.
#[test]
fn entries_are_not_resent_while_a_follower_saves_them() {
    /// One copy is necessary, and the rest allows for heartbeats and message headers.
    const MAX_COPIES: f64 = 1.2;

    let loads = [
        Load { write_ms: 250, pause_ms: 300 },
        Load { write_ms: 660, pause_ms: 20 },
        Load { write_ms: 1000, pause_ms: 20 },
        Load { write_ms: 1000, pause_ms: 1050 },
    ];
    for load in loads {
        let write_ms = load.write_ms;
        let copies = simulate(ANY_SEED, move || measure_copies(load));
        assert!(copies < MAX_COPIES, "writes of {write_ms} ms: {copies:.2} copies of each command");
    }
}

/// How long each write takes, and how long the client pauses after each command.
struct Load {
    write_ms: u64,
    pause_ms: u64,
}

/// How often a command is sent to each follower on average, judging by the bytes on the network.
fn measure_copies(Load { write_ms, pause_ms }: Load) -> f64 {
    const COMMANDS: usize = 80;
    const COMMAND_BYTES: usize = 20_000;
    const FOLLOWERS: usize = 2;

    let network = Network::new();
    let group = start_group(&network, &[write_ms; 3]);
    let leader = await_commit(&group);

    let bytes_before = network.total_bytes();
    for _ in 0..COMMANDS {
        leader.propose(vec![0; COMMAND_BYTES]).unwrap();
        sleep(Duration::from_millis(pause_ms));
    }
    sleep(Duration::from_secs(5)); // the last writes finish

    let bytes_sent = network.total_bytes() - bytes_before;
    bytes_sent as f64 / (FOLLOWERS * COMMANDS * COMMAND_BYTES) as f64
}
