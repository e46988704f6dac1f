//! Tests of the *story* in a failure report: the steps that the test framework reconstructs from a
//! run. It must explain a real failure, and must never accuse a server in a correct run.

use kvapi::Version;
use tester::TestOptions;
use tester::kv::GenericTest;

use crate::harness::{MAX_RAFT_STATE, generic, set_up};

const MAX_SNAPSHOT_BYTES: usize = 500;

/// Fails on purpose, by storing far more than [`MAX_SNAPSHOT_BYTES`].
fn exceed_snapshot_limit() {
    const KEYS: usize = 200;
    const VALUE_BYTES: usize = 100;

    let test = GenericTest { max_raft_state: Some(MAX_RAFT_STATE), ..GenericTest::new("a report") };
    let (harness, _) = set_up(&test);
    let clerk = harness.make_clerk();
    let group = harness.cluster().group(0);

    let value = "v".repeat(VALUE_BYTES);
    for key in 0..KEYS {
        harness.put_at_least_once(&clerk, &key.to_string(), &value, Version::ZERO);
    }

    // A snapshot of exactly the allowed size passes, so only the second check fails.
    group.check_snapshot_size(group.snapshot_size());
    group.check_snapshot_size(MAX_SNAPSHOT_BYTES);
}

/// The story also gives the size of the server's first snapshot, which shows the growth.
#[test]
fn a_snapshot_over_the_limit_is_told_with_the_first_one() {
    let mut settings = runner::Settings::default();
    settings.seed = Some(1);
    let test = runner::TestId::new("large_snapshot", "kvraft");

    let judgement = runner::judge(&test, &TestOptions::default(), &settings, exceed_snapshot_limit);

    // The report begins with "snapshot too large (SIZE > LIMIT)". The sizes depend on the encoding,
    // so only the text around them is compared.
    let failure = &judgement.failures[0];
    let limit = format!(" > {MAX_SNAPSHOT_BYTES})");
    assert!(failure.report[0].contains(&limit), "{:?}", failure.report);
    assert!(failure.story.join("\n").contains("bytes), its first"), "{:?}", failure.story);
}

/// Runs a correct service through losses, partitions, restarts and snapshots.
fn run_with_all_faults() {
    tester::lab_test!(|| {
        generic(&GenericTest {
            clients: 2,
            reliable: false,
            crash: true,
            partitions: true,
            max_raft_state: Some(MAX_RAFT_STATE),
            ..GenericTest::new("stories")
        });
    });
}

/// Interrupts a correct run at random moments, and checks the stories that a failure would get.
#[test]
fn a_correct_run_is_never_accused() {
    let seeds = 1;
    let moments_per_seed = 2;
    runner::audit_stories(seeds, moments_per_seed, run_with_all_faults);
}

/// A longer search for a false accusation.
#[test]
#[ignore = "endurance"]
fn many_correct_runs_are_never_accused() {
    let seeds = 10;
    let moments_per_seed = 10;
    runner::audit_stories(seeds, moments_per_seed, run_with_all_faults);
}
