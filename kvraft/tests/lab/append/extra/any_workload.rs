//! Parts KV3A and KV3B: the seed chooses the group, its latencies, the clerks, their keys and
//! values, and the outages, and not only the timing.
//!
//! Unlike in lab 4, no request arrives very late. That goes beyond the course (KV3A, requirement
//! 3), so it is left to `duplicates_3a.rs`, whose tests a grade file can count separately.

use std::time::Duration;

use labrpc::LinkFaults;
use tester::kv::AnyWorkload;
use tester::kv::append::AppendHarness;
use tester::{TestOptions, lab_test};

use crate::extra::any_workload::{
    Latencies, cause_random_outages, random_servers, restart_all, used_keys,
};
use crate::extra::without_faults::{Access, Client, Round};
use crate::harness::call_record::Penalty;
use crate::harness::{MAX_RAFT_STATE, Servers};

/// Both round trips of a request together. The guide only advises a clerk to wait long for a reply,
/// so one that gives up after 100 ms must get its answers.
const MAX_LATENCY_MS: u64 = 30;

/// Lets up to twenty clerks write arbitrary text during random outages, and checks their history.
fn any_workload(title: &str, max_raft_state: Option<usize>) {
    Penalty::FailureAtEnd.enforce();
    let (harness, replicas) = random_servers(max_raft_state).set_up();
    harness.cluster().begin(title);
    Latencies::random_up_to(MAX_LATENCY_MS).apply(harness.cluster(), LinkFaults::default());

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
/// clerk that gives up within a few seconds.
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

/// A new clerk that reads a key and appends to it. The key is its own, because the check of a
/// history cannot order twenty concurrent Appends.
fn append_client(harness: &AppendHarness) -> Client {
    let harness = harness.clone();
    let clerk = harness.make_clerk();
    let key = format!("k{}", clerk.number());
    Box::new(move |access| {
        match access {
            Access::Read => drop(harness.get(&clerk, &key)),
            Access::Write => harness.append(&clerk, &key, "a"),
        }
        true
    })
}

/// Rounds of calls with other latencies, clerks and requests each. This test belongs to no part,
/// because a commit can take 100 ms here, and the lab only advises a clerk to wait that long.
/// Catches: a handler that lets only one request wait for a commit at a time, so that retries
/// arrive faster than it answers.
#[test]
fn appends_keep_up_on_slow_links() {
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::verdicts::require_simulator("measure short times");
        Penalty::FailureAtEnd.enforce();
        let (harness, replicas) = Servers::new(labrt::random_range(3..=7)).set_up();
        harness.cluster().begin("Test: appends on slow links, without faults");
        let raft_states = || replicas.rafts().values().map(|raft| raft.state()).collect();

        harness.get(&harness.make_clerk(), "k"); // waits for a leader
        labrt::sleep(Duration::from_millis(250)); // until all followers know it
        for round in Round::draw_all() {
            round.run(harness.cluster(), &raft_states, &|_| append_client(&harness));
        }
        harness.cleanup();
    });
}
