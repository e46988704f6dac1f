//! Check-quorum (dissertation §6.2): a leader steps down if no majority has answered it for the
//! maximum election timeout. In return, servers reject votes while a leader is alive (§4.2.3).
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `heartbeat(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `leader_of(3, log)` is in a group of three, in the term after that of its last entry.

use raft_core::consensus::{Config, RoleKind};
use raft_core::messages::AppendOutcome::StaleTerm;
use raft_core::types::ServerId;

use crate::harness::{Calls, ELECTION_TIMEOUT, HEARTBEAT, MAX_ELECTION_TIMEOUT, TestServer};
use crate::helpers::{follower_of, leader_of, pre_vote_request};
use crate::notation::{
    LOG_START, S0, S1, S2, T1, T2, T8, T9, append_reply, at, heartbeat, saved_log, vote_request,
};

/// The number of heartbeat intervals in the maximum election timeout.
const HEARTBEATS_PER_TIMEOUT: u64 = MAX_ELECTION_TIMEOUT / HEARTBEAT;

/// A leader without answers steps down after an election timeout. It keeps its term and its log.
#[test]
fn a_leader_that_hears_no_majority_steps_down() {
    let mut leader = leader_of(3, &[1]);
    leader.propose("x");

    for _ in 0..HEARTBEATS_PER_TIMEOUT {
        assert!(leader.node.is_leader(), "it steps down before the timeout");
        leader.tick_after(HEARTBEAT);
    }

    assert_eq!(leader.role(), RoleKind::Follower);
    assert_eq!(leader.node.term(), T2);
    assert_eq!(leader.log_terms(), [1, 2], "the log stays");
    assert!(leader.propose("y").proposed.is_none());
}

/// Followers with slow disks may be saving the uncommitted entries, so they get a second timeout.
#[test]
fn slow_disks_double_the_wait_only_for_uncommitted_entries() {
    for (has_uncommitted_entry, timeouts) in [(false, 1), (true, 2)] {
        let mut leader = leader_of(3, &[1]);
        leader.node.tolerate_slow_disks();
        let committed = leader.propose("x");
        leader.receive_all_successes(&committed);
        if has_uncommitted_entry {
            leader.propose("y");
        }

        for _ in 0..timeouts * HEARTBEATS_PER_TIMEOUT {
            assert!(leader.node.is_leader(), "it steps down before {timeouts} timeouts");
            leader.tick_after(HEARTBEAT);
        }
        assert_eq!(leader.role(), RoleKind::Follower, "after {timeouts} timeouts");
    }
}

/// Answers of a majority, which includes the leader, keep it in office. Those of a minority do not.
#[test]
fn answers_of_a_majority_keep_the_leader() {
    let stays_leader = |servers: u32, responsive: &[ServerId]| {
        let mut leader = leader_of(servers, &[1]);
        leader.run_heartbeats(4 * HEARTBEATS_PER_TIMEOUT, responsive);
        leader.node.is_leader()
    };
    assert!(stays_leader(3, &[S1]));
    assert!(stays_leader(5, &[S1, S2]));
    assert!(!stays_leader(5, &[S1]));
}

/// A failed call does not count as an answer.
#[test]
fn failed_calls_do_not_keep_the_leader() {
    let mut leader = leader_of(3, &[1]);
    for _ in 0..=HEARTBEATS_PER_TIMEOUT {
        for call in &leader.tick_after(HEARTBEAT).messages {
            leader.fail_call(call);
        }
    }
    assert_eq!(leader.role(), RoleKind::Follower);
}

/// A leader that stepped down waits for an election timeout and then starts an election like any
/// other server.
#[test]
fn a_leader_that_stepped_down_can_be_elected_again() {
    let mut leader = leader_of(3, &[1]);
    leader.tick_after(MAX_ELECTION_TIMEOUT);
    assert_eq!(leader.role(), RoleKind::Follower);

    leader.time_out();
    assert_eq!(leader.role(), RoleKind::PreCandidate);
    assert_eq!(leader.node.term(), T2);
}

/// A server with a live leader rejects a vote for another server and does not enter its term. So a
/// server that does not receive the leader's messages cannot depose it.
#[test]
fn a_vote_against_a_live_leader_changes_no_term() {
    let mut server = follower_of(3, &[1]);
    server.receive(heartbeat(T1).after(1, T1));
    server.wait(ELECTION_TIMEOUT - 1);
    assert!(!server.grants(vote_request(S2, T9, at(5, T8))));
    assert_eq!(server.node.term(), T1);

    server.wait(1);
    assert!(
        server.grants(vote_request(S2, T9, at(5, T8))),
        "the leader has been silent for long enough"
    );
    assert_eq!(server.node.term(), T9);
}

/// The leader itself also rejects such a vote. It steps down by itself if it has lost its majority.
#[test]
fn a_leader_rejects_votes_and_pre_votes_of_later_terms() {
    let mut leader = leader_of(3, &[1]);
    assert!(!leader.grants(pre_vote_request(S2, T9, at(5, T8))));
    assert!(!leader.grants(vote_request(S2, T9, at(5, T8))));
    assert_eq!(leader.role(), RoleKind::Leader);
    assert_eq!(leader.node.term(), T2);
}

/// A server with a later term rejoins the group. Its answer to a heartbeat contains this term, so
/// the leader steps down and starts an election in a still later term (§5.1).
#[test]
fn a_later_term_in_an_answer_still_deposes() {
    let mut leader = leader_of(3, &[1]);
    let heartbeats = leader.tick_after(HEARTBEAT);
    leader.receive_reply(heartbeats.call_to(S1), append_reply(T9, StaleTerm));
    assert_eq!(leader.role(), RoleKind::Follower);
    assert_eq!(leader.node.term(), T9);
}

/// With the paper's rules, a leader stays in office until it learns of a later term, and servers
/// adopt every later term immediately.
#[test]
fn the_papers_rules_keep_a_leader_and_enter_later_terms() {
    let mut leader = TestServer::start(Config::paper(S0, 3), saved_log(&[1]));
    leader.win_election();
    for _ in 0..10 * HEARTBEATS_PER_TIMEOUT {
        leader.tick_after(HEARTBEAT);
    }
    assert_eq!(leader.role(), RoleKind::Leader);

    // Even a candidate that cannot win deposes it.
    assert!(!leader.grants(vote_request(S2, T9, LOG_START)));
    assert_eq!(leader.role(), RoleKind::Follower);
    assert_eq!(leader.node.term(), T9);
}
