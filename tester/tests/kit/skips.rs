//! Tests that cannot run are reported as skipped, and neither pass silently nor fail.

use std::time::Duration;

use runner::{Mode, Settings};
use tester::verdicts::Backend;
use tester::{Cluster, TestOptions, fatal};

use crate::support::{assert_contains, idle_cluster, report_of, run_test_with};

const CLOCK_SKIP_REASON: &str = "only the simulator can change a server's clock";

fn begin_test() -> Cluster {
    let cluster = idle_cluster(1);
    cluster.begin("Test: skips");
    cluster
}

/// Fails unless the server's clock has really jumped.
fn relies_on_a_clock() {
    let cluster = begin_test();
    let group = cluster.group(0);
    let hour = Duration::from_hours(1);

    group.jump_clock(0, 2 * hour);
    assert!(group.node(0).enter(labrt::now) > labrt::now() + hour);
    cluster.end();
}

#[test]
fn a_test_that_changes_a_clock_is_skipped_on_threads() {
    let run =
        |backend| tester::verdicts::run(backend, 1, &TestOptions::default(), relies_on_a_clock);

    let simulated = run(Backend::Sim);
    assert!(simulated.skips.is_empty(), "{simulated:?}");
    assert_contains(&simulated.output, "Passed");

    // A skipped test does not fail, but it does not print "Passed" either.
    let threads = run(Backend::Threads);
    assert!(threads.verdict.is_pass(), "{threads:?}");
    assert!(!threads.output.contains("Passed"), "{threads:?}");
    assert_eq!(Vec::from_iter(threads.skips), [CLOCK_SKIP_REASON]);
}

#[test]
fn a_skip_hides_no_earlier_failure() {
    let outcome = tester::verdicts::run(Backend::Threads, 1, &TestOptions::default(), || {
        runner::current().fail("wrong".to_owned());
        tester::verdicts::require_simulator("pause a server");
    });
    assert_contains(outcome.verdict.report(), "wrong");
}

#[test]
fn a_skip_hides_no_later_failure() {
    let report = report_of(|| {
        tester::verdicts::skip_check("the solution has its own RPCs");
        fatal!("wrong");
    });
    assert_contains(&report, "wrong");
}

/// A *sweep* runs a test under several seeds, and prints only a summary.
#[test]
fn single_runs_and_sweeps_name_the_reason() {
    for (mode, summary) in [(Mode::Once, "Skipped --"), (Mode::Sweep { seeds: 2 }, "2 skipped")] {
        let mut settings = Settings::default();
        settings.mode = mode;
        let judgement = run_test_with("own_rpcs", &settings, || {
            let cluster = begin_test();
            tester::verdicts::skip_check("the solution has its own RPCs");
            cluster.end();
        });

        let text = judgement.text;
        assert!(judgement.passed, "{text}");
        assert_contains(&text, summary);
        assert!(!text.contains("Passed"), "{text}");
        assert!(text.ends_with("SKIPPED: the solution has its own RPCs [own_rpcs]\n"), "{text}");
    }
}
