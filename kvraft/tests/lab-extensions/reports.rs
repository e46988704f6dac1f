//! Tests of the *story* in a failure report: the steps that the test framework reconstructs from a
//! run. It must explain a real failure, and must never accuse a server in a correct run.

use kvapi::Version;
use tester::TestOptions;
use tester::kv::GenericTest;

use crate::harness::{MAX_RAFT_STATE, generic, set_up};

/// Fails the check of the snapshot size on purpose, by storing 20,000 bytes where 500 are allowed.
fn exceed_snapshot_limit() {
    let test = GenericTest { max_raft_state: Some(MAX_RAFT_STATE), ..GenericTest::new("a report") };
    let (harness, _) = set_up(&test);
    let clerk = harness.make_clerk();
    let group = harness.cluster().group(0);
    for key in 0..200 {
        harness.put_at_least_once(&clerk, &key.to_string(), &"v".repeat(100), Version::ZERO);
    }

    // A snapshot of exactly the allowed size passes, so only the second check fails.
    group.check_snapshot_size(group.snapshot_size());
    group.check_snapshot_size(500);
}

/// The story also gives the size of the server's first snapshot, which shows the growth.
#[test]
fn a_snapshot_over_the_limit_is_told_with_the_first_one() {
    let mut settings = runner::Settings::default();
    settings.seed = Some(1);
    let test = runner::TestId::new("large_snapshot", "kvraft");

    let judgement = runner::judge(&test, &TestOptions::default(), &settings, exceed_snapshot_limit);

    let failure = &judgement.failures[0];
    assert!(failure.report[0].contains(" > 500)"), "{:?}", failure.report);
    assert!(failure.story.join("\n").contains("bytes), its first"), "{:?}", failure.story);
}

/// Runs a correct service through losses, partitions, restarts and snapshots.
fn troubled_service() {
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

/// Under one seed, checks the stories that a failure at two random moments would get.
#[test]
fn a_correct_run_is_never_accused() {
    runner::audit_stories(1, 2, troubled_service);
}

/// Repeats that audit under ten seeds, at ten moments each.
#[test]
#[ignore = "endurance"]
fn many_correct_runs_are_never_accused() {
    runner::audit_stories(10, 10, troubled_service);
}
