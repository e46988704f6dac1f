//! Part 4C: the log stays short, and servers continue from snapshots.
//!
//! The machine is a counter, and `expected_counter(n)` is its value after `n` successful calls of
//! `inc`. `check_counter(value, n)` waits until `n` servers have reached `value`.

use tester::lab_test;

use crate::harness::{Fixture, SERVERS, SNAPSHOT_TIME};

/// The size of the Raft state, in bytes, at which servers take snapshots.
pub const MAX_RAFT_STATE: usize = 1000;

/// Enough increments to exceed `MAX_RAFT_STATE`, so that every server must take a snapshot.
const INCREMENTS: u64 = 100;

/// Servers take snapshots neither too early nor too late, and restart from them.
#[test]
fn snapshot_4c() {
    lab_test!(|| {
        let fixture = Fixture::new("Test creating and restoring snapshot", Some(MAX_RAFT_STATE));

        // Snapshots are expensive, so the log must be allowed to grow to a fair part of its limit.
        let mut longest = 0;
        for _ in 0..INCREMENTS {
            fixture.inc();
            longest = longest.max(fixture.group().log_size());
        }
        assert!(
            longest >= MAX_RAFT_STATE / 5,
            "the limit is {MAX_RAFT_STATE} bytes, but after an increment the saved log never had \
             more than {longest}\n\
             hint: do snapshots come too early, such as after each command?"
        );
        fixture.check_counter(fixture.expected_counter(INCREMENTS), SERVERS);

        // It may exceed the limit briefly, but must not stay above twice that.
        if fixture.group().log_size() > 2 * MAX_RAFT_STATE {
            labrt::sleep(SNAPSHOT_TIME);
        }
        let size = fixture.group().log_size();
        assert!(
            size <= 2 * MAX_RAFT_STATE,
            "logs were not trimmed ({size} > {})",
            2 * MAX_RAFT_STATE
        );

        // The early increments now exist only in the snapshots, which a restart must restore.
        fixture.group().shutdown();
        fixture.group().start_servers();
        fixture.inc();
        fixture.check_counter(fixture.expected_counter(INCREMENTS + 1), SERVERS);
        fixture.finish();
    });
}

/// Servers trim their logs while another one is cut off. It must continue from their snapshot.
#[test]
fn a_delivered_snapshot_is_restored_4c() {
    lab_test!(|| {
        let fixture = Fixture::new("Test restoring a delivered snapshot", Some(MAX_RAFT_STATE));
        fixture.inc();

        let away = fixture.disconnect_leader();
        for _ in 0..INCREMENTS {
            fixture.inc();
        }

        // Reconnecting the server may cause an election, and a new leader commits no old entry
        // until it has one of its own (§5.4.2). So commit one more request first, which tells the
        // follower that the last increment is committed.
        fixture.submit_null();
        fixture.group().connect_one(away);
        fixture.check_counter(fixture.expected_counter(INCREMENTS + 1), SERVERS);
        fixture.finish();
    });
}
