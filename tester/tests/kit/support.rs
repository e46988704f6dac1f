//! Ways to run a test inside a test, so that the outer one can inspect how the inner one ends.

use std::collections::BTreeSet;

use runner::{Judgement, Settings, TestId};
use tester::verdicts::{Backend, Outcome};
use tester::{Cluster, ClusterOptions, TestOptions};

/// Runs `body` once in the simulator, with seed 1.
pub(crate) fn simulate(body: impl Fn() + Send + Sync + 'static) -> Outcome {
    tester::verdicts::run(Backend::Sim, 1, &TestOptions::default(), body)
}

/// Runs `body` once, without the random delays of tasks, so that its times are exact.
pub(crate) fn simulate_without_pauses(body: impl Fn() + Send + Sync + 'static) -> Outcome {
    tester::verdicts::run(Backend::Sim, 1, &TestOptions::default().without_pauses(), body)
}

/// Simulates `body`, and returns the report of its failure, which is empty if it passes.
pub(crate) fn report_of(body: impl Fn() + Send + Sync + 'static) -> String {
    simulate(body).verdict.report().to_owned()
}

/// Simulates `body`, which must pass.
#[track_caller]
pub(crate) fn assert_passes(body: impl Fn() + Send + Sync + 'static) {
    let verdict = simulate(body).verdict;
    assert!(verdict.is_pass(), "{}", verdict.report());
}

/// Like [`assert_passes`], but no check may have been skipped either.
#[track_caller]
pub(crate) fn assert_passes_without_skips(body: impl Fn() + Send + Sync + 'static) {
    let Outcome { verdict, skips, .. } = simulate(body);
    assert_eq!((verdict.report(), skips), (Default::default(), BTreeSet::new()));
}

/// Simulates `body`, which must fail with `expected` in the first line of its report.
#[track_caller]
pub(crate) fn assert_fails(expected: &str, body: impl Fn() + Send + Sync + 'static) {
    assert_contains(report_of(body).lines().next().unwrap_or_default(), expected);
}

#[track_caller]
pub(crate) fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "expected {expected:?} in:\n{text}");
}

/// Runs `body` as `cargo test` would run a test of this name. Unlike [`simulate`], this repeats a
/// failed run to build the full report, and writes its files to a directory named after the test.
pub(crate) fn run_test(name: &str, body: impl Fn() + Send + Sync + 'static) -> Judgement {
    run_test_with(name, &Settings::default(), body)
}

/// Like [`run_test`], as if `LAB_SEED` were set.
pub(crate) fn run_test_with_seed(
    name: &str,
    seed: u64,
    body: impl Fn() + Send + Sync + 'static,
) -> Judgement {
    let mut settings = Settings::default();
    settings.seed = Some(seed);
    run_test_with(name, &settings, body)
}

/// Like [`run_test`], with `settings` in place of the environment variables.
pub(crate) fn run_test_with(
    name: &str,
    settings: &Settings,
    body: impl Fn() + Send + Sync + 'static,
) -> Judgement {
    runner::judge(&TestId::new(name, "tester"), &TestOptions::default(), settings, body)
}

/// A cluster whose servers have no services and no tasks.
pub(crate) fn idle_cluster(servers: usize) -> Cluster {
    Cluster::new(ClusterOptions::new(servers), |_| Vec::new())
}

/// Removes the wall-clock time, which differs from run to run, from a line of a test's output.
pub(crate) fn without_wall_time(line: &str) -> &str {
    line.split_once(" (virtual; ").map_or(line, |(before, _)| before)
}
