//! Part 4A: after a restart the log is replayed. Replayed entries must not complete new requests.
//!
//! The machine is a counter. `nth_inc(n)` increments it and checks the reply to the `n`th
//! increment, and `check_counter(value, n)` waits until `n` servers have reached `value`.

use std::time::Duration;

use tester::lab_test;

use crate::harness::{Fixture, SERVERS};
use crate::submit_4a::shut_down_under_load;

/// The number of increments before the restart, which the servers then replay.
const INCREMENTS: u64 = 100;

/// Fills the log with increments, restarts all servers, and increments once more.
fn increment_across_restart(fixture: &Fixture) {
    for nth in 1..=INCREMENTS {
        fixture.check_counter(fixture.nth_inc(nth), SERVERS);
    }

    fixture.group().shutdown();
    labrt::sleep(Duration::from_secs(1));
    fixture.group().start_servers();

    // The reply shows whether the leader has replayed its log. Then let the followers do so too.
    fixture.nth_inc(INCREMENTS + 1);
    labrt::sleep(Duration::from_secs(1));
}

/// Replaying the log restores the state, and executes each request only once.
#[test]
fn restart_replay_4a() {
    lab_test!(|| {
        let fixture = Fixture::new("Test Restart", None);
        increment_across_restart(&fixture);
        fixture.check_counter(fixture.expected_counter(INCREMENTS + 1), SERVERS);
        fixture.finish();
    });
}

/// Like `restart_replay_4a`, followed by a second shutdown while requests are in progress.
#[test]
fn restart_submit_4a() {
    lab_test!(|| {
        let fixture = Fixture::new("Test Restart and submit", None);
        increment_across_restart(&fixture);

        shut_down_under_load(&fixture);
        fixture.group().start_servers();

        // The group must recover from that shutdown too.
        let value = fixture.inc();
        fixture.check_counter(value, SERVERS);
        fixture.finish();
    });
}
