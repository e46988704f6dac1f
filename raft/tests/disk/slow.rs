//! Disks that take longer than an election timeout for each write.

use std::time::Duration;

use labrpc::{Network, Server};
use labrt::channel::Receiver;
use labrt::sim::{self, Config};
use labrt::{Persister, sleep};
use raft::{ApplyMsg, Options, Raft, Tuning};

/// The time in which a group must have a leader that commits entries.
const LIMIT: Duration = Duration::from_secs(15);

/// Starts a server for each of these write times, in milliseconds.
pub fn group(network: &Network, write_times: &[u64]) -> Vec<(Raft, Receiver<ApplyMsg>)> {
    let start = |(me, millis): (usize, &u64)| {
        let peers = (0..write_times.len()).map(|to| {
            let name = format!("{me} to {to}");
            let end = network.make_end(&name).unwrap();
            network.connect(&name, to.to_string()).unwrap();
            network.enable(&name, true).unwrap();
            end
        });
        let persister = Persister::new();
        persister.set_write_time(Duration::from_millis(*millis));
        let options = Options { peers: peers.collect(), me, persister, tuning: Tuning::default() };
        let (raft, applied) = Raft::start(options).unwrap();
        raft.tolerate_slow_disks();
        network.add_server(me.to_string(), Server::new().add(raft.service()));
        (raft, applied)
    };
    write_times.iter().enumerate().map(start).collect()
}

/// Proposes until a leader has committed an entry of its term. Returns that leader.
pub fn await_commit(group: &[(Raft, Receiver<ApplyMsg>)]) -> &Raft {
    let began = labrt::now();
    loop {
        for (raft, _) in group.iter().filter(|(raft, _)| raft.propose("x").is_ok()) {
            if raft.inspect(|node| node.term_at(node.commit()) == Some(node.term())) {
                return raft;
            }
        }
        assert!(began.elapsed() < LIMIT, "no leader has committed an entry within {LIMIT:?}");
        sleep(Duration::from_millis(20));
    }
}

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
    for (write_times, seed) in groups.into_iter().flat_map(|it| (0..8).map(move |seed| (it, seed)))
    {
        let run = sim::run(Config::new(seed), move || {
            let network = Network::new();
            let group = group(&network, write_times);
            await_commit(&group).kill();
            let leader = await_commit(&group);
            let term = leader.state().term;
            for _ in 0..50 {
                assert_eq!(leader.propose("x").map(|it| it.term), Ok(term), "it was deposed");
                sleep(Duration::from_millis(100));
            }
        });
        run.result.unwrap_or_else(|failure| panic!("{write_times:?}, seed {seed}: {failure}"));
    }
}

/// The followers need longer than an election timeout to save the new leader's first entry, and
/// answer nothing until then. Check-quorum must not take that for a partition.
#[test]
fn a_new_leader_waits_for_its_followers_first_saves() {
    let run = sim::run(Config::new(1), || {
        let network = Network::new();
        let group = group(&network, &[1, 900, 900]);
        let leader = || group.iter().find_map(|(raft, _)| raft.propose("x").ok());
        let first = (0..1000).find_map(|_| {
            sleep(Duration::from_millis(10));
            leader()
        });
        let term = first.expect("a leader is elected").term;
        assert_eq!(await_commit(&group).state().term, term, "the first leader was deposed");
    });
    run.result.unwrap_or_else(|failure| panic!("{failure}"));
}

/// The time from the crash of the leader until its successor has committed an entry, in a group of
/// three with syncs of 10 ms and one-way delays of 20 to 60 ms.
fn failover(seed: u64) -> Duration {
    let run = sim::run(Config::new(seed), move || {
        let network = Network::new();
        network.set_latency(Duration::from_millis(20)..=Duration::from_millis(60));
        let group = group(&network, &[10; 3]);
        await_commit(&group);
        sleep(Duration::from_millis(200 + seed % 100));
        await_commit(&group).kill();
        let began = labrt::now();
        await_commit(&group);
        began.elapsed()
    });
    run.result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"))
}

/// About one of these elections in a hundred ends in a split vote. The survivors must not wait for
/// the vote of the dead leader as if its disk were slow.
#[test]
fn a_split_vote_after_a_crash_is_repeated_promptly() {
    let (longest, seed) = (0..400).map(|seed| (failover(seed), seed)).max().unwrap();
    assert!(longest < Duration::from_millis(1600), "seed {seed} takes {longest:?}");
}
