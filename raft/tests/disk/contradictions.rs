//! Leaders whose disks have forgotten committed entries.
//!
//! Such a leader *contradicts* its followers: it claims another term for an index that they know to
//! be committed. After `stop_at_contradictions`, a follower then stops and keeps its log.
//! The argument of that method is the index that the server knew to be committed before it
//! restarted.
//!
//! The tests play the leaders. `position(2, T1)` names the entry with index 2 and term 1.

use labrpc::{Network, Server};
use labrt::Persister;
use raft::messages::{AppendEntriesArgs, InstallSnapshotArgs};
use raft::rpc::{AppendEntries, InstallSnapshot};
use raft::{Index, LogPosition, Options, Raft, ServerId, Snapshot, Term, Tuning};

use crate::support::{
    ANY_SEED, Follower, T1, T2, T3, T4, append_args, connect, position, simulate,
};

/// Up to which index a follower knows that its entries are committed.
struct Committed {
    /// The commit index in the leaders' requests.
    by_leader: u64,
    /// The commit index that the follower remembers from its previous run.
    before_restart: u64,
}

/// A follower's state after the request of a new leader.
#[derive(Debug, PartialEq)]
struct Outcome {
    /// The index at which it has found a contradiction.
    contradiction: Option<u64>,
    log_terms: Vec<Term>,
}

/// The options for server 0 of three, with an empty disk and peers that never answer.
fn follower_options(network: &Network) -> Options {
    let peers = ["0", "1", "2"].map(|name| network.make_end(name).unwrap()).into();
    Options { peers, me: 0, persister: Persister::new(), tuning: Tuning::paper() }
}

/// A follower gets entries 1 to 3 of term 1. Then a leader of term 2 sends an entry after `prev`.
fn after_a_new_leader(committed: Committed, prev: LogPosition) -> Outcome {
    simulate(ANY_SEED, move || {
        let network = Network::new();
        let (raft, _applied) = Raft::start(follower_options(&network)).unwrap();
        raft.stop_at_contradictions(Index::new(committed.before_restart));
        raft.stop_at_contradictions(Index::ZERO); // a later call does not weaken the check
        network.add_server("follower", Server::new().add(raft.service()));

        let leader = connect(&network, "leader", "follower");
        let leader_commit = Index::new(committed.by_leader);
        let from_old_leader = append_args(T1, LogPosition::ZERO, &[T1, T1, T1]);
        let from_new_leader = append_args(T2, prev, &[T2]);
        for args in [from_old_leader, from_new_leader] {
            leader.call::<AppendEntries>(&AppendEntriesArgs { leader_commit, ..args }).unwrap();
        }

        assert_eq!(raft.state().is_stopped(), raft.contradiction().is_some());
        let terms = raft.inspect(|node| node.entries().map(|(_, entry)| entry.term).collect());
        Outcome { contradiction: raft.contradiction().map(Index::get), log_terms: terms }
    })
}

#[test]
fn a_server_stops_and_keeps_committed_entries() {
    let stopped = Outcome { contradiction: Some(2), log_terms: vec![T1, T1, T1] };

    // The leader's entry would replace entry 2.
    let committed = Committed { by_leader: 2, before_restart: 0 };
    assert_eq!(after_a_new_leader(committed, position(1, T1)), stopped);

    // The leader only names another term for entry 2, as a heartbeat would.
    let committed = Committed { by_leader: 2, before_restart: 0 };
    assert_eq!(after_a_new_leader(committed, position(2, T2)), stopped, "in a heartbeat");

    // The follower knows of the commit only from its earlier run.
    let committed = Committed { by_leader: 0, before_restart: 2 };
    assert_eq!(after_a_new_leader(committed, position(1, T1)), stopped, "after a restart");
}

/// Entry 3 is not committed, so a new leader may overwrite it as usual.
#[test]
fn other_entries_are_replaced() {
    let committed = Committed { by_leader: 2, before_restart: 2 };
    let outcome = after_a_new_leader(committed, position(2, T1));
    assert_eq!(outcome, Outcome { contradiction: None, log_terms: vec![T1, T1, T2] });
}

/// The request in which a leader names an entry of its log.
enum Claim {
    Heartbeat { prev: LogPosition },
    Snapshot { last: LogPosition },
}

/// The index at which a follower sees a contradiction in the claim of the leader of `term`. The
/// follower is in term 4. It has three entries of term 2, of which two are committed.
fn contradiction_in(term: Term, claim: Claim) -> Option<u64> {
    simulate(ANY_SEED, move || {
        let follower = Follower::start(&Persister::new());
        follower.append(T4, LogPosition::ZERO, &[T2, T2, T2]);
        follower.raft.stop_at_contradictions(Index::new(2));

        match claim {
            Claim::Heartbeat { prev } => {
                let args = append_args(term, prev, &[]);
                follower.end.call::<AppendEntries>(&args).unwrap();
            }
            Claim::Snapshot { last } => {
                let snapshot = Snapshot::new(last, Vec::new().into(), crc32fast::hash(&[]));
                let args = InstallSnapshotArgs { term, leader: ServerId::new(1), snapshot };
                follower.end.call::<InstallSnapshot>(&args).unwrap();
            }
        }
        follower.raft.contradiction().map(Index::get)
    })
}

#[test]
fn only_a_current_leader_contradicts_and_only_a_committed_entry() {
    // The same heartbeat is harmless if it comes from a deposed leader.
    assert_eq!(contradiction_in(T4, Claim::Heartbeat { prev: position(2, T1) }), Some(2));
    assert_eq!(contradiction_in(T3, Claim::Heartbeat { prev: position(2, T1) }), None);

    // A snapshot can contradict any committed entry.
    assert_eq!(contradiction_in(T4, Claim::Snapshot { last: position(1, T3) }), Some(1));
    assert_eq!(contradiction_in(T4, Claim::Snapshot { last: position(2, T3) }), Some(2));

    // It is harmless if it agrees with the log, or if it differs at an uncommitted entry.
    assert_eq!(contradiction_in(T4, Claim::Snapshot { last: position(2, T2) }), None);
    assert_eq!(contradiction_in(T4, Claim::Snapshot { last: position(3, T3) }), None);
}
