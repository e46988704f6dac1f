//! Part 4C: the limit for the saved Raft state holds on every server, whatever it has been through.

use std::ops::Range;
use std::time::Duration;

use tester::safety::{Finding, Findings};
use tester::timeline::run_time;
use tester::{TestOptions, fatal, lab_test};

use super::{PROGRESS_TIME, catch_up, strict, wait_for_callers};
use crate::harness::{ALL_SERVERS, Fixture, SERVERS, SNAPSHOT_TIME};
use crate::snapshot_4c::MAX_RAFT_STATE;

/// Enough entries to fill the log more than twice.
const INCREMENTS: usize = 150;

/// A limit of which a fifth is well above the usual one.
const LARGE_LIMIT: usize = 8 * MAX_RAFT_STATE;

/// More than the bytes by which an increment lengthens the log.
const MAX_ENTRY_BYTES: usize = 200;

/// How much Raft state a server may have once the requests have ended.
#[derive(Clone, Copy)]
struct Bound {
    /// The servers' `max_raft_state`.
    limit: usize,
    bytes: usize,
    rule: &'static str,
}

impl Bound {
    /// The bound of the guide.
    fn twice(limit: usize) -> Bound {
        Bound { limit, bytes: 2 * limit, rule: "the saved Raft state is at most twice the limit" }
    }
}

fn log_size(fixture: &Fixture, server: usize) -> usize {
    fixture.group().persister(server).raft_state_size()
}

/// Fills the log, and checks its size after every request, because any of them could be the last.
/// `scenario` describes the run so far. Returns the largest size that each server has had.
fn fill_and_check(fixture: &Fixture, bound: Bound, scenario: &str) -> [usize; SERVERS] {
    let begun_at = run_time();
    let mut longest = [0; SERVERS];
    for _ in 0..INCREMENTS {
        fixture.inc();
        check_log_sizes(fixture, bound, begun_at, scenario);
        longest = ALL_SERVERS.map(|server| longest[server].max(log_size(fixture, server)));
    }
    longest
}

/// Checks the size of the log on each connected server, after requests that have just returned.
fn check_log_sizes(fixture: &Fixture, bound: Bound, begun_at: Duration, scenario: &str) {
    let is_oversized = |&server: &usize| {
        log_size(fixture, server) > bound.bytes && fixture.group().is_connected(server)
    };
    if !ALL_SERVERS.iter().any(is_oversized) {
        return;
    }

    let requests = begun_at..run_time();
    labrt::sleep(SNAPSHOT_TIME);
    if let Some(server) = (0..SERVERS).find(is_oversized) {
        let finding = oversized_log_finding(fixture, bound, server, requests);
        Findings::of_run().fail(finding.scenario(format!("after {scenario}")));
    }
}

/// Describes a server that still exceeds the `bound` after the time of the `requests`.
fn oversized_log_finding(
    fixture: &Fixture,
    bound: Bound,
    server: usize,
    requests: Range<Duration>,
) -> Finding {
    let size = log_size(fixture, server);
    let observed =
        format!("S{server} has {size} bytes of Raft state; the limit is {}", bound.limit);
    let nodes = [fixture.group().server_name(server)];
    let snapshot = fixture.group().persister(server).snapshot_size();
    let last_step = format!("S{server} still has {size} bytes, and a snapshot of {snapshot}");
    Finding::new(bound.rule, observed)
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
        let bound = Bound::twice(MAX_RAFT_STATE);
        catch_up(&fixture);

        let lagging = fixture.disconnect_leader();
        fill_and_check(&fixture, bound, "a change of the leader");

        // The entries that this server has missed are gone, so it gets a snapshot.
        fixture.group().connect_one(lagging);
        catch_up(&fixture);
        fill_and_check(&fixture, bound, &format!("S{lagging} has caught up"));

        // Now every server restores the snapshot on its disk.
        fixture.group().shutdown();
        fixture.group().start_servers();
        fill_and_check(&fixture, bound, "all servers have restarted");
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

        let scenario = format!("a burst of requests from {CALLERS} callers");
        check_log_sizes(&fixture, Bound::twice(MAX_RAFT_STATE), begun_at, &scenario);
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

/// The servers restart without a limit, with the usual one, and with a large one. Each time they
/// have snapshots on their disks, and one of them lags behind. Catches: an rsm that restores its
/// own or the leader's snapshot only if it has a limit, and a limit that is a constant.
#[test]
fn the_limit_may_change_at_a_restart_4c() {
    lab_test!(|| {
        let fixture =
            Fixture::with("Test restarts with other limits", strict(Some(MAX_RAFT_STATE)));
        catch_up(&fixture);

        for limit in [None, Some(MAX_RAFT_STATE), Some(LARGE_LIMIT)] {
            fixture.disconnect_leader();
            for _ in 0..INCREMENTS {
                fixture.inc();
            }
            labrt::sleep(SNAPSHOT_TIME);

            // The witness checks that every machine continues from the right state.
            fixture.restart_with_limit(limit);
            catch_up(&fixture);
            match limit {
                Some(limit) => check_limit_is_used(&fixture, limit),
                None => check_no_further_snapshot(&fixture),
            }
        }
        fixture.finish();
    });
}

/// Checks that each server's log gets neither too long for `limit`, nor stays too short.
fn check_limit_is_used(fixture: &Fixture, limit: usize) {
    let scenario = format!("a restart with a limit of {limit} bytes");
    check_log_sizes(fixture, Bound::twice(limit), run_time(), &scenario);

    // A snapshot may come before the test has seen the entry that has caused it.
    let is_too_short = |size: usize| size + MAX_ENTRY_BYTES < limit / 5;
    let mut longest = [0; SERVERS];
    for _ in 0..limit / MAX_RAFT_STATE {
        let sizes = fill_and_check(fixture, Bound::twice(limit), &scenario);
        longest = ALL_SERVERS.map(|server| longest[server].max(sizes[server]));
        if !longest.into_iter().any(is_too_short) {
            return;
        }
    }

    let server = (0..SERVERS).min_by_key(|&server| longest[server]).unwrap_or_default();
    fatal!(
        "after {scenario}, the saved log of S{server} never had more than {}\n\
         hint: do snapshots come too early? They depend on `max_raft_state`, on every server",
        longest[server]
    );
}

/// Checks that servers without a limit keep the snapshots that they have.
fn check_no_further_snapshot(fixture: &Fixture) {
    let snapshots = || ALL_SERVERS.map(|server| fixture.group().persister(server).read_snapshot());
    let old_snapshots = snapshots();
    for _ in 0..INCREMENTS {
        fixture.inc();
    }
    labrt::sleep(SNAPSHOT_TIME);

    if snapshots() != old_snapshots {
        fatal!(
            "a server has saved a new snapshot after a restart with `max_raft_state: None`; this \
             breaks the rule \"without a limit, no snapshot is taken\""
        );
    }
}

/// Fills the log several times, and checks that a server at rest never has more than `bytes`.
pub fn check_log_at_rest(title: &str, bytes: usize) {
    let fixture = Fixture::with(title, strict(Some(MAX_RAFT_STATE)));
    let rule = "a snapshot is taken when the saved Raft state approaches the limit";
    fill_and_check(
        &fixture,
        Bound { limit: MAX_RAFT_STATE, bytes, rule },
        "a start without faults",
    );
    fixture.finish();
}

/// The test belongs to no part, because the lab allows twice the limit. Catches: an rsm that uses
/// up that allowance, and takes its snapshots only well beyond the limit.
#[test]
fn a_snapshot_is_taken_near_the_limit() {
    lab_test!(|| check_log_at_rest(
        "Test the time of a snapshot",
        MAX_RAFT_STATE + MAX_ENTRY_BYTES
    ));
}
