//! The runner repeats a run with the same seed if it has failed, or if a *replay* is requested. It
//! compares the two runs by the hashes of their traces, and must say so if they differ.
//!
//! Each test runs an inner test, and inspects its [`Judgement`]: whether it has passed, and the
//! text that it would print.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use runner::{Judgement, Mode, Settings, TestOptions};

use super::{listed_file, read};
use crate::service::{call_counter, counter_cluster};
use crate::support::{assert_contains, run_test_with, run_test_with_seed};

const SEED: u64 = 5;

/// Runs a test twice with [`SEED`], and compares the runs. `expect` is the hash that their traces
/// must have, if any.
fn replay(
    name: &str,
    expect: Option<u64>,
    body: impl Fn() + Clone + Send + Sync + 'static,
) -> Judgement {
    let mut settings = Settings::default();
    settings.seed = Some(SEED);
    settings.mode = Mode::Replay { expect };
    run_test_with(name, &settings, body)
}

fn passing_test() {
    let cluster = counter_cluster(3);
    cluster.begin("Test: replayed");
    call_counter(&cluster.make_client(), 0).unwrap();
    cluster.end();
}

#[test]
fn a_replay_writes_everything_of_a_passing_run() {
    let judgement = replay("replayed", None, passing_test);

    assert!(judgement.passed, "{}", judgement.text);
    assert_contains(&judgement.text, "replayed seed 5: pass; both runs are equal");
    assert!(read(&listed_file(&judgement, "log")).contains(" INFO tester begin Test: replayed\n"));
    assert!(listed_file(&judgement, "annotations").is_file());
}

#[test]
fn a_replay_that_is_given_a_hash_accepts_only_that_hash() {
    let earlier = tester::verdicts::run(
        tester::verdicts::Backend::Sim,
        SEED,
        &TestOptions::default(),
        passing_test,
    );
    let judgement = replay("replayed_with_hash", earlier.trace_hash, passing_test);
    assert!(judgement.passed, "{}", judgement.text);

    let wrong_hash = Some(1);
    let judgement = replay("replayed_with_hash", wrong_hash, passing_test);
    assert!(!judgement.passed);
    assert!(judgement.text.contains("NOT THE SAME RUN: expected trace 0000000000000001"));
}

#[test]
fn a_replay_that_diverges_names_the_first_event() {
    let calls = Arc::new(AtomicU64::new(0));
    let judgement = replay("diverging", None, move || {
        let extra = calls.fetch_add(1, Ordering::SeqCst);
        labrt::sleep(Duration::from_millis(1));
        labrt::sim::message("count", &extra.to_le_bytes());
    });

    assert!(!judgement.passed);
    let expected = "seed 5 gave two different runs: event 3 was message count with bytes";
    assert_contains(&judgement.text, expected);
    assert!(judgement.text.contains("The code under test is not deterministic; usual causes are"));
}

#[test]
fn a_run_that_cannot_be_repeated_says_so() {
    let calls = Arc::new(AtomicU64::new(0));
    let judgement = run_test_with_seed("state_outlives_the_run", 1, move || {
        // A test must not share data between runs, as this one does.
        let extra = calls.fetch_add(1, Ordering::SeqCst);
        labrt::sleep(Duration::from_millis(extra));
        panic!("always");
    });
    assert_contains(&judgement.text, "  NOT REPEATABLE: a second run with the same seed");
}
