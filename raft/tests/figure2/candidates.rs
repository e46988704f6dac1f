//! Figure 2, "Rules for Servers: Candidates" (§5.2), including votes that arrive late, twice or for
//! another election.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `append(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - `candidate_of(3, log)` is in a group of three, in the term after that of its last entry.

use raft_core::consensus::{Config, RoleKind};
use raft_core::messages::AppendOutcome::{Matched, StaleTerm};
use raft_core::messages::{Request, RequestVoteArgs, VoteKind};

use crate::harness::{Calls, ELECTION_TIMEOUT, HEARTBEAT, TestServer};
use crate::notation::{
    S0, S1, S2, S3, S4, T1, T2, T3, T4, append, append_reply, at, first_peers, indexes, install,
    saved_log, snapshot_at, snapshot_reply, vote_granted, vote_refused,
};

/// "On conversion to candidate, start election: increment currentTerm, vote for self, reset
/// election timer, send RequestVote RPCs to all other servers". Term and vote are saved before the
/// requests are sent.
#[test]
fn an_election_starts_with_a_new_term_and_the_own_vote() {
    let mut server = TestServer::start(Config::paper(S0, 5), saved_log(&[1, 3]));
    let effects = server.time_out();
    assert_eq!(server.node.term(), T4);
    assert_eq!(server.node.voted_for(), Some(S0));
    assert_eq!(effects.new_role, Some(RoleKind::Candidate));

    // The same step saves the term and the vote.
    assert!(effects.save.header);
    assert_eq!(server.disk.term(), T4);
    assert_eq!(server.disk.voted_for(), Some(S0));

    // Every other server is asked, and is told where the candidate's log ends.
    let expected = Request::Vote(RequestVoteArgs {
        term: T4,
        candidate: S0,
        last: at(2, T3),
        kind: VoteKind::Vote,
        is_member: false,
    });
    assert_eq!(effects.messages.len(), 4);
    for peer in [S1, S2, S3, S4] {
        assert_eq!(effects.call_to(peer).request, expected);
    }

    // The timer has restarted, so nothing happens before the next timeout.
    server.tick_after(ELECTION_TIMEOUT - 1);
    assert_eq!(server.node.term(), T4);
}

/// "If votes received from majority of servers: become leader": two of three, three of five.
#[test]
fn a_majority_makes_a_leader() {
    for (servers, other_votes) in [(2, 1), (3, 1), (4, 2), (5, 2), (7, 3)] {
        let (mut candidate, vote_requests) = TestServer::candidate_of(servers, &[1]);
        for peer in first_peers(other_votes) {
            assert_eq!(candidate.role(), RoleKind::Candidate, "{servers} servers, before {peer}");
            candidate.receive_reply(vote_requests.call_to(peer), vote_granted(T2));
        }
        assert_eq!(candidate.role(), RoleKind::Leader, "{servers} servers");
        assert_eq!(candidate.node.term(), T2, "in the term of the election");
    }
}

/// A group of one elects itself.
#[test]
fn a_group_of_one_elects_itself() {
    let mut server = TestServer::start(Config::paper(S0, 1), saved_log(&[1]));
    let effects = server.time_out();
    assert_eq!(effects.new_role, Some(RoleKind::Leader));
    assert!(effects.messages.is_empty());

    let effects = server.propose("x");
    assert_eq!(effects.committed, Some(indexes(1..=2)));
}

/// Rejections do not count as votes, however many there are.
#[test]
fn refusals_do_not_count() {
    let (mut candidate, vote_requests) = TestServer::candidate_of(5, &[1]);
    for peer in [S1, S2, S3, S4] {
        candidate.receive_reply(vote_requests.call_to(peer), vote_refused(T2));
    }
    assert_eq!(candidate.role(), RoleKind::Candidate);
}

/// A vote that arrives twice counts once, even if the request was sent twice.
#[test]
fn a_repeated_vote_counts_once() {
    let (mut candidate, vote_requests) = TestServer::candidate_of(5, &[1]);
    candidate.receive_reply(vote_requests.call_to(S1), vote_granted(T2));
    candidate.receive_reply(vote_requests.call_to(S1), vote_granted(T2));
    assert_eq!(candidate.role(), RoleKind::Candidate);

    candidate.receive_reply(vote_requests.call_to(S2), vote_granted(T2));
    assert_eq!(candidate.role(), RoleKind::Leader);
}

/// A vote of an earlier election does not count in this one (§5.2: "for the same term").
#[test]
fn a_vote_of_an_earlier_election_does_not_count() {
    let (mut candidate, first) = TestServer::candidate_of(3, &[1]);
    let second = candidate.time_out();
    assert_eq!(candidate.node.term(), T3);
    candidate.receive_reply(first.call_to(S1), vote_granted(T2));
    assert_eq!(candidate.role(), RoleKind::Candidate);

    // An answer to the old request does not count either, even if its sender is in the new term by
    // now.
    candidate.receive_reply(first.call_to(S1), vote_granted(T3));
    assert_eq!(candidate.role(), RoleKind::Candidate);

    // Nor does an answer with the old term to the new request, which no correct server sends.
    candidate.receive_reply(second.call_to(S1), vote_granted(T2));
    assert_eq!(candidate.role(), RoleKind::Candidate);
    candidate.receive_reply(second.call_to(S1), vote_granted(T3));
    assert_eq!(candidate.role(), RoleKind::Leader);
}

/// "If AppendEntries RPC received from new leader: convert to follower". A vote that arrives later
/// does not create a second leader in the term.
#[test]
fn a_candidate_yields_to_the_leader_of_its_term() {
    let (mut candidate, vote_requests) = TestServer::candidate_of(3, &[1]);
    assert_eq!(candidate.receive_append(append(T2).after(1, T1).entries(&[2])), Matched);
    assert_eq!(candidate.role(), RoleKind::Follower);
    assert_eq!(candidate.node.term(), T2);
    assert_eq!(candidate.node.voted_for(), Some(S0));

    candidate.receive_reply(vote_requests.call_to(S2), vote_granted(T2));
    assert_eq!(candidate.role(), RoleKind::Follower);
}

/// A snapshot has the same effect, because only a leader sends one (Figure 13).
#[test]
fn a_candidate_yields_to_a_snapshot_of_its_term() {
    let (mut candidate, _) = TestServer::candidate_of(3, &[1]);
    candidate.receive(install(T2, snapshot_at(5, T1)));
    assert_eq!(candidate.role(), RoleKind::Follower);
    assert_eq!(candidate.node.leader(), Some(S1));
}

/// A leader of an earlier term does not stop a candidate.
#[test]
fn a_candidate_does_not_yield_to_an_old_leader() {
    let (mut candidate, _) = TestServer::candidate_of(3, &[1]);
    let outcome = candidate.receive_append(append(T1).after(1, T1).entries(&[1]).commit(2));
    assert_eq!(outcome, StaleTerm);
    assert_eq!(candidate.role(), RoleKind::Candidate);
    assert_eq!(candidate.log_terms(), [1]);
}

/// "If election timeout elapses: start new election".
#[test]
fn a_split_vote_ends_in_a_new_election() {
    let (mut candidate, _) = TestServer::candidate_of(3, &[1]);
    let effects = candidate.time_out();
    assert_eq!(candidate.node.term(), T3);
    assert_eq!(effects.new_role, Some(RoleKind::Candidate), "a new election is reported");
    assert_eq!(effects.messages.len(), 2);
    assert!(effects.save.header);
}

/// §5.1: "Servers retry RPCs if they do not receive a response in a timely manner". The candidate
/// repeats its request at every heartbeat interval, but only to servers that have not answered.
#[test]
fn silent_servers_are_asked_again() {
    // S1 and S2 answer, the call to S3 fails, and the call to S4 hangs.
    let (mut candidate, vote_requests) = TestServer::candidate_of(5, &[1]);
    candidate.receive_reply(vote_requests.call_to(S1), vote_granted(T2));
    candidate.receive_reply(vote_requests.call_to(S2), vote_refused(T2));
    let after_failure = candidate.fail_call(vote_requests.call_to(S3));
    assert!(after_failure.messages.is_empty(), "a failed request is not repeated immediately");
    assert_eq!(candidate.node.wake_at(), candidate.now + HEARTBEAT);

    let resent = candidate.tick_after(HEARTBEAT);
    assert!(!resent.has_call_to(S1));
    assert!(!resent.has_call_to(S2));
    assert_eq!(resent.call_to(S3).request, vote_requests.call_to(S3).request);
    assert_eq!(resent.call_to(S4).request, vote_requests.call_to(S4).request);

    candidate.receive_reply(resent.call_to(S4), vote_granted(T2));
    assert_eq!(candidate.role(), RoleKind::Leader);
}

/// A vote that arrives after the election is won changes nothing, and neither does an answer of the
/// wrong kind.
#[test]
fn surplus_and_mistaken_answers_change_nothing() {
    let (mut candidate, vote_requests) = TestServer::candidate_of(5, &[1]);
    candidate.receive_reply(vote_requests.call_to(S1), append_reply(T2, Matched));
    candidate.receive_reply(vote_requests.call_to(S2), snapshot_reply(T2));
    assert_eq!(candidate.role(), RoleKind::Candidate);

    candidate.receive_reply(vote_requests.call_to(S1), vote_granted(T2));
    candidate.receive_reply(vote_requests.call_to(S2), vote_granted(T2));
    assert_eq!(candidate.role(), RoleKind::Leader);

    let before = candidate.node.view();
    let effects = candidate.receive_reply(vote_requests.call_to(S3), vote_granted(T2));
    assert!(effects.messages.is_empty());
    assert_eq!(candidate.node.view(), before);
    assert_eq!(candidate.match_index(S3), 0);
}

/// A failed vote request of an earlier term changes nothing.
#[test]
fn a_failed_vote_request_changes_nothing() {
    let (mut candidate, first) = TestServer::candidate_of(3, &[1]);
    candidate.time_out();
    let before = candidate.node.view();
    assert!(candidate.fail_call(first.call_to(S1)).messages.is_empty());
    assert_eq!(candidate.node.view(), before);
}
