//! Requests above 48 KiB, which take a while to cross a slow link.
//!
//! Short messages can overtake such a *large* request, and the follower then rejects them. The
//! leader must not conclude that the large request was lost, because each further copy would slow
//! the link down more. Throughout, S1 is behind the slow link and S2 is healthy. `wait_for_resend`
//! lets S1 answer heartbeats, as if the request were still on its way, until the leader sends it
//! again.
//!
//! Each test plays the peers of S0, the server under test. `T2` is term 2, and `at(3, T2)` is the
//! log position with index 3 and term 2. Logs and batches are written as the terms of their
//! entries, so `leader_of(3, &[1])` leads a group of three in term 2, with one entry of term 1 on
//! all servers. A tick is a millisecond.

use raft_core::consensus::Outgoing;
use raft_core::messages::AppendOutcome::TooShort;

use crate::harness::{Calls, HEARTBEAT, MAX_ELECTION_TIMEOUT, TestServer};
use crate::helpers::{
    LARGE, MIB, PIPELINE_PAUSE, commit_with_s2, leader_of, pipelining_leader, wait_for_resend,
    wait_for_resend_after_partition,
};
use crate::notation::{S1, S2, T2, at, index};

/// A pipelining leader of term 2, and its unanswered call to S1 with entry 3, which has 1 MiB.
fn leader_with_a_large_request() -> (TestServer, Outgoing) {
    let mut leader = pipelining_leader();
    let large = leader.propose_bytes(MIB);
    leader.receive_success(large.call_to(S2));
    (leader, large.call_to(S1).clone())
}

/// The ticks that a leader allows for the first copy of a request: a fixed time, and one more tick
/// for each KiB. It notices a timeout only at its next heartbeat.
fn first_timeout(bytes: usize) -> u64 {
    const BASE_TIMEOUT: u64 = 150;
    BASE_TIMEOUT + bytes as u64 / 1024
}

/// At 10 Mbit/s, the request needs 840 ms, and S1 rejects every heartbeat until then. The leader
/// must wait for the request's full timeout all the same.
#[test]
fn heartbeats_that_overtake_a_large_request_do_not_have_it_resent() {
    let (mut leader, _) = leader_with_a_large_request();
    assert_eq!(wait_for_resend(&mut leader).delay, first_timeout(MIB).next_multiple_of(HEARTBEAT));
}

/// The leader holds back a short request, because it would overtake the large one and be rejected.
#[test]
fn no_short_request_follows_a_large_one_until_it_is_answered() {
    let (mut leader, large) = leader_with_a_large_request();
    leader.wait(PIPELINE_PAUSE);
    assert!(!leader.propose("b").has_call_to(S1));
    assert_eq!(leader.receive_success(&large).append_to(S1).prev, at(3, T2));
}

/// A batch has at most 4 MiB by default, so the pipeline is full with eight commands of 1 MiB.
#[test]
fn long_requests_are_pipelined_up_to_twice_the_size_of_a_batch() {
    let (mut leader, _) = leader_with_a_large_request();

    // A small command alone would overtake the large request, so it travels with the second one.
    leader.propose("b");
    leader.wait(PIPELINE_PAUSE);
    assert_eq!(leader.propose_bytes(MIB).entry_terms_to(S1), [2, 2]);

    for count in 3..=8 {
        leader.wait(PIPELINE_PAUSE);
        assert!(leader.propose_bytes(MIB).has_call_to(S1), "large command {count} fits");
    }
    leader.wait(PIPELINE_PAUSE);
    assert!(!leader.propose_bytes(MIB).has_call_to(S1));
}

/// Three commands arrive too early to be sent. Two of them would exceed the 256 KiB of a pipelined
/// request, so each leaves by itself when its time has come.
#[test]
fn a_backlog_fills_the_pipeline_without_waiting_for_replies() {
    let (mut leader, _) = leader_with_a_large_request();
    for _ in 0..3 {
        assert!(!leader.propose_bytes(2 * LARGE).has_call_to(S1));
    }
    for _ in 0..3 {
        assert_eq!(leader.tick_after(1).entry_terms_to(S1), [2]);
    }
}

/// At 10 Mbit/s, the second of two requests of 1 MiB arrives only after 1.7 s. So its timeout must
/// include the time for the first.
#[test]
fn a_request_gets_time_to_wait_behind_others_on_the_link() {
    const TWO_SECONDS: u64 = 2_000;

    let (mut leader, first) = leader_with_a_large_request();
    leader.wait(PIPELINE_PAUSE);
    let second = leader.propose_bytes(MIB);
    leader.receive_success(second.call_to(S2));
    leader.receive_success(&first);

    for _ in 0..TWO_SECONDS / HEARTBEAT {
        let heartbeats = leader.tick_after(HEARTBEAT);
        leader.receive_success(heartbeats.call_to(S2));
        let rejected =
            leader.receive_rejection(heartbeats.call_to(S1), TooShort { last: index(3) });
        assert!(!rejected.has_call_to(S1), "resent at {:?}", leader.now);
    }
}

#[test]
fn a_large_request_is_resent_immediately_if_it_fails() {
    let (mut leader, large) = leader_with_a_large_request();
    let resent = leader.fail_call(&large);
    assert_eq!(resent.entry_terms_to(S1), [2]);
}

#[test]
fn a_large_request_is_resent_immediately_if_it_is_rejected() {
    let mut leader = pipelining_leader();
    leader.propose("lost");
    leader.wait(PIPELINE_PAUSE);
    let large = leader.propose_bytes(MIB);

    let resent = leader.receive_rejection(large.call_to(S1), TooShort { last: index(2) });
    assert_eq!(resent.append_to(S1).prev, at(2, T2));
}

/// A large request gets extra time only while answers to heartbeats show that the link works.
#[test]
fn a_large_request_is_resent_as_soon_as_a_partition_heals() {
    let (mut leader, _) = leader_with_a_large_request();
    let partition_ticks = MAX_ELECTION_TIMEOUT;
    let resend = wait_for_resend_after_partition(&mut leader, partition_ticks);
    assert_eq!(resend.delay, partition_ticks + HEARTBEAT);
}

/// A request that announced the commit of "b" would also carry "c", and overtake the large command.
#[test]
fn a_commit_is_not_spread_behind_a_large_request() {
    let mut leader = pipelining_leader();
    let small = leader.propose("b");
    leader.wait(PIPELINE_PAUSE);
    leader.propose_bytes(LARGE);
    leader.propose("c");

    assert!(leader.receive_success(small.call_to(S1)).committed.is_some());
    assert!(!leader.tick_after(PIPELINE_PAUSE).has_call_to(S1));
}

/// The timeout doubles with each copy. With a fixed timeout, no copy would cross a link below 8
/// Mbit/s before the next one is sent.
#[test]
fn the_timeout_of_a_large_request_grows_beyond_an_election_timeout() {
    let mut leader = leader_of(3, &[1]);
    commit_with_s2(&mut leader, LARGE);

    for backoff in [1, 2, 4, 8] {
        let timeout = backoff * first_timeout(LARGE);
        assert_eq!(wait_for_resend(&mut leader).delay, timeout.next_multiple_of(HEARTBEAT));
    }
}
