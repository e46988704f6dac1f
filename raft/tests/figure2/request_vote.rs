//! Figure 2, "RequestVote RPC: Receiver implementation" (§5.2, §5.4.1).
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `heartbeat(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `candidate_of(3, log)` is in a group of three, in the term after that of its last entry.

use raft_core::consensus::RoleKind;

use crate::harness::{Calls, TestServer};
use crate::notation::{
    LOG_START, S1, S2, T1, T2, T3, T4, T5, T6, T7, at, heartbeat, index, vote_granted,
    vote_refused, vote_request,
};

/// Rule 2: "If votedFor is null or candidateId […] grant vote": the first candidate gets the vote.
#[test]
fn one_vote_a_term() {
    let mut follower = TestServer::follower(&[1]);
    assert!(follower.grants(vote_request(S1, T2, at(1, T1))));
    assert!(!follower.grants(vote_request(S2, T2, at(9, T1))), "a better log comes too late");
    assert_eq!(follower.node.voted_for(), Some(S1));
    assert!(follower.grants(vote_request(S2, T3, at(9, T1))), "another term, another vote");
}

/// Rule 2, "or candidateId": a request that arrives twice gets the same answer twice.
#[test]
fn the_same_candidate_gets_the_vote_again() {
    let mut follower = TestServer::follower(&[1]);
    assert!(follower.grants(vote_request(S1, T2, at(1, T1))));

    let effects = follower.receive(vote_request(S1, T2, at(1, T1)));
    assert_eq!(effects.reply, Some(vote_granted(T2)));
    assert!(effects.save.is_empty());
}

/// Candidates and leaders have voted for themselves.
#[test]
fn candidates_and_leaders_keep_their_vote() {
    let (candidate, _) = TestServer::candidate_of(3, &[1]);
    let (leader, _) = TestServer::leader_of(3, &[1]);
    for mut server in [candidate, leader] {
        let role = server.role();
        assert!(!server.grants(vote_request(S2, T2, at(9, T1))));
        assert_eq!(server.role(), role);
    }
}

/// §5.4.1: "If the logs have last entries with different terms, then the log with the later term is
/// more up-to-date", however long the other is.
#[test]
fn the_later_last_term_wins() {
    let mut follower = TestServer::follower(&[1, 1, 1, 1]);
    assert!(follower.grants(vote_request(S1, T5, at(1, T4))));
    let mut follower = TestServer::follower(&[1, 3]);
    assert!(!follower.grants(vote_request(S1, T5, at(9, T2))));
}

/// §5.4.1: "If the logs end with the same term, then whichever log is longer is more up-to-date".
#[test]
fn among_equal_terms_the_longer_log_wins() {
    for (last, granted) in [(2, false), (3, true), (4, true)] {
        let mut follower = TestServer::follower(&[1, 2, 2]);
        assert_eq!(
            follower.grants(vote_request(S1, T5, at(last, T2))),
            granted,
            "index {last} against 3"
        );
    }
}

/// The commit index does not matter, only the end of the log: an entry on a majority may be
/// committed without the voters' knowledge (§5.4.1).
#[test]
fn the_commit_index_plays_no_part() {
    let mut follower = TestServer::follower(&[1, 1, 1]);
    assert_eq!(follower.node.commit(), index(0));
    assert!(!follower.grants(vote_request(S1, T5, at(2, T1))), "its log is shorter");

    follower.receive(heartbeat(T5).after(3, T1).commit(3));
    assert_eq!(follower.node.commit(), index(3));
    assert!(follower.grants(vote_request(S2, T6, at(3, T1))));
}

/// The voter rejects the candidate but enters its later term, and saves the term without a vote.
#[test]
fn a_refusal_takes_over_the_term() {
    let mut follower = TestServer::follower(&[1, 2]);
    assert_eq!(follower.reply_to(vote_request(S1, T7, at(5, T1))), vote_refused(T7));
    assert_eq!(follower.disk.term(), T7);
    assert_eq!(follower.disk.voted_for(), None);
    assert!(follower.grants(vote_request(S2, T7, at(2, T2))), "the vote of the term is still free");
}

/// A deposed leader votes like any other server.
#[test]
fn a_leader_that_learns_of_a_later_term_may_vote_in_it() {
    let (mut leader, _) = TestServer::leader_of(3, &[1]);
    assert!(leader.grants(vote_request(S2, T3, at(1, T1))));
    assert_eq!(leader.role(), RoleKind::Follower);
    assert_eq!(leader.node.voted_for(), Some(S2));
}

/// A vote given before a crash still counts after it (Figure 2, persistent state). No other
/// candidate gets a vote in this term; the same candidate gets it again.
#[test]
fn a_vote_survives_a_restart() {
    let mut follower = TestServer::follower(&[1]);
    assert!(follower.grants(vote_request(S1, T2, at(1, T1))));

    follower.restart();
    assert!(!follower.grants(vote_request(S2, T2, at(1, T1))));
    assert!(follower.grants(vote_request(S1, T2, at(1, T1))));
}

/// A candidate's vote for itself also survives a crash.
#[test]
fn the_own_vote_survives_a_restart() {
    let (mut candidate, vote_requests) = TestServer::candidate_of(3, &[1]);
    candidate.restart();
    assert_eq!(candidate.role(), RoleKind::Follower);
    assert_eq!(candidate.node.term(), T2);
    assert!(!candidate.grants(vote_request(S2, T2, at(1, T1))));

    // An answer to a request from before the crash does not make the server a leader.
    candidate.receive_reply(vote_requests.call_to(S1), vote_granted(T2));
    assert_eq!(candidate.role(), RoleKind::Follower);

    // Its next election is in a later term.
    candidate.time_out();
    assert_eq!(candidate.node.term(), T3);
}

/// A term without a vote also survives a restart. The vote in this term is still available; votes
/// in earlier terms are not.
#[test]
fn a_term_survives_a_restart() {
    let mut follower = TestServer::follower(&[1, 2]);
    follower.receive(vote_request(S1, T7, LOG_START));
    follower.restart();
    assert!(!follower.grants(vote_request(S1, T6, at(2, T2))));
    assert!(follower.grants(vote_request(S2, T7, at(2, T2))));
}

/// If the whole log is in the snapshot, the end of the snapshot counts as the end of the log (§7).
#[test]
fn the_snapshot_counts_as_log() {
    let mut follower = TestServer::follower(&[1, 2]).with_commit_index(2);
    follower.snapshot_up_to(2);
    assert!(!follower.grants(vote_request(S2, T5, at(1, T2))));
    assert!(!follower.grants(vote_request(S2, T5, at(9, T1))));
    assert!(follower.grants(vote_request(S2, T5, at(2, T2))));
}
