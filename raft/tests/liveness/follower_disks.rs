//! When a leader repeats its requests to a follower whose disk is slow or full.
//!
//! A slow disk delays the reply to entries. A follower with a full disk *drops* the request, and
//! replies with term 0. Throughout, S1 has the troubled disk and S2 is healthy. `wait_for_resend`
//! lets S1 answer heartbeats until the leader sends it the entries again.
//!
//! Each test plays the peers of S0, the server under test. `T2` is term 2, and `at(3, T2)` is the
//! log position with index 3 and term 2. Logs and batches are written as the terms of their
//! entries, so `leader_of(3, &[1])` leads a group of three in term 2, with one entry of term 1 on
//! all servers.

use raft_core::consensus::Event;
use raft_core::messages::AppendOutcome::StaleTerm;

use crate::harness::{Calls, HEARTBEAT, MAX_ELECTION_TIMEOUT};
use crate::helpers::{MIB, TINY, commit_with_s2, leader_of, pipelining_leader, wait_for_resend};
use crate::notation::{S1, T0, T2, append_reply, at};

/// A follower that answers heartbeats may still be saving its entries. The leader resends them only
/// after `disk_patience`, when the disk counts as stuck.
#[test]
fn a_follower_that_may_be_saving_is_not_sent_its_entries_again() {
    let mut leader = leader_of(3, &[1]);
    leader.node.tolerate_slow_disks();
    commit_with_s2(&mut leader, TINY);
    assert_eq!(wait_for_resend(&mut leader).delay, leader.node.config().timing.disk_patience);
}

/// The reply to entries waits for the follower's disk. If entries counted as heartbeats, a steady
/// stream of them would leave the leader without any prompt reply.
#[test]
fn entries_for_a_slow_disk_do_not_replace_the_heartbeat() {
    let mut leader = pipelining_leader();
    leader.node.tolerate_slow_disks();
    leader.wait(HEARTBEAT);
    assert_eq!(leader.propose("b").entry_terms_to(S1), [2]);

    let heartbeats = leader.step(Event::Tick);
    assert_eq!(heartbeats.append_to(S1).prev, at(2, T2));
}

/// The interval between two copies is twice their round trip, but at least the maximum election
/// timeout. It does not grow, so that writes resume soon once there is free disk space.
#[test]
fn a_request_that_was_dropped_is_repeated_without_backoff() {
    for round_trip in [0, 100, 400] {
        let interval = MAX_ELECTION_TIMEOUT.max(2 * round_trip);
        let mut leader = leader_of(3, &[1]);
        let mut call = commit_with_s2(&mut leader, MIB).call_to(S1).clone();

        for _ in 0..5 {
            leader.wait(round_trip);
            leader.receive_reply(&call, append_reply(T0, StaleTerm));
            let resend = wait_for_resend(&mut leader);
            assert_eq!(round_trip + resend.delay, interval, "with a round trip of {round_trip}");
            call = resend.call;
        }
    }
}
