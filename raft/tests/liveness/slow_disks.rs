//! Elections that may outlast their timeout, because the votes are still being saved.
//!
//! A candidate that tolerates slow disks stays in its term after a timeout as long as it can still
//! win, but at most for `Timing::disk_patience`. The other servers hold back meanwhile.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `follower_of(3, log)` is in a group of three, in the term of its last entry.

use raft_core::consensus::{Config, Effects, RoleKind};
use raft_core::timing::Time;

use crate::harness::{Calls, HEARTBEAT, MAX_ELECTION_TIMEOUT, TestServer};
use crate::helpers::{follower_of, pre_vote_request};
use crate::notation::{
    S0, S1, S2, S3, T1, T2, T3, at, saved_log, vote_granted, vote_refused, vote_request, voters,
};

/// A candidate in term 2, in a group of five. Pre-vote is off, so the candidate starts a new term
/// if it gives up.
fn patient_candidate() -> (TestServer, Effects) {
    let mut server = TestServer::start(Config::paper(S0, 5), saved_log(&[1]));
    server.node.tolerate_slow_disks();
    let requests = server.time_out();
    (server, requests)
}

/// Lets the longest election timeout pass. Returns the effects, with any new vote requests.
fn outlast_timeout(server: &mut TestServer) -> Effects {
    server.tick_after(server.node.config().timing.election_max)
}

/// A vote from before the timeout no longer counts, because the voter may have lost its disk and
/// recovered in the meantime.
#[test]
fn a_vote_from_before_the_timeout_must_be_repeated() {
    let (mut candidate, first) = patient_candidate();
    candidate.receive_reply(first.call_to(S1), vote_granted(T2));

    // After the timeout, only the vote of S2 answers a current request.
    let second = outlast_timeout(&mut candidate);
    candidate.receive_reply(first.call_to(S3), vote_granted(T2));
    candidate.receive_reply(second.call_to(S2), vote_granted(T2));
    assert_eq!(candidate.role(), RoleKind::Candidate);

    candidate.receive_reply(second.call_to(S1), vote_granted(T2));
    assert_eq!(candidate.role(), RoleKind::Leader);
    assert_eq!(candidate.node.term(), T2);
}

/// Three of five servers refuse, so no slow disk can change the result.
#[test]
fn an_election_that_is_lost_is_not_prolonged() {
    let (mut candidate, requests) = patient_candidate();
    for peer in [S1, S2, S3] {
        candidate.receive_reply(requests.call_to(peer), vote_refused(T2));
    }
    outlast_timeout(&mut candidate);
    assert_eq!(candidate.node.term(), T3);
}

#[test]
fn an_election_ends_when_a_disk_would_count_as_stuck() {
    let (mut candidate, _) = patient_candidate();
    let timing = candidate.node.config().timing;
    let timeouts_until_stuck = timing.disk_patience / timing.election_max;

    for _ in 0..timeouts_until_stuck - 1 {
        outlast_timeout(&mut candidate);
        assert_eq!(candidate.node.term(), T2);
    }
    outlast_timeout(&mut candidate);
    assert_eq!(candidate.node.term(), T3);
}

/// A candidate of three whose pre-vote was granted by S1, which then refuses its vote. Also returns
/// the requests of the pre-vote.
fn candidate_in_a_split_vote() -> (TestServer, Effects) {
    let mut server = follower_of(3, &[1]);
    server.node.tolerate_slow_disks();
    let pre_votes = server.time_out();
    let votes = server.receive_reply(pre_votes.call_to(S1), vote_granted(T1));
    server.receive_reply(votes.call_to(S1), vote_refused(T2));
    (server, pre_votes)
}

/// S2 has not even answered the pre-vote, which needs no disk. So it is down rather than slow, and
/// the candidate starts over.
#[test]
fn a_split_vote_does_not_wait_for_a_server_that_is_down() {
    let (mut candidate, _) = candidate_in_a_split_vote();
    outlast_timeout(&mut candidate);
    assert_eq!(candidate.role(), RoleKind::PreCandidate);
}

/// The late pre-vote shows that S2 is up, so it may be saving its vote.
#[test]
fn a_split_vote_waits_for_a_server_whose_pre_vote_came_late() {
    let (mut candidate, pre_votes) = candidate_in_a_split_vote();
    candidate.receive_reply(pre_votes.call_to(S2), vote_granted(T1));
    for _ in 0..2 {
        outlast_timeout(&mut candidate);
        assert_eq!(candidate.role(), RoleKind::Candidate);
        assert_eq!(candidate.node.term(), T2);
    }
}

/// S1 and S2 split the vote of term 2, and this server has voted for S1. Other votes for S1 may
/// still be being saved, so the server does not yet help S2 to start another term.
#[test]
fn a_voter_refuses_the_pre_vote_of_a_rival_until_its_own_timer_expires() {
    let mut server = follower_of(5, &[1]);
    server.node.tolerate_slow_disks();
    assert!(server.grants(vote_request(S1, T2, at(1, T1))));
    assert!(!server.grants(pre_vote_request(S2, T3, at(1, T1))));

    server.time_out();
    assert!(server.grants(pre_vote_request(S2, T3, at(1, T1))));
}

/// A learner that has missed its promotion votes, but never starts an election. If it refused
/// rivals until its own election, as other voters do, it would refuse them forever.
#[test]
fn a_voter_that_cannot_lead_does_not_wait_for_a_winner() {
    let members = Some(voters([S1, S2]).learners([S0]).sets());
    let mut server = TestServer::start(Config { members, ..Config::new(S0, 3) }, saved_log(&[1]));
    server.node.tolerate_slow_disks();
    assert!(server.grants(vote_request(S1, T2, at(1, T1))));

    server.time_out();
    assert!(server.grants(pre_vote_request(S2, T3, at(1, T1))));
}

/// The model checker sets the clock back to 0 after every step, with `forget_past`. That must not
/// extend the time for which a candidate waits.
#[test]
fn an_election_ends_in_time_although_the_clock_is_reset() {
    let (mut candidate, _) = patient_candidate();
    let timing = candidate.node.config().timing;
    for _ in 0..timing.disk_patience / timing.election_max {
        assert_eq!(candidate.node.term(), T2);
        candidate.node.forget_past();
        candidate.now = Time::ZERO;
        outlast_timeout(&mut candidate);
    }
    assert_eq!(candidate.node.term(), T3);
}

/// A server that grants a pre-vote leaves the candidate time to save its vote. It does so only
/// once, because the candidate may be unable to receive anything, and would then block elections
/// forever.
#[test]
fn a_server_that_grants_a_pre_vote_postpones_its_own_election_once() {
    let mut server = follower_of(3, &[1]);
    server.node.tolerate_slow_disks();

    // The first request postpones the election by two timeouts, and its repetitions add nothing.
    let postponed_heartbeats = 2 * MAX_ELECTION_TIMEOUT / HEARTBEAT;
    for _ in 0..postponed_heartbeats - 1 {
        assert!(server.grants(pre_vote_request(S1, T2, at(1, T1))));
        assert!(server.tick_after(HEARTBEAT).messages.is_empty());
    }

    server.tick_after(HEARTBEAT);
    assert_eq!(server.role(), RoleKind::PreCandidate);
}

/// If the server went on to win its pre-vote, it would depose the candidate that it has just voted
/// for.
#[test]
fn a_server_that_grants_its_vote_abandons_its_own_pre_vote() {
    let mut server = follower_of(3, &[1]);
    let pre_votes = server.time_out();
    assert!(server.grants(vote_request(S1, T1, at(1, T1))));

    server.receive_reply(pre_votes.call_to(S2), vote_granted(T1));
    assert_eq!(server.role(), RoleKind::Follower);
    assert_eq!(server.node.term(), T1);
}
