//! A server whose own disk is slow. A leader sends entries while it is still saving them, so it
//! must keep track of which are durable.
//!
//! With `Config::delayed_saves`, the save of a step is durable only once the test passes that step
//! to `complete_save`. Each test plays the peers of S0, the server under test. `T2` is term 2, and
//! `[1, 1]` is a list of entries, written as their terms.

use raft_core::consensus::{Config, RoleKind};

use crate::harness::{Calls, HEARTBEAT, TestServer};
use crate::notation::{S0, S1, S2, T1, T2, append, index, indexes, saved_log, vote_granted};

/// The leader of term 1 in a group of three with empty logs. Its vote is durable, and its later
/// saves complete only when the test says so.
fn leader_with_a_slow_disk() -> TestServer {
    let config = Config { delayed_saves: true, ..Config::paper(S0, 3) };
    let mut leader = TestServer::start(config, saved_log(&[]));
    let vote_requests = leader.time_out();
    leader.complete_save(&vote_requests);

    let probes = leader.receive_reply(vote_requests.call_to(S1), vote_granted(T1));
    assert_eq!(leader.role(), RoleKind::Leader);
    leader.receive_all_successes(&probes);
    leader
}

/// The leader's copy counts for a majority only when it is durable (§10.2.1 of the dissertation).
/// Until then, one follower of three servers is not enough.
#[test]
fn the_leaders_own_copy_counts_when_it_is_durable() {
    let mut leader = leader_with_a_slow_disk();
    let proposed = leader.propose("a");
    assert!(proposed.messages.iter().all(|call| call.may_precede_save()));
    assert_eq!(leader.receive_success(proposed.call_to(S1)).committed, None);

    let saved = leader.complete_save(&proposed);
    assert_eq!(saved.committed, Some(indexes(1..=1)));
}

/// Two followers are a majority even without the leader's disk.
#[test]
fn a_majority_of_followers_commits_without_the_leaders_disk() {
    let mut leader = leader_with_a_slow_disk();
    let proposed = leader.propose("a");
    leader.receive_success(proposed.call_to(S1));
    assert_eq!(leader.receive_success(proposed.call_to(S2)).committed, Some(indexes(1..=1)));
}

/// The completion of an earlier save does not make later entries durable.
#[test]
fn an_earlier_save_does_not_make_later_entries_durable() {
    let mut leader = leader_with_a_slow_disk();
    let first = leader.propose("a");
    let follow_up = leader.receive_success(first.call_to(S1));
    assert_eq!(follow_up.committed, None);

    let second = leader.propose("b");
    leader.receive_success(second.call_to(S1));
    let saved = leader.complete_save(&first);
    assert_eq!(saved.committed, Some(indexes(1..=1)));

    let saved = leader.complete_save(&second);
    assert_eq!(saved.committed, Some(indexes(2..=2)));
}

/// If entries have been removed, a late completion of their save does not make them durable.
#[test]
fn a_late_report_does_not_revive_what_was_cut() {
    let config = Config { delayed_saves: true, ..Config::paper(S0, 3) };
    let mut server = TestServer::start(config, saved_log(&[1]));
    let first = server.receive(append(T1).after(1, T1).entries(&[1, 1]));
    let second = server.receive(append(T2).after(1, T1).entries(&[2]));
    server.complete_save(&first);
    assert_eq!(server.node.durable_last(), index(1), "entry 2 on the disk is another one");

    server.complete_save(&second);
    assert_eq!(server.node.durable_last(), index(2));
}

/// A leader whose disk hangs steps down, and starts no election while the disk hangs, because it
/// could not save its vote.
#[test]
fn a_leader_whose_disk_is_stuck_steps_down() {
    /// The default of `Timing::disk_patience`, in ticks.
    const STUCK_AFTER: u64 = 3_000;

    let mut server = leader_with_a_slow_disk();
    let proposed = server.propose("a");
    for _ in 0..STUCK_AFTER / HEARTBEAT {
        server.tick_after(HEARTBEAT);
    }
    assert!(!server.node.is_leader());

    // However often its election timer fires, it stays a follower until the save completes.
    for _ in 0..20 {
        server.time_out();
        assert_eq!(server.role(), RoleKind::Follower);
    }

    server.complete_save(&proposed);
    server.time_out();
    assert_eq!(server.role(), RoleKind::Candidate);
}
