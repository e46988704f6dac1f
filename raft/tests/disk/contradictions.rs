//! Leaders whose disks have forgotten committed entries.
//!
//! Such a leader *contradicts* its followers: it claims another term for an index that they know to
//! be committed. After `stop_at_contradictions`, a follower then stops and keeps its log.
//! `position(index, term)` names an entry.

use labrpc::{Network, Server};
use labrt::Persister;
use raft::messages::{AppendEntriesArgs, InstallSnapshotArgs};
use raft::types::{Entry, LogPosition, Snapshot};
use raft::{AppendEntries, Index, InstallSnapshot, Options, Raft, ServerId, Term, Tuning};

use crate::support::{Follower, connect, position, simulate};

/// Up to which index a follower knows that its entries are committed.
struct Committed {
    by_leader: u64,
    before_restart: u64,
}

/// A follower's state after the request of a new leader.
#[derive(Debug, PartialEq)]
struct Outcome {
    /// The index at which it has found a contradiction.
    contradiction: Option<u64>,
    log_terms: Vec<u64>,
}

/// A follower gets entries 1 to 3 of term 1. Then a leader of term 2 sends an entry after `prev`.
fn after_a_new_leader(committed: Committed, prev: LogPosition) -> Outcome {
    simulate(1, move || {
        let network = Network::new();
        let end = |name: &str| network.make_end(name).unwrap();
        let peers = vec![end("0"), end("1"), end("2")];
        let tuning = Tuning::paper();
        let options = Options { peers, me: 0, persister: Persister::new(), tuning };
        let (raft, _applied) = Raft::start(options).unwrap();
        raft.stop_at_contradictions(Index::new(committed.before_restart));
        raft.stop_at_contradictions(Index::ZERO); // a later call does not weaken the check
        network.add_server("follower", Server::new().add(raft.service()));

        let leader = connect(&network, "leader", "follower");
        let send = |term, prev, entries| {
            let term = Term::new(term);
            let args = AppendEntriesArgs {
                term,
                leader: ServerId::new(1),
                prev,
                entries: vec![Entry { term, command: "x".into() }; entries],
                leader_commit: Index::new(committed.by_leader),
                refill: None,
            };
            leader.call::<AppendEntries>(&args).unwrap();
        };
        send(1, position(0, 0), 3);
        send(2, prev, 1);

        assert_eq!(raft.state().is_stopped(), raft.contradiction().is_some());
        let terms =
            raft.inspect(|node| node.entries().map(|(_, entry)| entry.term.get()).collect());
        Outcome { contradiction: raft.contradiction().map(Index::get), log_terms: terms }
    })
}

#[test]
fn a_server_stops_and_keeps_committed_entries() {
    let stopped = Outcome { contradiction: Some(2), log_terms: vec![1, 1, 1] };

    // The leader's entry would replace entry 2.
    let committed = Committed { by_leader: 2, before_restart: 0 };
    assert_eq!(after_a_new_leader(committed, position(1, 1)), stopped);

    // The leader only names another term for entry 2, as a heartbeat would.
    let committed = Committed { by_leader: 2, before_restart: 0 };
    assert_eq!(after_a_new_leader(committed, position(2, 2)), stopped, "in a heartbeat");

    // The follower knows of the commit only from its earlier run.
    let committed = Committed { by_leader: 0, before_restart: 2 };
    assert_eq!(after_a_new_leader(committed, position(1, 1)), stopped, "after a restart");
}

/// Entry 3 is not committed, so a new leader may overwrite it as usual.
#[test]
fn other_entries_are_replaced() {
    let committed = Committed { by_leader: 2, before_restart: 2 };
    let outcome = after_a_new_leader(committed, position(2, 1));
    assert_eq!(outcome, Outcome { contradiction: None, log_terms: vec![1, 1, 2] });
}

/// The request in which a leader names an entry of its log.
enum Claim {
    Heartbeat { prev: LogPosition },
    Snapshot { last: LogPosition },
}

/// The index at which a follower sees a contradiction in the claim of the leader of `term`. The
/// follower is in term 4. It has three entries of term 2, of which two are committed.
fn contradiction_in(term: u64, claim: Claim) -> Option<u64> {
    simulate(1, move || {
        let follower = Follower::start(&Persister::new());
        follower.append(4, position(0, 0), &[2, 2, 2]);
        follower.raft.stop_at_contradictions(Index::new(2));

        let term = Term::new(term);
        let leader = ServerId::new(1);
        match claim {
            Claim::Heartbeat { prev } => {
                let args = AppendEntriesArgs {
                    term,
                    leader,
                    prev,
                    entries: Vec::new(),
                    leader_commit: Index::ZERO,
                    refill: None,
                };
                follower.end.call::<AppendEntries>(&args).unwrap();
            }
            Claim::Snapshot { last } => {
                let snapshot = Snapshot::new(last, Vec::new().into(), crc32fast::hash(&[]));
                let args = InstallSnapshotArgs { term, leader, snapshot };
                follower.end.call::<InstallSnapshot>(&args).unwrap();
            }
        }
        follower.raft.contradiction().map(Index::get)
    })
}

#[test]
fn only_a_current_leader_contradicts_and_only_a_committed_entry() {
    // The same heartbeat is harmless if it comes from a deposed leader.
    assert_eq!(contradiction_in(4, Claim::Heartbeat { prev: position(2, 1) }), Some(2));
    assert_eq!(contradiction_in(3, Claim::Heartbeat { prev: position(2, 1) }), None);

    // A snapshot can contradict any committed entry.
    assert_eq!(contradiction_in(4, Claim::Snapshot { last: position(1, 3) }), Some(1));
    assert_eq!(contradiction_in(4, Claim::Snapshot { last: position(2, 3) }), Some(2));

    // It is harmless if it agrees with the log, or if it differs at an uncommitted entry.
    assert_eq!(contradiction_in(4, Claim::Snapshot { last: position(2, 2) }), None);
    assert_eq!(contradiction_in(4, Claim::Snapshot { last: position(3, 3) }), None);
}
