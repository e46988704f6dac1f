//! Followers that still need entries when the leader takes a snapshot.
//!
//! Sending a whole snapshot in place of a few entries would be wasteful, so the leader *retains*
//! such entries in memory, up to `Config::retained_bytes` and only for followers that answer.
//! Throughout, S1 is the follower that lags and S2 is healthy.
//!
//! Each test plays the peers of S0, the server under test. `T2` is term 2, and `at(3, T2)` is the
//! log position with index 3 and term 2. Logs and batches are written as the terms of their
//! entries, so `leader_of(3, &[1])` leads a group of three in term 2, with one entry of term 1 on
//! all servers.

use raft_core::consensus::{Config, Event, Outgoing};
use raft_core::messages::AppendOutcome::TooShort;

use crate::harness::{Calls, HEARTBEAT, MAX_ELECTION_TIMEOUT, TestServer, append_args};
use crate::helpers::leader_of;
use crate::notation::{S0, S1, S2, T1, T2, at, index, saved_log, snapshot_reply};

// Values for `Config::retained_bytes`.
const ROOM_FOR_MANY_ENTRIES: usize = 1000;
const ROOM_FOR_NO_ENTRY: usize = 10;

/// A leader in a group of three, with two entries and a snapshot of both. S2 has acknowledged
/// them, and S1 has not. Also returns the request to S1.
fn leader_with_a_snapshot(retained_bytes: usize) -> (TestServer, Outgoing) {
    let config = Config { retained_bytes, ..Config::new(S0, 3) };
    let mut leader = TestServer::synced_leader(config, saved_log(&[1]));
    let proposed = leader.propose("a");
    leader.receive_success(proposed.call_to(S2));
    leader.snapshot_up_to(2);
    assert_eq!(leader.node.base(), at(2, T2));
    (leader, proposed.call_to(S1).clone())
}

/// A leader that takes a snapshot while a follower's answer is in flight can still send the entries
/// again.
#[test]
fn a_snapshot_retains_the_entries_that_a_follower_lacks() {
    let (mut leader, sent) = leader_with_a_snapshot(ROOM_FOR_MANY_ENTRIES);
    let resent = leader.fail_call(&sent);
    assert_eq!(resent.append_to(S1).prev, at(1, T1));
    assert_eq!(resent.entry_terms_to(S1), [2]);

    let next = leader.propose("b");
    assert!(!next.has_call_to(S1), "on a fast link, commands gather");

    let next = leader.receive_success(resent.call_to(S1));
    assert_eq!(next.append_to(S1).prev, at(2, T2));
    assert_eq!(next.entry_terms_to(S1), [2]);
}

/// One message contains both the retained entries and those after the snapshot.
#[test]
fn retained_entries_are_sent_with_those_after_the_snapshot() {
    let (mut leader, sent) = leader_with_a_snapshot(ROOM_FOR_MANY_ENTRIES);
    leader.propose("b");
    let resent = leader.fail_call(&sent);
    assert_eq!(resent.append_to(S1).prev, at(1, T1));
    assert_eq!(resent.entry_terms_to(S1), [2, 2]);
}

/// Entries are not retained beyond the limit.
#[test]
fn retained_entries_are_bounded() {
    let (mut leader, sent) = leader_with_a_snapshot(ROOM_FOR_NO_ENTRY);
    let resent = leader.fail_call(&sent);
    assert_eq!(resent.snapshot_to(S1).last, at(2, T2));
}

/// A follower that does not answer may be down for a long time, so no entries are retained for it.
#[test]
fn nothing_is_retained_for_a_silent_follower() {
    let (mut leader, sent) = leader_with_a_snapshot(ROOM_FOR_MANY_ENTRIES);
    let resent = leader.fail_call(&sent);
    leader.fail_call(resent.call_to(S1));

    // After two failed calls, S1 counts as down. When it returns, it needs the snapshot.
    let probe = leader.tick_after(HEARTBEAT);
    let too_short = TooShort { last: index(1) };
    let resent = leader.receive_rejection(probe.call_to(S1), too_short);
    assert_eq!(resent.snapshot_to(S1).last, at(2, T2));
}

/// A leader, and its call to S1 with the snapshot up to entry 2. The call has timed out, but may
/// still arrive.
fn leader_with_an_overdue_snapshot() -> (TestServer, Outgoing) {
    let (mut leader, sent) = leader_with_a_snapshot(ROOM_FOR_NO_ENTRY);
    let snapshot = leader.fail_call(&sent).call_to(S1).clone();
    leader.run_heartbeats(MAX_ELECTION_TIMEOUT / HEARTBEAT, &[S2]);
    (leader, snapshot)
}

/// Commits entry 3 with S2, and takes a snapshot whose size would justify retaining that entry.
fn take_next_snapshot(leader: &mut TestServer) {
    let proposed = leader.propose("b");
    leader.receive_success(proposed.call_to(S2));
    let data = vec![0; ROOM_FOR_MANY_ENTRIES].into();
    leader.step(Event::SnapshotTaken { index: index(3), data, checksum: 0 });
}

/// The leader keeps the entries that follow a snapshot in flight. Otherwise each snapshot would be
/// outdated by the time it arrived, and the follower would never catch up.
#[test]
fn the_entries_after_a_slow_snapshot_are_retained() {
    let (mut leader, snapshot) = leader_with_an_overdue_snapshot();
    take_next_snapshot(&mut leader);

    let sent = leader.receive_reply(&snapshot, snapshot_reply(T2));
    assert_eq!(sent.append_to(S1).prev, at(2, T2));
    assert_eq!(sent.entry_terms_to(S1), [2]);
}

#[test]
fn nothing_is_retained_after_a_snapshot_that_was_lost() {
    let (mut leader, snapshot) = leader_with_an_overdue_snapshot();
    leader.fail_call(&snapshot);
    take_next_snapshot(&mut leader);

    // If the snapshot has arrived after all, the entry that follows it is gone.
    let sent = leader.receive_reply(&snapshot, snapshot_reply(T2));
    assert_eq!(sent.snapshot_to(S1).last, at(3, T2));
}

/// A follower that has lost its disk reports a shorter log than it has acknowledged. After two such
/// answers in a row, the leader sends it the lost state again; a single one may just be late.
#[test]
fn a_follower_that_lost_its_entries_is_refilled() {
    let mut leader = leader_of(3, &[1]);
    let proposed = leader.propose("a");
    for peer in [S1, S2] {
        leader.receive_success(proposed.call_to(peer));
    }
    leader.snapshot_up_to(2);

    let log_is_empty = TooShort { last: index(0) };
    let first = leader.tick_after(HEARTBEAT);
    leader.receive_rejection(first.call_to(S1), log_is_empty);
    assert_eq!(leader.match_index(S1), 2, "one answer is no proof");

    let second = leader.tick_after(HEARTBEAT);
    let resent = leader.receive_rejection(second.call_to(S1), log_is_empty);
    assert_eq!(resent.snapshot_to(S1).last, at(2, T2));
}

/// A follower that is down gets only empty requests, however large a snapshot it needs.
#[test]
fn a_dead_follower_is_sent_empty_requests_only() {
    const ONE_MINUTE: u64 = 60_000;
    let mut leader = leader_of(3, &[1]);
    let proposed = leader.propose("a");
    leader.receive_success(proposed.call_to(S2));
    leader.snapshot_up_to(2);

    for _ in 0..ONE_MINUTE / HEARTBEAT {
        for call in &leader.tick_after(HEARTBEAT).messages {
            if call.to == S1 {
                assert!(append_args(call).entries.is_empty(), "{call:?}");
            } else {
                leader.receive_success(call);
            }
        }
    }
    assert!(leader.node.is_leader());
}
