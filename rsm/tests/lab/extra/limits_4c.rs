//! Part 4C: the limit for the saved Raft state holds on every server, whatever it has been through.

use std::time::Duration;

use tester::{Finding, Findings, TestOptions, fatal, lab_test, run_time};

use super::{PROGRESS_TIME, catch_up, strict, within};
use crate::harness::{Fixture, SERVERS};
use crate::snapshot_4c::MAX_RAFT_STATE;

/// Enough entries to fill the log more than twice.
const MANY: usize = 150;

/// Fills the log, and checks its size. `after` describes the run so far.
fn fill_and_check(f: &Fixture, after: &str) {
    let begun_at = run_time();
    for _ in 0..MANY {
        f.inc();
    }
    check(f, begun_at, after);
}

/// Checks the size of the log on each connected server, after requests that have just returned.
fn check(f: &Fixture, begun_at: Duration, after: &str) {
    let ended_at = run_time();
    labrt::sleep(Duration::from_secs(1)); // snapshots may have a task of their own
    for server in (0..SERVERS).filter(|server| f.group().is_connected(*server)) {
        let size = f.group().persister(server).raft_state_size();
        if size > 2 * MAX_RAFT_STATE {
            let observed =
                format!("S{server} has {size} bytes of Raft state; the limit is {MAX_RAFT_STATE}");
            let finding = Finding::new("the saved Raft state is at most twice the limit", observed)
                .not_safety();
            let nodes = [f.group().server_name(server)];
            let snapshot = f.group().persister(server).snapshot_size();
            let last = format!("S{server} still has {size} bytes, and a snapshot of {snapshot}");
            let finding = finding
                .nodes(nodes)
                .step(begun_at, nodes, "the requests begin")
                .step(ended_at, nodes, "the last request has returned")
                .step(run_time(), nodes, last);
            Findings::of_run().fail(finding.scenario(format!("after {after}")));
        }
    }
}

#[test]
fn snapshots_go_on_after_a_restore_4c() {
    lab_test!(|| {
        let f = Fixture::with("Test snapshots after a restore", strict(Some(MAX_RAFT_STATE)));
        catch_up(&f);
        let away = f.disconnect_leader();
        fill_and_check(&f, "a change of the leader");
        f.group().connect_one(away);
        catch_up(&f);
        fill_and_check(&f, &format!("S{away} has caught up"));
        f.group().shutdown();
        f.group().start_servers();
        fill_and_check(&f, "all servers have restarted");
        f.finish();
    });
}

/// The log fills several times within milliseconds, and then no request follows. Catches: a
/// snapshot that is put off until a later command, for example to limit the rate of snapshots.
#[test]
fn the_log_shrinks_after_a_burst_4c() {
    const CALLERS: usize = 100;
    lab_test!(TestOptions::default().without_pauses(), || {
        let f = Fixture::with("Test snapshots after a burst", strict(Some(MAX_RAFT_STATE)));
        catch_up(&f);
        let begun_at = run_time();
        let callers = f.spawn(CALLERS, |f| (0..3).for_each(|_| _ = f.inc()));
        if !within(PROGRESS_TIME, || callers.iter().all(|caller| caller.is_finished())) {
            fatal!("callers still wait after {} s, without a fault", PROGRESS_TIME.as_secs());
        }
        check(&f, begun_at, &format!("a burst of requests from {CALLERS} callers"));
        f.finish();
    });
}

/// Catches: an rsm that treats `max_raft_state: None` as 0, or as a default limit.
#[test]
fn no_limit_means_no_snapshot_4c() {
    lab_test!(|| {
        let f = Fixture::with("Test a log without a limit", strict(None));
        for _ in 0..MANY {
            f.inc();
        }
        labrt::sleep(Duration::from_secs(1)); // snapshots may have a task of their own
        if let Some(finding) = f.unwanted_snapshot() {
            Findings::of_run().fail(finding);
        }
        f.finish();
    });
}
