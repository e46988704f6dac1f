//! What a leader puts into its requests, and when it repeats them: in a pipeline, for a slow or
//! full disk, and for a follower that catches up from a snapshot.
//!
//! Throughout, the leader is in term 2, S1 is the troubled follower, and S2 is healthy. A follower
//! with a full disk *drops* a request, and replies with term 0.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `leader_of(3, log)` is in a group of three, in the term after that of its last entry.
//! - *Probes* are a new leader's first heartbeats. It is *synced* once all have been accepted.

use raft_core::consensus::{Config, Effects, Event, Outgoing};
use raft_core::messages::AppendOutcome::{Matched, StaleTerm, TooShort};
use raft_core::messages::Request;

use crate::harness::{Calls, HEARTBEAT, MAX_ELECTION_TIMEOUT, TestServer, append_args};
use crate::helpers::{MIB, PIPELINE_PAUSE, SLOW_ROUND_TRIP, leader_of, pipelining_leader};
use crate::notation::{S0, S1, S2, T0, T2, append_reply, at, index, saved_log, snapshot_reply};

/// The size in bytes of a command whose size does not matter.
const TINY: usize = 1;

/// A command of this size makes a *large* request (above 48 KiB), which short ones can overtake.
const LARGE: usize = 100_000;

/// The size of most snapshots here. It limits the bytes of entries that the leader retains for a
/// follower that is catching up.
const SNAPSHOT_BYTES: usize = 1000;

/// Commits a command of this size with S2. Returns the effects of proposing it.
fn commit_with_s2(leader: &mut TestServer, bytes: usize) -> Effects {
    let proposed = leader.propose_bytes(bytes);
    leader.receive_success(proposed.call_to(S2));
    proposed
}

/// A call with entries or a snapshot, which the leader has sent after waiting for `delay` ticks.
struct Resend {
    call: Outgoing,
    delay: u64,
}

/// Lets S1 answer heartbeats, but store nothing, until it is sent entries or a snapshot.
fn wait_for_resend(leader: &mut TestServer) -> Resend {
    const GIVE_UP_AFTER: u64 = 1000 * HEARTBEAT;
    let last = index(leader.match_index(S1));

    let mut delay = 0;
    while delay < GIVE_UP_AFTER {
        delay += HEARTBEAT;
        let mut calls = leader.tick_after(HEARTBEAT).messages;
        while let Some(call) = calls.pop() {
            let is_heartbeat =
                matches!(&call.request, Request::Append(args) if args.entries.is_empty());
            let outcome = match call.to {
                S1 if !is_heartbeat => return Resend { call, delay },
                S1 if append_args(&call).prev.index > last => TooShort { last },
                _ => Matched,
            };
            calls.extend(leader.receive_reply(&call, append_reply(T2, outcome)).messages);
        }
    }
    panic!("nothing is sent again");
}

/// A small request has up to 48 KiB, which is 4 of these commands. If more than 256 KiB are
/// waiting, a request carries that much, which is 26 of them.
#[test]
fn pipelined_requests_stay_small_unless_a_backlog_builds_up() {
    const COMMAND_BYTES: usize = 10_000;
    for (backlog, expected_batch) in [(8, 4), (30, 26)] {
        let mut leader = pipelining_leader();

        // A request has just been sent, so the following commands must wait for the next tick.
        leader.propose("b");
        for _ in 0..backlog {
            assert!(!leader.propose_bytes(COMMAND_BYTES).has_call_to(S1));
        }
        assert_eq!(leader.tick_after(1).append_to(S1).entries.len(), expected_batch);
    }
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

/// With a fixed timeout, no copy would cross a link below 8 Mbit/s before the next one is sent.
#[test]
fn the_timeout_of_a_large_request_grows_beyond_an_election_timeout() {
    let mut leader = leader_of(3, &[1]);
    commit_with_s2(&mut leader, LARGE);

    // The timeout starts at 150 ticks and 97 for the size. It doubles each time, and is noticed at
    // the next heartbeat.
    for expected_delay in [300, 500, 1000, 2000] {
        assert_eq!(wait_for_resend(&mut leader).delay, expected_delay);
    }
}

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

/// Takes a snapshot of this size at the commit index, and fires the timers that are due.
fn take_snapshot(leader: &mut TestServer, bytes: usize) {
    let data = vec![0; bytes].into();
    leader.step(Event::SnapshotTaken { index: leader.node.commit(), data, checksum: 0 });
    leader.step(Event::Tick);
}

/// A leader that retains entries only for followers that catch up, and its request with the
/// snapshot up to entry 2 for S1.
fn leader_that_sends_a_snapshot() -> (TestServer, Outgoing) {
    // No entry fits into one byte, whereas a limit of 0 would switch retention off altogether.
    let config = Config { retained_bytes: 1, ..Config::new(S0, 3) };
    let mut leader = TestServer::synced_leader(config, saved_log(&[1]));
    let lost = commit_with_s2(&mut leader, TINY);
    take_snapshot(&mut leader, SNAPSHOT_BYTES);

    let resent = leader.fail_call(lost.call_to(S1));
    assert_eq!(resent.snapshot_to(S1).last, at(2, T2));
    (leader, resent.call_to(S1).clone())
}

#[test]
fn a_snapshot_does_not_wait_for_the_leaders_disk() {
    let (_, snapshot) = leader_that_sends_a_snapshot();
    assert!(snapshot.may_precede_save());
}

/// Each copy costs the leader a read of its whole state, so it pauses longer than for entries.
#[test]
fn dropped_snapshots_take_a_tenth_of_the_time() {
    let round_trip = 300;
    let (mut leader, snapshot) = leader_that_sends_a_snapshot();
    leader.wait(round_trip);
    leader.receive_reply(&snapshot, snapshot_reply(T0));
    assert_eq!(wait_for_resend(&mut leader).delay, 9 * round_trip);
}

/// Entries 3 and 4 together are larger than the snapshot, so only one can be retained. Entry 3 is
/// already in flight, so losing it must not end the retention of entry 4.
#[test]
fn entries_in_flight_do_not_crowd_out_those_that_follow() {
    let entry_bytes = SNAPSHOT_BYTES * 6 / 10;
    let (mut leader, snapshot) = leader_that_sends_a_snapshot();
    commit_with_s2(&mut leader, entry_bytes);
    let entry_3 = leader.receive_reply(&snapshot, snapshot_reply(T2));
    commit_with_s2(&mut leader, entry_bytes);
    take_snapshot(&mut leader, SNAPSHOT_BYTES);

    let entry_4 = leader.receive_success(entry_3.call_to(S1));
    assert_eq!(entry_4.append_to(S1).prev, at(3, T2));
}

/// S1 stays one entry behind while the leader takes two more snapshots, and needs neither of them.
#[test]
fn entries_are_retained_until_the_follower_has_all_that_are_committed() {
    let (mut leader, snapshot) = leader_that_sends_a_snapshot();
    commit_with_s2(&mut leader, TINY);
    take_snapshot(&mut leader, SNAPSHOT_BYTES);
    let entry_3 = leader.receive_reply(&snapshot, snapshot_reply(T2));

    commit_with_s2(&mut leader, TINY);
    let entry_4 = leader.receive_success(entry_3.call_to(S1));

    commit_with_s2(&mut leader, TINY);
    take_snapshot(&mut leader, SNAPSHOT_BYTES);
    let entry_5 = leader.receive_success(entry_4.call_to(S1));
    assert_eq!(entry_5.append_to(S1).prev, at(4, T2));
}

#[test]
fn entries_are_retained_after_a_second_snapshot_too() {
    let (mut leader, snapshot) = leader_that_sends_a_snapshot();
    commit_with_s2(&mut leader, TINY);
    let entry_3 = leader.receive_reply(&snapshot, snapshot_reply(T2));

    // Entry 4 is too large to be retained, so S1 is sent a second snapshot.
    commit_with_s2(&mut leader, 2 * SNAPSHOT_BYTES);
    take_snapshot(&mut leader, SNAPSHOT_BYTES);
    let second_snapshot = leader.receive_success(entry_3.call_to(S1));

    // That call times out, and the leader takes yet another snapshot before the reply arrives.
    leader.run_heartbeats(MAX_ELECTION_TIMEOUT / HEARTBEAT, &[S2]);
    commit_with_s2(&mut leader, TINY);
    take_snapshot(&mut leader, SNAPSHOT_BYTES);

    let entry_5 = leader.receive_reply(second_snapshot.call_to(S1), snapshot_reply(T2));
    assert_eq!(entry_5.append_to(S1).prev, at(4, T2));
}

/// If each batch waited for the one before, a long link would be idle for much of the time.
#[test]
fn retained_entries_are_pipelined() {
    // Each of the three entries fills a request, and together they are smaller than the snapshot.
    let (mut leader, snapshot) = leader_that_sends_a_snapshot();
    for _ in 0..3 {
        commit_with_s2(&mut leader, 3 * LARGE);
    }
    take_snapshot(&mut leader, MIB);

    leader.wait(SLOW_ROUND_TRIP);
    let entry_3 = leader.receive_reply(&snapshot, snapshot_reply(T2));
    assert_eq!(entry_3.entry_terms_to(S1), [2]);
    let entry_4 = leader.tick_after(1);
    assert_eq!(entry_4.append_to(S1).prev, at(3, T2));
}
