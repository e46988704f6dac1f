//! Part 4C: the log stays short, and servers continue from snapshots.

use std::time::Duration;

use tester::lab_test;

use crate::harness::Fixture;

/// The size of the Raft state, in bytes, at which servers take snapshots.
pub const MAX_RAFT_STATE: usize = 1000;

#[test]
fn snapshot_4c() {
    lab_test!(|| {
        let f = Fixture::new("Test creating and restoring snapshot", Some(MAX_RAFT_STATE));
        let mut longest = 0;
        for _ in 0..100 {
            f.inc();
            longest = longest.max(f.group().log_size());
        }
        assert!(
            longest >= MAX_RAFT_STATE / 5,
            "the limit is {MAX_RAFT_STATE} bytes, but after an increment the saved log never had \
             more than {longest}\n\
             hint: do snapshots come too early, such as after each command?"
        );
        f.check_counter(f.expected(100), 3);
        if f.group().log_size() > 2 * MAX_RAFT_STATE {
            labrt::sleep(Duration::from_secs(1)); // snapshots may have a task of their own
        }
        let size = f.group().log_size();
        assert!(
            size <= 2 * MAX_RAFT_STATE,
            "logs were not trimmed ({size} > {})",
            2 * MAX_RAFT_STATE
        );
        f.group().shutdown();
        f.group().start_servers();
        f.inc();
        f.check_counter(f.expected(101), 3);
        f.finish();
    });
}

/// Servers trim their logs while another one is cut off. It must continue from their snapshot.
#[test]
fn a_delivered_snapshot_is_restored_4c() {
    lab_test!(|| {
        let f = Fixture::new("Test restoring a delivered snapshot", Some(MAX_RAFT_STATE));
        f.inc();
        let away = f.disconnect_leader();
        for _ in 0..100 {
            f.inc();
        }
        // Reconnecting the server may cause an election, and a new leader commits no old entry
        // until it has one of its own (§5.4.2). So commit one more request first, which tells the
        // follower that the last increment is committed.
        f.null();
        f.group().connect_one(away);
        f.check_counter(f.expected(101), 3);
        f.finish();
    });
}
