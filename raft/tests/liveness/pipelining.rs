//! On a slow link, a leader *pipelines*: it sends new entries while earlier ones are still in
//! flight. On a fast link, it collects them into one batch instead. It tells the two apart by
//! measuring the round trip to each follower, which is S1 in these tests.
//!
//! Each test plays the peers of S0, the server under test. `T2` is term 2, and `at(3, T2)` is the
//! log position with index 3 and term 2. Logs and batches are written as the terms of their
//! entries, so `leader_of(3, &[1])` leads a group of three in term 2, with one entry of term 1 on
//! all servers.

use raft_core::messages::AppendOutcome::TooShort;

use crate::harness::{Calls, HEARTBEAT, TestServer, append_args};
use crate::helpers::{PIPELINE_PAUSE, SLOW_ROUND_TRIP, leader_of, pipelining_leader};
use crate::notation::{S1, T1, at, index};

/// A leader of term 1 that has measured this round trip to S1 with entry 1. Entry 2 has been in
/// flight for half of that time.
fn leader_with_an_entry_in_flight(round_trip: u64) -> TestServer {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let first = leader.propose("a");
    leader.wait(round_trip);
    leader.receive_success(first.call_to(S1));

    assert_eq!(leader.propose("b").entry_terms_to(S1), [1]);
    leader.wait(round_trip / 2);
    leader
}

/// On a fast link, new commands are collected while earlier ones are in flight.
#[test]
fn a_fast_link_has_one_request_in_flight() {
    let mut leader = leader_with_an_entry_in_flight(1);
    assert!(!leader.propose("c").has_call_to(S1));
}

/// On a slow link, new commands are sent immediately, so that each needs only one round trip.
#[test]
fn a_slow_link_has_several_requests_in_flight() {
    let mut leader = leader_with_an_entry_in_flight(4 * SLOW_ROUND_TRIP);
    let third = leader.propose("c");
    assert_eq!(third.append_to(S1).prev, at(2, T1), "it continues after the entry in flight");

    // Answers that arrive out of order count just the same.
    leader.receive_success(third.call_to(S1));
    assert_eq!(leader.match_index(S1), 3);
}

/// The leader also measures the round trip of an answer that arrives after it has given up on the
/// request. Otherwise it would never learn that a link is slower than its first timeout.
#[test]
fn a_late_answer_measures_the_round_trip() {
    let mut leader = leader_of(3, &[1]);
    let first = leader.propose("a");
    leader.tick_after(HEARTBEAT);
    let heartbeats = leader.tick_after(HEARTBEAT);
    assert_eq!(heartbeats.append_to(S1).prev, at(1, T1), "the first command is given up");

    leader.receive_success(first.call_to(S1));
    let second = leader.propose("b");
    assert_eq!(second.entry_terms_to(S1), [2]);

    leader.wait(SLOW_ROUND_TRIP);
    let third = leader.propose("c");
    assert_eq!(third.entry_terms_to(S1), [2], "it does not wait for the answer to the second");
}

/// A request in a pipeline is lost, so the one behind it is rejected. The leader goes back, but not
/// beyond what the follower has acknowledged.
#[test]
fn a_rejection_takes_the_pipeline_back() {
    let mut leader = leader_of(3, &[1]);
    leader.run_heartbeats(1, &[S1]);
    let first = leader.propose("a");
    leader.wait(2 * SLOW_ROUND_TRIP);
    leader.receive_success(first.call_to(S1));

    // Entries 3 and 4 are in flight together, and the call with entry 3 fails.
    let second = leader.propose("b");
    leader.wait(PIPELINE_PAUSE);
    let third = leader.propose("c");
    leader.fail_call(second.call_to(S1));

    let heartbeats = leader.tick_after(HEARTBEAT);
    let call = heartbeats.messages.iter().find(|call| call.to == S1).expect("a heartbeat");
    assert!(append_args(call).prev.index >= index(2), "{call:?}");
    leader.receive_rejection(third.call_to(S1), TooShort { last: index(2) });
    assert_eq!(leader.match_index(S1), 2);
}

/// A pipelined request normally has at most 48 KiB. If more than 256 KiB are waiting, it carries
/// that much instead. In both cases here, four commands are left over.
#[test]
fn pipelined_requests_stay_small_unless_a_backlog_builds_up() {
    const COMMAND_BYTES: usize = 10_000;
    const SMALL_BATCH: usize = 48 * 1024 / COMMAND_BYTES;
    const FULL_BATCH: usize = 256 * 1024 / COMMAND_BYTES;

    for (backlog, expected_batch) in [(SMALL_BATCH + 4, SMALL_BATCH), (FULL_BATCH + 4, FULL_BATCH)]
    {
        let mut leader = pipelining_leader();

        // A request has just been sent, so the following commands must wait for the next tick.
        leader.propose("b");
        for _ in 0..backlog {
            assert!(!leader.propose_bytes(COMMAND_BYTES).has_call_to(S1));
        }
        assert_eq!(leader.tick_after(1).append_to(S1).entries.len(), expected_batch);
    }
}
