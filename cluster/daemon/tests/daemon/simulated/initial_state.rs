//! A new build passes another initial state. The cluster must keep the one with which it began.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready, whereas `cluster.serve` does not wait.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use daemon::{App, Exit, Process};
use labrt::files::CallFault;
use labrt::sim;
use labrt::sim::Stalls;
use rsm::exactly_once::Service;
use rsm::timed::LogTime;
use rsm::{StateMachine, exactly_once};
use serde::{Deserialize, Serialize};

use super::fixture::{
    ALL, Cluster, Program, Sum, TINY_LOG, arguments, member_list, simulate, wait_until_ready,
};

/// The initial sum in the build that bootstraps the cluster, and in a later build.
const ORIGINAL: u64 = 300;
const CHANGED: u64 = 100;

/// A machine outside the cluster, on which a test can open a copy of a directory.
const SPARE: u8 = 9;

/// A sum that begins at `START`.
fn plain<const START: u64>(line: &str, process: &Process) -> Exit {
    App::plain(Sum::<false>(START, LogTime::ZERO)).run(arguments(line), process)
}

fn timed<const START: u64>(line: &str, process: &Process) -> Exit {
    App::timed(Sum::<true>(START, LogTime::ZERO)).run(arguments(line), process)
}

/// Restarts a server with the cluster's present program.
pub(super) fn restart(cluster: &mut Cluster, id: u8, members: &[u8]) {
    cluster.kill(id);
    cluster.serve(id, &format!("--cluster {}", member_list(members)));
    wait_until_ready(id);
}

/// Checks the sum of each server separately. It kills them all, and restores each one's directory
/// as a new cluster on the [`SPARE`] machine.
pub(super) fn assert_sums(cluster: &mut Cluster, ids: &[u8], expected: u64) {
    labrt::sleep(Duration::from_secs(2));
    cluster.kill_all(ids);
    for id in ids {
        cluster.backup = cluster.directories[id].after_power_cut();
        assert_eq!(cluster.restore(SPARE, &[SPARE]).code, 0);
        cluster.start(&[SPARE], "");
        assert_eq!(cluster.add(&[SPARE], 0), expected, "server {id}");
        cluster.kill(SPARE);
    }
}

#[test]
fn a_rolling_restart_keeps_the_initial_state() {
    fn check_rolling_restart(cluster: &mut Cluster, ids: &[u8], new: Program) {
        cluster.start(ids, "");
        assert_eq!(cluster.add(ids, 1), ORIGINAL + 1);
        labrt::sleep(Duration::from_secs(1));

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
        labrt::sleep(Duration::from_secs(1));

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
            cluster.start(&[1], "");
            // Delay the snapshot, so that the reply can come first.
            sim::set_stalls(Some(Stalls::new("own_snapshots", 1, Duration::from_millis(40))));
            cluster.directories[&1].plan(RUNS.fetch_add(1, Relaxed) + 1, CallFault::CrashBefore);
            let is_acknowledged = cluster.try_run("call", &[1], r#"--seconds 1 [1,""]"#).code == 0;
            labrt::sleep(Duration::from_secs(1));
            cluster.kill(1);
            cluster.directories.insert(1, cluster.directories[&1].after_power_cut());

            // Without a snapshot, the wrong build replays the log on its own initial state.
            if is_acknowledged {
                cluster.program = plain::<CHANGED>;
                cluster.start(&[1], "");
                HAS_CRASHED_BEFORE_SNAPSHOT.fetch_or(cluster.add(&[1], 0) == CHANGED + 1, Relaxed);
                labrt::sleep(Duration::from_secs(1));
                cluster.kill(1);
            }

            // The right build still gets the right sum, and a snapshot makes that permanent.
            cluster.program = plain::<ORIGINAL>;
            cluster.start(&[1], "");
            cluster.run("snapshot", &[1], "");
            let sum = cluster.add(&[1], 0);
            assert!(
                sum == ORIGINAL + 1 || (sum == ORIGINAL && !is_acknowledged),
                "the sum is {sum}"
            );

            cluster.program = plain::<CHANGED>;
            assert_sums(cluster, &[1], sum);
        });
    }
    assert!(
        HAS_CRASHED_BEFORE_SNAPSHOT.load(Relaxed),
        "no crash came between the reply and the snapshot"
    );
}

/// What a [`Stepper`] adds to its sum for each request, even for one that only means to read it.
const STEP: u64 = 5;

/// A sum that no snapshot can restore, because its step is not stored. A request for N > 0 also
/// pads the state to N bytes, and makes it unreadable in a way that the check of its type misses.
#[derive(Serialize, Deserialize)]
struct Stepper(u64, #[serde(skip)] u64, String, Shape);

#[derive(Serialize, Deserialize)]
enum Shape {
    Readable,
    #[serde(skip_deserializing)]
    Unreadable,
}

/// The fields are the sum, the step, the padding, and whether the state can be read back.
const STEPPER: Stepper = Stepper(0, STEP, String::new(), Shape::Readable);

/// A [`Stepper`] whose author has not implemented snapshots, because it has never needed one.
struct Unfinished(Stepper);

impl rsm::Snapshot for Unfinished {
    fn snapshot(&self) -> Vec<u8> {
        unimplemented!()
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), rsm::RestoreError> {
        unimplemented!()
    }
}

impl StateMachine for Stepper {
    type Request = (u64, String);
    type Reply = u64;

    fn do_op(&mut self, (bytes, _): (u64, String)) -> u64 {
        let Stepper(sum, step, padding, shape) = self;
        if bytes > 0 {
            *padding = "x".repeat(bytes as usize);
            *shape = Shape::Unreadable;
        }
        *sum += *step;
        *sum
    }

    fn discard(&mut self) {
        let Stepper(_, step, ..) = self;
        *step = 0;
    }
}

impl StateMachine for Unfinished {
    type Request = (u64, String);
    type Reply = u64;

    fn do_op(&mut self, request: (u64, String)) -> u64 {
        self.0.do_op(request)
    }
}

impl Service for Stepper {
    const NAME: &'static str = "Sum";
}

impl Service for Unfinished {
    const NAME: &'static str = "Sum";
}

/// Such programs work until their log is full, which that of a small service never is.
#[test]
fn a_state_that_no_snapshot_restores_is_still_rebuilt_from_the_log() {
    let programs: [Program; 2] = [
        |line, process| App::plain(STEPPER).run(arguments(line), process),
        |line, process| App::plain(Unfinished(STEPPER)).run(arguments(line), process),
    ];
    for program in programs {
        simulate(program, |cluster| {
            cluster.start(ALL, "");
            assert_eq!(cluster.add(ALL, 0), STEP);
            cluster.replace(3, 4, &[1, 2]);
            restart(cluster, 1, ALL);
            restart(cluster, 2, ALL);
            assert_eq!(cluster.add(&[1, 2, 4], 0), 2 * STEP);
            assert_sums(cluster, &[1, 2, 4], 3 * STEP);
        });
    }
}

/// Only the first snapshot is read back at this size, and that of the initial state must not count.
#[test]
fn a_large_unreadable_state_does_not_replace_the_log() {
    let program: Program = |line, process| App::plain(STEPPER).run(arguments(line), process);
    simulate(program, |cluster| {
        exactly_once::allow_skipped_snapshots();
        cluster.start(&[1], TINY_LOG);
        cluster.add(&[1], 17 << 20);
        for _ in 0..5 {
            cluster.add(&[1], 0);
        }
        // One request has enlarged the state, five have filled the log, and one reads the sum.
        assert_sums(cluster, &[1], 7 * STEP);
    });
}
