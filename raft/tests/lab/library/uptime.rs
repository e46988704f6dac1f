//! Servers that have run for a long time, so that their clocks are far advanced or their logs long.

use std::sync::Arc;
use std::time::Duration;

use raft::Tuning;
use tester::{Cluster, ClusterOptions, TestOptions, lab_test};

use super::start_tuned;
use crate::harness::Fixture;
use crate::servers::{Peers, Snapshots};

const YEAR: Duration = Duration::from_hours(365 * 24);

/// Deadlines are counted in milliseconds since the start. A counter of 32 bits would overflow after
/// 49.7 days, and there would be no more elections.
///
/// The test holds the lock of each server during these years, because simulating all their
/// heartbeats would take too long.
#[test]
fn elections_go_on_after_ten_years() {
    let options = TestOptions::default().time_limit(11 * YEAR);
    lab_test!(options, || {
        tester::verdicts::require_simulator("let years pass");

        // The fixture's constructors would also make lost calls slow, so it is built by hand.
        let peers = Peers::new(3, Snapshots::Off);
        let starter = Arc::clone(&peers);
        let options = ClusterOptions::new(3).time_limit(11 * YEAR);
        let cluster = Cluster::new(options, move |setup| starter.start(setup));
        cluster.begin("Test: ten years of uptime");
        let fixture = Fixture { cluster, peers, n: 3 };
        fixture.commit_on_all();

        for years in [1, 9] {
            freeze_servers(&fixture, years * YEAR);
            fixture.commit_on_all();

            // The election timers must still expire when the leader is gone.
            let leader = fixture.leader();
            fixture.disconnect(leader);
            fixture.commit_on_majority();
            fixture.reconnect(leader);
            fixture.commit_on_all();
        }
        fixture.finish();
    });
}

/// Holds the lock of every server for `duration`, so that time passes without any heartbeats.
fn freeze_servers(fixture: &Fixture, duration: Duration) {
    let mut tasks = Vec::new();
    for server in 0..fixture.n {
        let raft = fixture.raft(server);
        tasks.push(tester::spawn(move || {
            raft.call(|raft| raft.inspect(|_| labrt::sleep(duration)))
        }));
    }
    for task in tasks {
        task.join().unwrap();
    }
}

/// After a restart no server knows which entries are committed, so the whole log counts as
/// uncommitted. It may have far more entries than a leader's limit allows. The group must accept
/// commands nevertheless.
#[test]
fn a_log_longer_than_the_limit_survives_a_restart() {
    const MAX_UNCOMMITTED: usize = 10;
    lab_test!(|| {
        let tuning = Tuning { max_uncommitted_entries: MAX_UNCOMMITTED, ..Tuning::default() };
        let title = "Test: a long log after a restart";
        let fixture = start_tuned(title, 3, tuning);
        for _ in 0..5 * MAX_UNCOMMITTED {
            fixture.commit_on_all();
        }

        fixture.restart_all();
        fixture.commit_on_all();
        fixture.finish();
    });
}
