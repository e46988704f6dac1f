//! Answers that reach a leader late, twice or out of order. Each answer describes the follower at
//! the time when it was sent. The leader must not treat it as the present state (§5.3).
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `leader_of(3, log)` is in a group of three, in the term after that of its last entry.
//! - *Probes* are a new leader's first heartbeats. It is *synced* once all have been accepted.

use raft_core::messages::AppendOutcome::{Conflict, Matched, TooShort};

use crate::harness::{Calls, HEARTBEAT, TestServer};
use crate::notation::{
    LOG_START, S1, S2, T1, T2, T3, T4, append, append_reply, at, index, indexes, snapshot_reply,
    vote_granted, vote_request,
};

/// A repeated success contains nothing new and changes nothing. In particular, no index goes back.
#[test]
fn a_repeated_success_moves_nothing() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let first = leader.propose("a");
    leader.receive_success(first.call_to(S1));
    let second = leader.propose("b");
    leader.receive_success(second.call_to(S1));
    assert_eq!(leader.match_index(S1), 2);
    assert_eq!(leader.next_index(S1), 3);

    // The answer to the first request arrives again.
    assert!(leader.receive_success(first.call_to(S1)).messages.is_empty());
    assert_eq!(leader.match_index(S1), 2);
    assert_eq!(leader.next_index(S1), 3);
}

/// Two successes arrive in the wrong order. The later one confirms everything, and the earlier one
/// adds nothing. The entries in the request count, not the length of the log when the answer
/// arrives.
#[test]
fn successes_out_of_order_count_for_what_they_carried() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let first = leader.propose("a");
    leader.propose("b");
    let second = leader.fail_call(first.call_to(S1)); // given up, but it did arrive
    leader.propose("c");

    // The second request has "a" and "b", and is answered before the first.
    leader.receive_success(second.call_to(S1));
    assert_eq!(leader.match_index(S1), 2, "two entries, though the log has three");
    leader.receive_success(first.call_to(S1));
    assert_eq!(leader.match_index(S1), 2);
    assert_eq!(leader.node.commit(), index(2));
}

/// A late success counts like any other, even if the leader had given up on the request.
#[test]
fn a_late_success_counts() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let first = leader.propose("a");

    // The leader gives up on a request at the second heartbeat after it.
    leader.tick_after(HEARTBEAT);
    leader.tick_after(HEARTBEAT);
    assert_eq!(leader.receive_success(first.call_to(S1)).committed, Some(indexes(1..=1)));
}

/// A rejection that arrives after a newer success is outdated.
#[test]
fn a_refusal_overtaken_by_a_success_moves_nothing() {
    let (mut leader, probes) = TestServer::leader_of(3, &[1, 1, 1]);

    // The answer to the first request arrives after the answer to the following heartbeat.
    let heartbeats = leader.tick_after(HEARTBEAT);
    leader.receive_success(heartbeats.call_to(S1));
    assert_eq!(leader.match_index(S1), 3);
    let effects = leader.receive_rejection(probes.call_to(S1), TooShort { last: index(1) });
    assert!(effects.messages.is_empty());
    assert_eq!(leader.match_index(S1), 3);
    assert_eq!(leader.next_index(S1), 4);
}

/// A repeated rejection moves the leader back only once.
#[test]
fn a_repeated_refusal_leads_back_once() {
    let (mut leader, probes) = TestServer::leader_of(3, &[1, 1, 1]);
    let resent = leader.receive_rejection(probes.call_to(S1), TooShort { last: index(1) });
    assert_eq!(resent.append_to(S1).prev, at(1, T1));
    let effects = leader.receive_rejection(probes.call_to(S1), TooShort { last: index(1) });
    assert!(effects.messages.is_empty());

    leader.receive_success(resent.call_to(S1));
    assert_eq!(leader.match_index(S1), 3);
}

/// Rejections arrive out of order. If the leader has already gone back since it sent a request, the
/// rejection of that request adds nothing, even if it names an earlier position.
#[test]
fn a_refusal_from_before_falling_back_is_ignored() {
    let (mut leader, probes) = TestServer::leader_of(3, &[1, 2, 3]);
    let heartbeats = leader.tick_after(HEARTBEAT); // asks about the same place
    let resent = leader.receive_rejection(heartbeats.call_to(S1), TooShort { last: index(2) });
    assert_eq!(resent.append_to(S1).prev, at(2, T2));

    let late = leader.receive_rejection(probes.call_to(S1), Conflict { term: T1, first: index(1) });
    assert!(late.messages.is_empty());
}

/// A heartbeat overtakes the entries and is rejected with the same hint as the first request. This
/// must not undo the leader's progress since that hint. Otherwise the leader would never finish on
/// a network that delays most answers.
#[test]
fn a_refusal_never_undoes_the_way_back() {
    // Two rejections take the leader back to entry 3, and then to entry 1.
    let (mut leader, probes) = TestServer::leader_of(3, &[1, 2, 3, 4]);
    let after_entry_3 = leader.receive_rejection(probes.call_to(S1), TooShort { last: index(3) });
    assert_eq!(after_entry_3.append_to(S1).prev, at(3, T3));
    let after_entry_1 =
        leader.receive_rejection(after_entry_3.call_to(S1), Conflict { term: T1, first: index(1) });
    assert_eq!(after_entry_1.append_to(S1).prev, at(1, T1));

    // The rejection of the heartbeat suggests entry 3 again.
    let heartbeats = leader.tick_after(HEARTBEAT);
    let resent = leader.receive_rejection(heartbeats.call_to(S1), TooShort { last: index(3) });
    assert_eq!(resent.append_to(S1).prev, at(1, T1));

    leader.receive_success(resent.call_to(S1));
    assert_eq!(leader.match_index(S1), 4);
    assert_eq!(leader.next_index(S1), 5);
}

/// An answer from an earlier leadership of this server does not count in this term: the follower
/// may have lost the entries to another leader in the meantime.
#[test]
fn a_success_of_an_earlier_leadership_does_not_count() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let sent = leader.propose("a"); // index 1 of term 1

    // The server is deposed. The leader of term 2 has a different entry at index 1. Then the server
    // is elected again.
    leader.receive(append(T2).entries(&[2]));
    let vote_requests = leader.time_out();
    leader.receive_reply(vote_requests.call_to(S1), vote_granted(T3));
    assert!(leader.node.is_leader());
    leader.propose("b");

    // The success of term 1 arrives only now.
    assert!(leader.receive_success(sent.call_to(S1)).messages.is_empty());
    assert_eq!(leader.match_index(S1), 0);

    // It does not count even if the answering server is in the new term by now.
    leader.receive_reply(sent.call_to(S2), append_reply(T3, Matched));
    assert_eq!(leader.match_index(S2), 0);
    assert_eq!(leader.node.commit(), index(0));
}

/// A rejection from an earlier leadership does not count either.
#[test]
fn a_refusal_of_an_earlier_leadership_does_not_count() {
    // The leader of term 2 is deposed in term 3, and wins term 4.
    let (mut leader, old_probes) = TestServer::leader_of(3, &[1, 1]);
    leader.receive(vote_request(S2, T3, LOG_START));
    leader.win_election();

    let next_before = leader.next_index(S1);
    leader.receive_reply(old_probes.call_to(S1), append_reply(T4, TooShort { last: index(0) }));
    assert_eq!(leader.next_index(S1), next_before);
}

/// A server that no longer leads ignores answers to its earlier requests.
#[test]
fn answers_to_a_deposed_leader_change_nothing() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let sent = leader.propose("a");
    leader.receive(vote_request(S2, T2, at(9, T1)));

    let before = leader.node.view();
    assert!(leader.receive_success(sent.call_to(S1)).messages.is_empty());
    let effects = leader.receive_rejection(sent.call_to(S2), TooShort { last: index(0) });
    assert!(effects.messages.is_empty());
    assert!(leader.fail_call(sent.call_to(S2)).messages.is_empty());
    assert_eq!(leader.node.view(), before);
}

/// A failure is normally reported once. An answer and a failure for the same request, or a failure
/// after the request was sent again, do no harm either.
#[test]
fn failures_out_of_order_change_nothing() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let first = leader.propose("a");
    leader.receive_success(first.call_to(S1));
    assert!(leader.fail_call(first.call_to(S1)).messages.is_empty());

    let second = leader.propose("b");
    assert!(leader.fail_call(first.call_to(S1)).messages.is_empty());
    assert_eq!(leader.match_index(S1), 1);
    assert_eq!(leader.next_index(S1), 3);

    leader.receive_success(second.call_to(S1));
    assert_eq!(leader.match_index(S1), 2);
}

/// An answer of a different kind than the request is ignored.
#[test]
fn an_answer_of_another_kind_changes_nothing() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let sent = leader.propose("a");
    leader.receive_reply(sent.call_to(S1), vote_granted(T1));
    leader.receive_reply(sent.call_to(S1), snapshot_reply(T1));
    assert_eq!(leader.match_index(S1), 0);
}

/// Late and repeated answers to a snapshot change nothing: the follower has it.
#[test]
fn answers_to_a_snapshot_may_come_late_and_twice() {
    // The leader commits entry 1 with S2, and replaces it with a snapshot.
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let sent = leader.propose("a");
    leader.receive_success(sent.call_to(S2));
    leader.snapshot_up_to(1);

    // S1 misses that entry and two more. The first copy of the snapshot times out.
    leader.fail_call(sent.call_to(S1));
    leader.propose("b");
    leader.propose("c");
    leader.tick_after(HEARTBEAT);
    let heartbeats = leader.tick_after(5 * HEARTBEAT);

    // Once S1 answers, it gets the snapshot and then the two entries.
    let snapshot = leader.receive_rejection(heartbeats.call_to(S1), TooShort { last: index(0) });
    assert_eq!(snapshot.snapshot_to(S1).last, at(1, T1));
    let entries = leader.receive_reply(snapshot.call_to(S1), snapshot_reply(T1));
    assert_eq!(leader.match_index(S1), 1);
    assert_eq!(entries.entry_terms_to(S1), [1, 1]);
    leader.receive_success(entries.call_to(S1));

    // The answer to the snapshot arrives a second time.
    assert!(leader.receive_reply(snapshot.call_to(S1), snapshot_reply(T1)).messages.is_empty());
    assert_eq!(leader.match_index(S1), 3);
    assert_eq!(leader.next_index(S1), 4);
}
