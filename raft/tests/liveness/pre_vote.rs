//! Pre-vote (dissertation §9.6): before a server enters a new term, it asks as a *pre-candidate*
//! whether a majority would vote for it there. The request has that future term, whereas the reply
//! has the voter's current one.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `heartbeat(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `follower_of(3, log)` is in a group of three, in the term of its last entry.

use raft_core::consensus::{Config, RoleKind};
use raft_core::messages::AppendOutcome::Matched;
use raft_core::messages::{Request, VoteKind};

use crate::harness::{Calls, ELECTION_TIMEOUT, HEARTBEAT, TestServer};
use crate::helpers::{follower_of, pre_vote_request};
use crate::notation::{
    S0, S1, S2, S3, T1, T2, T3, T7, at, heartbeat, saved_log, vote_granted, vote_refused,
    vote_request,
};

/// A server that receives nothing asks the others before it enters a new term. So its term stays
/// the same, however long it is cut off.
#[test]
fn a_server_that_is_cut_off_keeps_its_term() {
    let mut server = follower_of(3, &[1, 2]);
    for _ in 0..100 {
        let effects = server.time_out();
        assert_eq!(server.role(), RoleKind::PreCandidate);
        assert!(effects.save.is_empty(), "nothing durable changes: {effects:?}");
        for call in &effects.messages {
            let Request::Vote(args) = &call.request else { panic!("{call:?}") };
            assert_eq!(args.term, T3);
            assert_eq!(args.kind, VoteKind::PreVote);
        }
    }
    assert_eq!(server.node.term(), T2);
    assert_eq!(server.node.voted_for(), None);
}

/// If a majority would vote for a pre-candidate, it becomes a candidate in the next term.
#[test]
fn a_majority_of_pre_votes_starts_the_election() {
    let mut server = follower_of(5, &[1]);
    let pre_votes = server.time_out();
    server.receive_reply(pre_votes.call_to(S1), vote_granted(T1));
    assert_eq!(server.role(), RoleKind::PreCandidate, "two of five are no majority");

    let election = server.receive_reply(pre_votes.call_to(S2), vote_granted(T1));
    assert_eq!(server.role(), RoleKind::Candidate);
    assert_eq!(server.node.term(), T2);
    assert_eq!(server.node.voted_for(), Some(S0));
    let Request::Vote(args) = &election.call_to(S3).request else { panic!("{election:?}") };
    assert_eq!(args.term, T2);
    assert_eq!(args.kind, VoteKind::Vote);
}

/// Granting a pre-vote does not change the voter's term, vote or timer, so it can grant one to
/// several servers.
#[test]
fn a_granted_pre_vote_changes_nothing() {
    let mut server = follower_of(5, &[1, 2]);
    let election_due = server.node.wake_at();
    for candidate in [S1, S2, S3] {
        assert!(server.grants(pre_vote_request(candidate, T3, at(2, T2))));
    }
    assert_eq!(server.node.term(), T2);
    assert_eq!(server.node.voted_for(), None);
    assert_eq!(server.node.wake_at(), election_due, "the election timer goes on");
}

/// A server with an outdated log or term gets no pre-vote.
#[test]
fn a_pre_vote_is_refused_to_a_server_that_cannot_win() {
    let mut server = follower_of(3, &[1, 2]);
    assert!(
        !server.grants(pre_vote_request(S1, T3, at(5, T1))),
        "the last entry is of an older term"
    );
    assert!(!server.grants(pre_vote_request(S1, T3, at(1, T2))), "the log is shorter");
    assert!(!server.grants(pre_vote_request(S1, T2, at(2, T2))), "term 2 has already begun");
}

/// While a server receives messages from a leader, it grants no pre-votes. One election timeout
/// after the last message, it grants them to every server with an up-to-date log.
#[test]
fn a_live_leader_is_a_reason_to_refuse() {
    let mut server = follower_of(3, &[1]);
    assert_eq!(server.receive_append(heartbeat(T1).after(1, T1)), Matched);

    server.wait(ELECTION_TIMEOUT - 1);
    assert!(!server.grants(pre_vote_request(S2, T2, at(1, T1))));

    server.wait(1);
    assert!(server.grants(pre_vote_request(S2, T2, at(1, T1))));
}

/// A server that rejected a pre-vote because it had just received a heartbeat is asked again.
/// Otherwise the first follower whose timeout elapses would have to wait for another timeout.
#[test]
fn a_refused_pre_vote_is_asked_for_again() {
    let mut server = follower_of(3, &[1]);
    let pre_votes = server.time_out();
    server.receive_reply(pre_votes.call_to(S1), vote_refused(T1));
    server.receive_reply(pre_votes.call_to(S2), vote_refused(T1));
    assert_eq!(server.role(), RoleKind::PreCandidate);

    let resent = server.tick_after(HEARTBEAT);
    server.receive_reply(resent.call_to(S2), vote_granted(T1));
    assert_eq!(server.role(), RoleKind::Candidate);
}

/// An answer to an earlier attempt does not count, because its sender may have received a heartbeat
/// since.
#[test]
fn a_late_pre_vote_does_not_count() {
    let mut server = follower_of(3, &[1]);
    let first = server.time_out();
    let second = server.time_out();
    server.receive_reply(first.call_to(S1), vote_granted(T1));
    assert_eq!(server.role(), RoleKind::PreCandidate);

    server.receive_reply(second.call_to(S1), vote_granted(T1));
    assert_eq!(server.role(), RoleKind::Candidate);
}

/// A rejection contains the term of its sender. If this term is later, the attempt ends. So a
/// server that was disconnected learns the present term.
#[test]
fn a_later_term_in_a_refusal_is_entered() {
    let mut server = follower_of(3, &[1]);
    let pre_votes = server.time_out();
    server.receive_reply(pre_votes.call_to(S1), vote_refused(T7));
    assert_eq!(server.role(), RoleKind::Follower);
    assert_eq!(server.node.term(), T7);
}

/// A candidate that does not win asks for pre-votes again before it enters another term.
#[test]
fn a_candidate_without_a_majority_goes_back_to_asking() {
    let mut server = follower_of(3, &[1]);
    let pre_votes = server.time_out();
    server.receive_reply(pre_votes.call_to(S1), vote_granted(T1));
    assert_eq!(server.role(), RoleKind::Candidate);
    assert_eq!(server.node.term(), T2);

    server.time_out();
    assert_eq!(server.role(), RoleKind::PreCandidate);
    assert_eq!(server.node.term(), T2);
}

/// On slow links, servers that start elections at about the same time would all vote for
/// themselves. The pre-votes show them each other's attempts. The server with the smallest id goes
/// first, and the others ask again a little later.
#[test]
fn a_pre_candidate_gives_way_once() {
    let mut server = TestServer::start(Config::new(S1, 3), saved_log(&[1]));
    let rival_request = pre_vote_request(S0, T2, at(1, T1));

    // S1 wins its pre-vote, but has learned that S0 is running too.
    let first_attempt = server.time_out();
    assert!(server.grants(rival_request.clone()));
    server.receive_reply(first_attempt.call_to(S0), vote_granted(T1));
    assert_eq!(server.role(), RoleKind::PreCandidate, "S0 goes first");
    server.receive_reply(first_attempt.call_to(S2), vote_granted(T1));
    assert_eq!(server.role(), RoleKind::PreCandidate, "a second answer changes nothing");

    // It gives the vote request of S0 two heartbeat intervals to arrive.
    assert!(server.tick_after(2 * HEARTBEAT - 1).messages.is_empty());
    let second_attempt = server.tick_after(1);

    // S0 is still in its pre-vote and may never win it, so this time S1 does not yield.
    assert!(server.grants(rival_request));
    server.receive_reply(second_attempt.call_to(S2), vote_granted(T1));
    assert_eq!(server.role(), RoleKind::Candidate);
    assert_eq!(server.node.term(), T2);
}

/// No server gives way to one with a larger id, unless that server's log is more up to date.
#[test]
fn the_better_log_goes_first() {
    let role_after_pre_vote = |rival_log_end| {
        let mut server = follower_of(3, &[1]);
        let pre_votes = server.time_out();
        assert!(server.grants(pre_vote_request(S1, T2, rival_log_end)));
        server.receive_reply(pre_votes.call_to(S2), vote_granted(T1));
        server.role()
    };
    assert_eq!(role_after_pre_vote(at(1, T1)), RoleKind::Candidate, "the logs are equal");
    assert_eq!(role_after_pre_vote(at(2, T1)), RoleKind::PreCandidate, "S1 has the longer log");
}

/// A pre-candidate that receives a message from the leader of its term becomes its follower.
#[test]
fn a_pre_candidate_that_hears_the_leader_follows() {
    let mut server = follower_of(3, &[1]);
    server.time_out();
    assert_eq!(server.receive_append(heartbeat(T1).after(1, T1)), Matched);
    assert_eq!(server.role(), RoleKind::Follower);
    assert_eq!(server.node.leader(), Some(S1));
}

/// A granted pre-vote does not promise a vote: the one vote of the term may go to another server.
#[test]
fn a_pre_vote_is_no_promise() {
    let mut server = follower_of(3, &[1]);
    assert!(server.grants(pre_vote_request(S1, T2, at(1, T1))));
    assert!(server.grants(vote_request(S2, T2, at(1, T1))));
    assert!(!server.grants(vote_request(S1, T2, at(1, T1))), "S2 has the vote of term 2");
}

/// A group of one needs no pre-votes.
#[test]
fn a_group_of_one_elects_itself() {
    let mut server = follower_of(1, &[1]);
    server.time_out();
    assert_eq!(server.role(), RoleKind::Leader);
    assert_eq!(server.node.term(), T2);
}

/// With the paper's rules, an election begins at once.
#[test]
fn the_papers_rules_ask_nobody_first() {
    let mut server = TestServer::start(Config::paper(S0, 3), saved_log(&[1]));
    server.time_out();
    assert_eq!(server.role(), RoleKind::Candidate);
    assert_eq!(server.node.term(), T2);
    assert!(server.grants(vote_request(S1, T3, at(1, T1))));
}
