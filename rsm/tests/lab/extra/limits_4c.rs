//! Part 4C: the limit for the saved Raft state holds on every server, whatever it has been through.

use std::ops::Range;
use std::time::Duration;

use tester::{Finding, Findings, TestOptions, fatal, lab_test, run_time};

use super::{PROGRESS_TIME, catch_up, strict, wait_for_callers};
use crate::harness::{Fixture, SERVERS, SNAPSHOT_TIME};
use crate::snapshot_4c::MAX_RAFT_STATE;

/// Enough entries to fill the log more than twice.
const INCREMENTS: usize = 150;

/// Fills the log, and checks its size. `scenario` describes the run so far.
fn fill_and_check(fixture: &Fixture, scenario: &str) {
    let begun_at = run_time();
    for _ in 0..INCREMENTS {
        fixture.inc();
    }
    check_log_sizes(fixture, begun_at, scenario);
}

/// Checks the size of the log on each connected server, after requests that have just returned.
fn check_log_sizes(fixture: &Fixture, begun_at: Duration, scenario: &str) {
    let ended_at = run_time();
    labrt::sleep(SNAPSHOT_TIME);
    for server in (0..SERVERS).filter(|server| fixture.group().is_connected(*server)) {
        let size = fixture.group().persister(server).raft_state_size();
        if size > 2 * MAX_RAFT_STATE {
            let finding = oversized_log_finding(fixture, server, size, begun_at..ended_at);
            Findings::of_run().fail(finding.scenario(format!("after {scenario}")));
        }
    }
}

/// Describes a server that still has `size` bytes of Raft state after the time of the `requests`.
fn oversized_log_finding(
    fixture: &Fixture,
    server: usize,
    size: usize,
    requests: Range<Duration>,
) -> Finding {
    let observed =
        format!("S{server} has {size} bytes of Raft state; the limit is {MAX_RAFT_STATE}");
    let nodes = [fixture.group().server_name(server)];
    let snapshot = fixture.group().persister(server).snapshot_size();
    let last_step = format!("S{server} still has {size} bytes, and a snapshot of {snapshot}");
    Finding::new("the saved Raft state is at most twice the limit", observed)
        .not_safety()
        .nodes(nodes)
        .step(requests.start, nodes, "the requests begin")
        .step(requests.end, nodes, "the last request has returned")
        .step(run_time(), nodes, last_step)
}

/// A server must keep taking snapshots after it has restored one, whether that came from the leader
/// or from its own disk.
#[test]
fn snapshots_go_on_after_a_restore_4c() {
    lab_test!(|| {
        let fixture = Fixture::with("Test snapshots after a restore", strict(Some(MAX_RAFT_STATE)));
        catch_up(&fixture);

        let lagging = fixture.disconnect_leader();
        fill_and_check(&fixture, "a change of the leader");

        // The entries that this server has missed are gone, so it gets a snapshot.
        fixture.group().connect_one(lagging);
        catch_up(&fixture);
        fill_and_check(&fixture, &format!("S{lagging} has caught up"));

        // Now every server restores the snapshot on its disk.
        fixture.group().shutdown();
        fixture.group().start_servers();
        fill_and_check(&fixture, "all servers have restarted");
        fixture.finish();
    });
}

/// The log fills several times within milliseconds, and then no request follows. Catches: a
/// snapshot that is put off until a later command, for example to limit the rate of snapshots.
#[test]
fn the_log_shrinks_after_a_burst_4c() {
    const CALLERS: usize = 100;
    const INCREMENTS_PER_CALLER: usize = 3;

    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = Fixture::with("Test snapshots after a burst", strict(Some(MAX_RAFT_STATE)));
        catch_up(&fixture);

        let begun_at = run_time();
        let callers = fixture.spawn(CALLERS, |fixture| {
            for _ in 0..INCREMENTS_PER_CALLER {
                fixture.inc();
            }
        });
        if !wait_for_callers(&callers) {
            fatal!("callers still wait after {} s, without a fault", PROGRESS_TIME.as_secs());
        }

        check_log_sizes(&fixture, begun_at, &format!("a burst of requests from {CALLERS} callers"));
        fixture.finish();
    });
}

/// Catches: an rsm that treats `max_raft_state: None` as 0, or as a default limit.
#[test]
fn no_limit_means_no_snapshot_4c() {
    lab_test!(|| {
        let fixture = Fixture::with("Test a log without a limit", strict(None));
        for _ in 0..INCREMENTS {
            fixture.inc();
        }
        labrt::sleep(SNAPSHOT_TIME);

        if let Some(finding) = fixture.unwanted_snapshot() {
            Findings::of_run().fail(finding);
        }
        fixture.finish();
    });
}
