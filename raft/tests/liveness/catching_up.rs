//! A follower that catches up from a snapshot, while the leader goes on committing and taking
//! further snapshots.
//!
//! If each new snapshot discarded the entries that the follower needs next, it would never catch
//! up. So the leader *retains* those entries in memory, at first up to the size of a
//! snapshot. Throughout, the leader S0 is in term 2, S1 is catching up, and S2 is healthy.
//!
//! The tests play both followers. `at(3, T2)` is the log position with index 3 and term 2. A
//! variable such as `entry_4` holds the step in which the leader should send that entry to S1.

use raft_core::consensus::{Config, Event, Outgoing};

use crate::harness::{Calls, HEARTBEAT, MAX_ELECTION_TIMEOUT, TestServer};
use crate::helpers::{LARGE, MIB, SLOW_ROUND_TRIP, TINY, commit_with_s2, wait_for_resend};
use crate::notation::{S0, S1, S2, T0, T2, at, saved_log, snapshot_reply};

/// The size of most snapshots here. It limits the bytes of entries that the leader retains for a
/// follower that is catching up from its first snapshot.
const SNAPSHOT_BYTES: usize = 1000;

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

/// A snapshot has only committed entries, so it may be sent while the leader is still saving.
#[test]
fn a_snapshot_does_not_wait_for_the_leaders_disk() {
    let (_, snapshot) = leader_that_sends_a_snapshot();
    assert!(snapshot.may_precede_save());
}

/// A follower with a full disk drops the snapshot, and replies with term 0. Each copy costs the
/// leader a read of its whole state, so it pauses nine times as long as the attempt took.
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
