//! Leaders whose disks have forgotten committed entries.

use labrpc::{Network, Server};
use labrt::Persister;
use labrt::sim::{self, Config};
use raft::messages::{AppendEntriesArgs, InstallSnapshotArgs};
use raft::types::{Entry, LogPosition, Snapshot};
use raft::{AppendEntries, Index, InstallSnapshot, Options, Raft, ServerId, Term, Tuning};

use crate::Follower;

/// A follower gets entries 1 to 3 of term 1, of which `commit` are committed. `before` were
/// committed in an earlier run. Then a leader of term 2 sends an entry after `prev`. Returns the
/// contradiction, and the terms in the follower's log.
fn after_a_new_leader(commit: u64, before: u64, prev: (u64, u64)) -> (Option<u64>, Vec<u64>) {
    let run = sim::run(Config::new(1), move || {
        let network = Network::new();
        let end = |name: &str| network.make_end(name).unwrap();
        let (peers, tuning) = (vec![end("0"), end("1"), end("2")], Tuning::paper());
        let options = Options { peers, me: 0, persister: Persister::new(), tuning };
        let (raft, _applied) = Raft::start(options).unwrap();
        raft.stop_at_contradictions(Index::new(before));
        raft.stop_at_contradictions(Index::ZERO); // a later call does not weaken the check
        network.add_server("follower", Server::new().add(raft.service()));
        let leader = end("leader");
        network.connect("leader", "follower").unwrap();
        network.enable("leader", true).unwrap();
        let send = |term, (index, of_term), entries| {
            let term = Term::new(term);
            let args = AppendEntriesArgs {
                term,
                leader: ServerId::new(1),
                prev: LogPosition { index: Index::new(index), term: Term::new(of_term) },
                entries: vec![Entry { term, command: "x".into() }; entries],
                leader_commit: Index::new(commit),
                refill: None,
            };
            leader.call::<AppendEntries>(&args).unwrap();
        };
        send(1, (0, 0), 3);
        send(2, prev, 1);
        assert_eq!(raft.state().is_stopped(), raft.contradiction().is_some());
        let terms = raft.inspect(|node| node.entries().map(|(_, it)| it.term.get()).collect());
        (raft.contradiction().map(Index::get), terms)
    });
    run.result.unwrap_or_else(|failure| panic!("{failure}"))
}

#[test]
fn a_server_stops_and_keeps_committed_entries() {
    assert_eq!(after_a_new_leader(2, 0, (1, 1)), (Some(2), vec![1, 1, 1]));
    assert_eq!(after_a_new_leader(2, 0, (2, 2)), (Some(2), vec![1, 1, 1]), "in a heartbeat");
    assert_eq!(after_a_new_leader(0, 2, (1, 1)), (Some(2), vec![1, 1, 1]), "after a restart");
}

#[test]
fn other_entries_are_replaced() {
    assert_eq!(after_a_new_leader(2, 2, (2, 1)), (None, vec![1, 1, 2]));
}

/// The follower is in term 4. It has three entries of term 2, of which two are committed.
#[test]
fn only_a_current_leader_contradicts_and_only_a_committed_entry() {
    let (heartbeat, snapshot) = (false, true);
    for (is_snapshot, term, (index, of_term), expected) in [
        (heartbeat, 4, (2, 1), Some(2)),
        (heartbeat, 3, (2, 1), None),
        (snapshot, 4, (1, 3), Some(1)),
        (snapshot, 4, (2, 3), Some(2)),
        (snapshot, 4, (2, 2), None),
        (snapshot, 4, (3, 3), None),
    ] {
        let run = sim::run(Config::new(1), move || {
            let follower = Follower::start(&Persister::new());
            follower.append(4, (0, 0), &[2, 2, 2]);
            follower.raft.stop_at_contradictions(Index::new(2));
            let (term, leader) = (Term::new(term), ServerId::new(1));
            let prev = LogPosition { index: Index::new(index), term: Term::new(of_term) };
            if is_snapshot {
                let snapshot = Snapshot::new(prev, Vec::new().into(), crc32fast::hash(&[]));
                let args = InstallSnapshotArgs { term, leader, snapshot };
                follower.end.call::<InstallSnapshot>(&args).unwrap();
            } else {
                let (entries, leader_commit, refill) = (Vec::new(), Index::ZERO, None);
                let args = AppendEntriesArgs { term, leader, prev, entries, leader_commit, refill };
                follower.end.call::<AppendEntries>(&args).unwrap();
            }
            follower.raft.contradiction().map(Index::get)
        });
        assert_eq!(run.result.unwrap(), expected, "T{term} claims {index}@{of_term}");
    }
}
