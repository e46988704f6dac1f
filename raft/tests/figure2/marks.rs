//! The core reports rare cases by name, as coverage points (marks). A sweep counts them, so a wrong
//! name would hide a gap in the tests.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `append(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `candidate_of(3, log)` is in a group of three, in the term after that of its last entry.
//! - *Probes* are a new leader's first heartbeats.

use raft_core::consensus::Effects;
use raft_core::marks::Mark;
use raft_core::messages::AppendOutcome::{Conflict, TooShort};
use raft_core::messages::Request;

use crate::harness::{Calls, TestServer};
use crate::notation::{
    S1, S2, T1, T2, T3, T4, T5, T9, append, append_reply, at, heartbeat, index, install,
    snapshot_at, vote_granted, vote_request,
};

/// The coverage points that a step has reached.
fn marks(effects: &Effects) -> Vec<Mark> {
    effects.marks.iter().collect()
}

/// The coverage points that a follower reaches when it receives one request.
fn marks_of_request(mut follower: TestServer, request: impl Into<Request>) -> Vec<Mark> {
    marks(&follower.receive(request))
}

/// A follower with the log `[1, 2]` that has heard from its leader, but knows of no commit.
fn follower_in_term_2() -> TestServer {
    TestServer::follower(&[1, 2]).with_commit_index(0)
}

#[test]
fn ordinary_requests_reach_no_mark() {
    assert_eq!(marks_of_request(follower_in_term_2(), append(T2).after(2, T2).entries(&[2])), []);
    assert_eq!(marks_of_request(follower_in_term_2(), vote_request(S1, T3, at(2, T2))), []);
}

#[test]
fn outdated_and_repeated_requests_are_marked() {
    for (request, mark) in [
        (vote_request(S1, T3, at(9, T1)), Mark::VoteRefusedOldLog),
        (append(T1).after(1, T1).entries(&[1]).into(), Mark::StaleRequest),
        (append(T2).after(1, T1).entries(&[2]).into(), Mark::DuplicateAppend),
    ] {
        let follower = follower_in_term_2();
        assert_eq!(marks_of_request(follower, request), [mark]);
    }
}

/// The follower's log is `[1, 2, 2]`. An entry or a snapshot of term 3 conflicts with it at index
/// 2, whereas a snapshot of term 2 either ends inside it or reaches beyond it.
#[test]
fn each_way_of_replacing_entries_has_its_own_mark() {
    for (request, mark) in [
        (append(T3).after(1, T1).entries(&[3]).into(), Mark::SuffixCut),
        (install(T3, snapshot_at(2, T3)), Mark::SnapshotOverConflict),
        (install(T3, snapshot_at(2, T2)), Mark::SnapshotKeepsSuffix),
        (install(T3, snapshot_at(4, T2)), Mark::SnapshotBeyondLog),
    ] {
        let follower = TestServer::follower(&[1, 2, 2]).with_commit_index(1);
        assert_eq!(marks_of_request(follower, request), [mark]);
    }
}

#[test]
fn a_snapshot_of_committed_entries_is_marked_as_stale() {
    let follower = TestServer::follower(&[1, 2, 2]).with_commit_index(2);
    assert_eq!(marks_of_request(follower, install(T3, snapshot_at(2, T2))), [Mark::StaleSnapshot]);
}

#[test]
fn requests_for_a_vote_that_is_already_given_are_marked() {
    let mut follower = TestServer::follower(&[1]);
    assert_eq!(marks(&follower.receive(vote_request(S1, T2, at(1, T1)))), []);

    let same_candidate = follower.receive(vote_request(S1, T2, at(1, T1)));
    assert_eq!(marks(&same_candidate), [Mark::VoteRepeated]);

    let other_candidate = follower.receive(vote_request(S2, T2, at(1, T1)));
    assert_eq!(marks(&other_candidate), [Mark::VoteRefusedGiven]);
}

#[test]
fn the_steps_of_an_unsuccessful_candidate_are_marked() {
    let (mut candidate, vote_requests) = TestServer::candidate_of(3, &[1]);
    assert_eq!(marks(&vote_requests), []);
    assert_eq!(marks(&candidate.time_out()), [Mark::ElectionStartsOver]);

    let late_vote = candidate.receive_reply(vote_requests.call_to(S1), vote_granted(T2));
    assert_eq!(marks(&late_vote), [Mark::StaleReply]);

    let defeat = candidate.receive(heartbeat(T3).after(1, T1));
    assert_eq!(marks(&defeat), [Mark::CandidateHearsLeader]);
}

#[test]
fn the_mark_of_a_deposed_leader_names_the_cause() {
    let (mut leader, probes) = TestServer::leader_of(3, &[1]);
    let deposed =
        leader.receive_reply(probes.call_to(S1), append_reply(T9, TooShort { last: index(0) }));
    assert_eq!(marks(&deposed), [Mark::LeaderDeposedByReply]);

    let (mut leader, _) = TestServer::leader_of(3, &[1]);
    let deposed = leader.receive(heartbeat(T9).after(1, T1));
    assert_eq!(marks(&deposed), [Mark::LeaderDeposedByRequest]);
}

/// After a conflict, the mark depends on whether the leader's log has the follower's term. Here it
/// has entries of term 4, but none of term 5.
#[test]
fn each_way_of_backing_up_has_its_own_mark() {
    for (rejection, mark) in [
        (TooShort { last: index(2) }, Mark::BackingUpTooShort),
        (Conflict { term: T5, first: index(2) }, Mark::BackingUpUnknownTerm),
        (Conflict { term: T4, first: index(1) }, Mark::BackingUpKnownTerm),
    ] {
        let (mut leader, probes) = TestServer::leader_of(3, &[4, 4, 6, 6, 6]);
        assert_eq!(marks(&leader.receive_rejection(probes.call_to(S1), rejection)), [mark]);

        let repeated = leader.receive_rejection(probes.call_to(S1), rejection);
        assert_eq!(marks(&repeated), [mark, Mark::StaleRefusal], "it has already backed up");
    }
}

/// Entries of earlier terms on a majority wait for an entry of the leader's own term (§5.4.2).
#[test]
fn the_delayed_commit_of_earlier_terms_is_marked() {
    let (mut leader, probes) = TestServer::leader_of(3, &[1, 2]);
    assert_eq!(marks(&leader.receive_success(probes.call_to(S1))), [Mark::CommitWaits]);

    let proposed = leader.propose("x");
    assert_eq!(marks(&leader.receive_success(proposed.call_to(S1))), [Mark::CommitsEarlierTerms]);
}
