//! Parts KV3A and KV3B: the seed chooses the group, the clerks, their keys and values, and the
//! outages, and not only the timing.
//!
//! Unlike in lab 4, no request arrives very late. That goes beyond the course (KV3A, requirement
//! 3), so it is left to `duplicates_3a.rs`, whose tests a grade file can count separately.

use tester::kv::AnyWorkload;
use tester::lab_test;

use crate::extra::any_workload::{cause_random_outages, random_servers, restart_all, used_keys};
use crate::harness::MAX_RAFT_STATE;

/// Lets up to twenty clerks write arbitrary text during random outages, and checks their history.
fn any_workload(title: &str, max_raft_state: Option<usize>) {
    let (harness, replicas) = random_servers(max_raft_state).set_up();
    harness.cluster().begin(title);

    let workload = AnyWorkload::append(&harness, labrt::random_range(1..=20));
    cause_random_outages(harness.cluster(), &replicas);
    workload.finish();

    // Read every key from a state that has been restored from a snapshot.
    if max_raft_state.is_some() {
        let clerk = harness.make_clerk();
        restart_all(harness.cluster());
        for key in used_keys(&harness) {
            harness.get(&clerk, &key); // its result is checked as part of the history
        }
    }
    harness.cleanup();
}

/// Catches: a request in which some characters have a meaning, an empty Put that is ignored, and a
/// clerk that gives up.
#[test]
fn any_workload_kv3a() {
    lab_test!(|| any_workload("Test: any workload (3A)", None));
}

/// Catches: a snapshot format whose separators do not occur in the fixed text of
/// `any_text_survives_a_snapshot_kv3b`, such as tabs and semicolons.
#[test]
fn any_workload_kv3b() {
    lab_test!(|| any_workload("Test: snapshots, any workload (3B)", Some(MAX_RAFT_STATE)));
}
