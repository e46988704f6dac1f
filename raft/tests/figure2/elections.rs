//! Elections among servers whose logs are empty: one test for each rule that part 3A of the labs
//! needs (docs/labs/rules-track.md). The other files cover every case of these rules.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `candidate_of(3, log)` is in a group of three, in the term after that of its last entry.
//! - *Probes* are a new leader's first heartbeats. It is *synced* once all have been accepted.

use std::assert_matches;

use raft_core::consensus::RoleKind;
use raft_core::messages::AppendOutcome::StaleTerm;
use raft_core::messages::Request;

use crate::harness::{Calls, ELECTION_TIMEOUT, HEARTBEAT, TestServer};
use crate::notation::{
    LOG_START, S0, S1, S2, S3, T1, T2, T3, T4, T5, append_reply, first_peers, heartbeat,
    vote_granted, vote_refused, vote_request,
};

/// "Candidates (§5.2)": the server enters the next term, votes for itself, and sends a request to
/// all others.
#[test]
fn silence_begins_the_next_term() {
    let mut server = TestServer::follower(&[]);
    let effects = server.time_out();
    assert_eq!(server.role(), RoleKind::Candidate);
    assert_eq!(server.node.term(), T1);
    assert_eq!(server.node.voted_for(), Some(S0));

    for peer in [S1, S2] {
        assert_matches!(effects.call_to(peer).request, Request::Vote(_));
    }
}

/// A majority is two servers out of three, or three out of four or five.
#[test]
fn more_than_half_of_the_votes_make_a_leader() {
    for (servers, other_votes) in [(3, 1), (4, 2), (5, 2)] {
        let (mut candidate, vote_requests) = TestServer::candidate_of(servers, &[]);
        for peer in first_peers(other_votes) {
            assert_eq!(candidate.role(), RoleKind::Candidate, "{servers} servers, before {peer}");
            candidate.receive_reply(vote_requests.call_to(peer), vote_granted(T1));
        }
        assert_eq!(candidate.role(), RoleKind::Leader, "{servers} servers");
    }
}

/// A rejection is not a vote, and a vote that arrives twice counts once.
#[test]
fn only_different_votes_count() {
    let (mut candidate, vote_requests) = TestServer::candidate_of(5, &[]);
    candidate.receive_reply(vote_requests.call_to(S1), vote_granted(T1));
    candidate.receive_reply(vote_requests.call_to(S1), vote_granted(T1));
    candidate.receive_reply(vote_requests.call_to(S2), vote_refused(T1));
    candidate.receive_reply(vote_requests.call_to(S3), vote_refused(T1));
    assert_eq!(candidate.role(), RoleKind::Candidate);
}

/// "If votedFor is null or candidateId […] grant vote", once in each term.
#[test]
fn the_first_candidate_of_a_term_gets_the_vote() {
    let mut follower = TestServer::follower(&[]);
    assert!(follower.grants(vote_request(S2, T1, LOG_START)));
    assert!(!follower.grants(vote_request(S1, T1, LOG_START)), "the vote of the term is given");
    assert!(follower.grants(vote_request(S2, T1, LOG_START)), "the request may have arrived twice");
    assert!(follower.grants(vote_request(S1, T2, LOG_START)), "another term, another vote");
}

/// "If RPC request […] contains term T > currentTerm: set currentTerm = T, convert to follower",
/// and "Reply false if term < currentTerm".
#[test]
fn a_request_may_be_of_another_term() {
    let (mut leader, _) = TestServer::leader_of(3, &[]);
    assert_eq!(leader.reply_to(heartbeat(T5)).term(), T5);
    assert_eq!(leader.role(), RoleKind::Follower);
    assert_eq!(leader.node.term(), T5);
    assert_eq!(leader.reply_to(vote_request(S2, T4, LOG_START)), vote_refused(T5));

    let late = leader.receive_append(heartbeat(T4));
    assert_eq!(late, StaleTerm);
}

/// "If RPC […] response contains term T > currentTerm: set currentTerm = T, convert to follower".
#[test]
fn an_answer_may_end_a_leadership() {
    let (mut leader, probes) = TestServer::leader_of(3, &[]);
    leader.receive_reply(probes.call_to(S1), append_reply(T3, StaleTerm));
    assert_eq!(leader.role(), RoleKind::Follower);
    assert_eq!(leader.node.term(), T3);
    assert_eq!(leader.node.voted_for(), None, "no vote yet in the new term");
}

/// "If AppendEntries RPC received from new leader: convert to follower", with a new election
/// timeout.
#[test]
fn a_candidate_follows_the_leader_of_its_term() {
    let (mut candidate, _) = TestServer::candidate_of(3, &[]);
    candidate.wait(ELECTION_TIMEOUT - 1);
    candidate.receive(heartbeat(T1));
    assert_eq!(candidate.role(), RoleKind::Follower);
    assert_eq!(candidate.node.leader(), Some(S1));

    candidate.tick_after(ELECTION_TIMEOUT - 1);
    assert_eq!(candidate.role(), RoleKind::Follower, "the leader was heard");

    candidate.tick_after(1);
    assert_eq!(candidate.role(), RoleKind::Candidate, "the leader has been silent since");
}

/// "Repeat during idle periods to prevent election timeouts".
#[test]
fn a_leader_goes_on_sending_heartbeats() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    for _ in 0..3 {
        assert!(leader.tick_after(HEARTBEAT - 1).messages.is_empty());
        let heartbeats = leader.tick_after(1);
        for peer in [S1, S2] {
            assert!(heartbeats.append_to(peer).entries.is_empty());
            leader.receive_success(heartbeats.call_to(peer));
        }
    }
}
