//! A new build passes another initial state. The cluster must keep the one with which it began.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready, whereas `cluster.serve` does not wait.
//! `assert_sums` checks the data of each server separately, by restoring it on another machine.

use daemon::{App, Exit, Process};
use rsm::timed::LogTime;

use super::fixture::{
    ALL, Cluster, EXIT_FAILED, EXIT_MISCONFIGURED, Program, Sum, arguments, assert_failed,
    assert_sums, member_list, restart, simulate, wait_until_ready,
};
use super::warnings::{assert_warned, capture_warnings};

/// The initial sum in the build that bootstraps the cluster, and in a later build.
const ORIGINAL: u64 = 300;
const CHANGED: u64 = 100;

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
        cluster.init(ALL);
        cluster.directories.remove(&3);
        cluster.serve_all(&[1, 2], &options);
        assert_eq!(cluster.add(&[1, 2], 1), ORIGINAL + 1);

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

/// The build changes between `init` and the first start.
#[test]
fn the_state_of_init_applies_from_the_first_request() {
    simulate(plain::<ORIGINAL>, |cluster| {
        cluster.init(ALL);
        cluster.program = plain::<CHANGED>;
        cluster.start(ALL);
        assert_eq!(cluster.add(ALL, 1), ORIGINAL + 1);
    });
}

#[test]
fn servers_with_different_initial_states_form_no_cluster() {
    fn check(cluster: &mut Cluster, other: Program) {
        const BOTH: &[u8] = &[1, 2];
        capture_warnings("initial state");
        for (id, program) in [(1, plain::<ORIGINAL> as Program), (2, other)] {
            cluster.program = program;
            assert_eq!(cluster.try_init(id, BOTH).code, 0);
            cluster.serve(id, &format!("--cluster {}", member_list(BOTH)));
        }
        assert_eq!(cluster.try_run("call", BOTH, r#"--seconds 12 [1,""]"#).code, EXIT_FAILED);
        assert_warned("have different initial states");
    }
    simulate(plain::<ORIGINAL>, |cluster| check(cluster, plain::<CHANGED>));
    simulate(plain::<ORIGINAL>, |cluster| check(cluster, timed::<ORIGINAL>));
}

#[test]
fn init_refuses_another_state_than_that_of_the_running_cluster() {
    simulate(plain::<ORIGINAL>, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, 1);
        cluster.lose_disk(3);
        cluster.program = plain::<CHANGED>;
        assert_failed(&cluster.try_init(3, ALL), EXIT_MISCONFIGURED, "another initial state");
    });
}
