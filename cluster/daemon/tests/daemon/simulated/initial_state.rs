//! A new build passes another initial state. The cluster must keep the one with which it began.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready, whereas `cluster.serve` does not wait.
//! `assert_sums` checks the data of each server separately, by restoring it on another machine.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use daemon::{App, Exit, Process};
use labrt::files::CallFault;
use labrt::sim;
use labrt::sim::Stalls;
use rsm::timed::LogTime;

use super::fixture::{
    ALL, Cluster, Program, Sum, arguments, assert_sums, member_list, restart, simulate,
    wait_until_ready,
};

/// The initial sum in the build that bootstraps the cluster, and in a later build.
const ORIGINAL: u64 = 300;
const CHANGED: u64 = 100;

/// Long enough for a server to save its initial state, if it is going to.
const SNAPSHOT_TIME: Duration = Duration::from_secs(1);

/// A build whose sum begins at `START`.
fn plain<const START: u64>(line: &str, process: &Process) -> Exit {
    App::plain(Sum::<false>(START, LogTime::ZERO)).run(arguments(line), process)
}

/// Like [`plain`], for a service that keeps time.
fn timed<const START: u64>(line: &str, process: &Process) -> Exit {
    App::timed(Sum::<true>(START, LogTime::ZERO)).run(arguments(line), process)
}

#[test]
fn a_rolling_restart_keeps_the_initial_state() {
    fn check_rolling_restart(cluster: &mut Cluster, ids: &[u8], new: Program) {
        cluster.start(ids);
        assert_eq!(cluster.add(ids, 1), ORIGINAL + 1);
        labrt::sleep(SNAPSHOT_TIME);

        cluster.program = new;
        for &id in ids {
            restart(cluster, id, ids);
        }
        assert_eq!(cluster.add(ids, 1), ORIGINAL + 2);
        assert_sums(cluster, ids, ORIGINAL + 2);
    }
    simulate(plain::<ORIGINAL>, |cluster| check_rolling_restart(cluster, &[1], plain::<CHANGED>));
    simulate(plain::<ORIGINAL>, |cluster| check_rolling_restart(cluster, ALL, plain::<CHANGED>));
    simulate(timed::<ORIGINAL>, |cluster| check_rolling_restart(cluster, ALL, timed::<CHANGED>));
}

/// Server 3 starts late, 2 loses its disk, and 4 replaces 1. None has ever run the first build.
#[test]
fn empty_servers_get_the_initial_state_from_the_leader() {
    simulate(plain::<ORIGINAL>, |cluster| {
        let options = format!("--cluster {}", member_list(ALL));
        cluster.serve_all(&[1, 2], &options);
        assert_eq!(cluster.add(&[1, 2], 1), ORIGINAL + 1);
        labrt::sleep(SNAPSHOT_TIME);

        cluster.program = plain::<CHANGED>;
        cluster.serve(3, &options);
        wait_until_ready(3);

        cluster.lose_disk(2);
        cluster.serve(2, &options);
        wait_until_ready(2);

        cluster.replace(1, 4, &[2, 3]);
        assert_sums(cluster, &[2, 3, 4], ORIGINAL + 1);
    });
}

/// The power fails at one call of the disk after the first request. Before the snapshot, that
/// leaves only a log, as earlier releases did. A wrong build must then do no lasting harm.
#[test]
fn a_log_without_a_snapshot_survives_a_wrong_build() {
    /// Run N fails at the Nth call. This many calls reach beyond the snapshot.
    const DISK_CALLS: u64 = 24;
    // These are static, because `simulate` takes no closure that captures anything.
    static RUNS: AtomicU64 = AtomicU64::new(0);
    static HAS_CRASHED_BEFORE_SNAPSHOT: AtomicBool = AtomicBool::new(false);

    while RUNS.load(Relaxed) < DISK_CALLS {
        simulate(plain::<ORIGINAL>, |cluster| {
            cluster.start(&[1]);
            let failing_call = RUNS.fetch_add(1, Relaxed) + 1;
            let is_acknowledged = add_one_and_lose_power(cluster, failing_call);

            // Without a snapshot, the wrong build replays the log on its own initial state.
            if is_acknowledged {
                let lacks_snapshot = read_sum_with_wrong_build(cluster) == CHANGED + 1;
                HAS_CRASHED_BEFORE_SNAPSHOT.fetch_or(lacks_snapshot, Relaxed);
            }
            assert_right_build_recovers(cluster, is_acknowledged);
        });
    }
    assert!(
        HAS_CRASHED_BEFORE_SNAPSHOT.load(Relaxed),
        "no crash came between the reply and the snapshot"
    );
}

/// Adds 1 on server 1, whose power fails just before the disk call with the number `failing_call`.
/// Returns whether the client got its reply.
fn add_one_and_lose_power(cluster: &mut Cluster, failing_call: u64) -> bool {
    // Delay every step of the snapshot, so that the reply can come first.
    sim::set_stalls(Some(Stalls::new("own_snapshots", 1, Duration::from_millis(40))));
    cluster.directories[&1].plan(failing_call, CallFault::CrashBefore);
    let exit = cluster.try_run("call", &[1], r#"--seconds 1 [1,""]"#);

    labrt::sleep(SNAPSHOT_TIME);
    cluster.kill(1);
    cluster.directories.insert(1, cluster.directories[&1].after_power_cut());
    exit.code == 0
}

/// Runs server 1 with the [`CHANGED`] initial state for a while, and returns the sum that it has.
fn read_sum_with_wrong_build(cluster: &mut Cluster) -> u64 {
    cluster.program = plain::<CHANGED>;
    cluster.start(&[1]);
    let sum = cluster.add(&[1], 0);
    labrt::sleep(SNAPSHOT_TIME);
    cluster.kill(1);
    sum
}

/// Checks that the original build gets the right sum, and that a snapshot makes it permanent. The
/// request may be lost only if it was not acknowledged.
fn assert_right_build_recovers(cluster: &mut Cluster, is_acknowledged: bool) {
    // The wrong build may have logged a receipt for its own replies.
    cluster.program = plain::<ORIGINAL>;
    cluster.start_with(&[1], "--serve-despite-differences");
    cluster.run("snapshot", &[1], "");
    let sum = cluster.add(&[1], 0);
    assert!(sum == ORIGINAL + 1 || (sum == ORIGINAL && !is_acknowledged), "the sum is {sum}");

    cluster.program = plain::<CHANGED>;
    assert_sums(cluster, &[1], sum);
}
