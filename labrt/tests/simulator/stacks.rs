//! The system limits the stacks of a process. That must not fail a run which would pass alone.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use labrt::sim::{self, Config, FailureKind};

use crate::{assert_contains, failure_of, in_child, is_child, join_all, ms, output_of};

/// Together, the runs want 96,000 memory mappings, of which Linux allows 65,530 by default. They
/// get a process of their own, so that they do not hold up the other tests.
#[test]
fn runs_that_need_too_many_stacks_together_all_pass() {
    const RUNS: usize = 12;
    const TASKS_PER_RUN: usize = 4000;
    static RUNS_AT_PEAK: AtomicUsize = AtomicUsize::new(0);

    if !is_child() {
        let child = in_child("stacks::runs_that_need_too_many_stacks_together_all_pass");
        assert_contains(&output_of(child), "1 passed");
        return;
    }

    let run_once = || {
        sim::run(Config::new(1), || {
            for _ in 0..TASKS_PER_RUN {
                labrt::spawn(|| ());
            }

            // Keep the stacks for a while, so that the runs overlap on any number of cores.
            RUNS_AT_PEAK.fetch_add(1, Ordering::Relaxed);
            for _ in 0..50 {
                if RUNS_AT_PEAK.load(Ordering::Relaxed) < RUNS {
                    crate::misuse::really_sleep(ms(10));
                }
            }
            labrt::sleep(Duration::from_secs(1));
        })
    };
    let together = join_all((0..RUNS).map(|_| labrt::spawn(run_once)).collect());

    let alone = run_once();
    for run in together {
        assert!(run.result.is_ok(), "{:?}", run.result);
        assert_eq!(run.report.trace_hash, alone.report.trace_hash);
    }
}

#[test]
fn a_run_that_is_too_large_by_itself_names_the_system_s_limits() {
    let mut config = Config::new(1);
    config.stack_size = usize::MAX / 4; // more than any system's address space
    let failure = failure_of(config, || ());

    assert_eq!(failure.kind, FailureKind::TooManyTasks);
    assert_contains(&failure.message, "the system has no room for another stack");
    assert_contains(&failure.message, "vm.max_map_count");
}
