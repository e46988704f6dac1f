//! The stories of checks that this service fails on purpose, and of runs that are correct.

use kvapi::Version;
use tester::TestOptions;
use tester::kv::GenericTest;

use crate::harness::{MAX_RAFT_STATE, generic, set_up};

#[test]
fn a_snapshot_over_the_limit_is_told_with_the_first_one() {
    let mut settings = runner::Settings::default();
    settings.seed = Some(1);
    let (test, options) = (runner::TestId::new("large_snapshot", "kvraft"), TestOptions::default());
    let body = || {
        let test = GenericTest::new("a report");
        let (h, _) = set_up(&GenericTest { max_raft_state: Some(MAX_RAFT_STATE), ..test });
        let (ck, group) = (h.make_clerk(), h.cluster().group(0));
        for key in 0..200 {
            h.put_at_least_once(&ck, &key.to_string(), &"v".repeat(100), Version::ZERO);
        }
        group.check_snapshot_size(group.snapshot_size());
        group.check_snapshot_size(500);
    };
    let failed = runner::judge(&test, &options, &settings, body).failures.remove(0);
    assert!(failed.report[0].contains(" > 500)"), "{:?}", failed.report);
    assert!(failed.story.join("\n").contains("bytes), its first"), "{:?}", failed.story);
}

/// Losses, partitions, restarts and snapshots.
fn troubled_service() {
    tester::lab_test!(|| {
        let (reliable, crash, partitions) = (false, true, true);
        let (test, max_raft_state) = (GenericTest::new("stories"), Some(MAX_RAFT_STATE));
        generic(&GenericTest { clients: 2, reliable, crash, partitions, max_raft_state, ..test });
    });
}

#[test]
fn a_correct_run_is_never_accused() {
    runner::audit_stories(1, 2, troubled_service);
}

#[test]
#[ignore = "endurance"]
fn many_correct_runs_are_never_accused() {
    runner::audit_stories(10, 10, troubled_service);
}
