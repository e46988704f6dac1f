//! Tracing must not change a run, and the trace must be consistent. The key/value service is a good
//! subject, because it uses every layer that emits events.

use std::assert_matches;
use std::collections::BTreeMap;
use std::path::PathBuf;

use labrt::events::{Event, Record, raft, rpc};
use runner::{Mode, Settings, TestId, TestOptions};
use tester::kv::GenericTest;
use view::trace::Records;

use crate::harness::{MAX_RAFT_STATE, generic};

/// Runs the service through losses, partitions, restarts and snapshots.
fn run_with_all_faults() {
    generic(&GenericTest {
        clients: 3,
        servers: 5,
        reliable: false,
        crash: true,
        partitions: true,
        max_raft_state: Some(MAX_RAFT_STATE),
        ..GenericTest::new("traced")
    });
}

/// Makes the run twice, first without a trace and then with one, and checks that their hashes are
/// equal. Returns the path of the trace.
fn replay_with_trace(seed: u64) -> PathBuf {
    let mut settings = Settings::default();
    settings.seed = Some(seed);
    settings.mode = Mode::Replay { expect: None };
    let test = TestId::new("traced", "kvraft");

    let judgement = runner::judge(&test, &TestOptions::default(), &settings, run_with_all_faults);
    assert!(judgement.passed, "{}", judgement.text);
    assert!(judgement.text.contains("both runs are equal"), "{}", judgement.text);

    let path = judgement.text.lines().find_map(|line| line.trim().strip_prefix("trace: "));
    PathBuf::from(path.unwrap())
}

#[test]
fn a_traced_run_takes_the_same_path() {
    for seed in 1..=3 {
        let trace = replay_with_trace(seed);

        let records: Vec<Record> = Records::open(&trace).unwrap().map(Result::unwrap).collect();
        assert!(records.is_sorted_by_key(|record| record.t));
        check_commit_indexes(&records);
        check_all_layers_appear(&records);

        let calls = group_by_call(&records);
        check_calls_are_consistent(&calls);
        check_calls_are_varied(&calls);

        // Users look for their own failures in `target/lab`, so only a failed check leaves files.
        std::fs::remove_dir_all(trace.parent().unwrap()).unwrap();
    }
}

/// A server's commit index always lies between its snapshot and the end of its log.
fn check_commit_indexes(records: &[Record]) {
    for record in records {
        if let Event::Raft(event) = &record.event
            && let raft::What::State { state, .. } = &event.what
        {
            assert!((state.base.index..=state.last.index).contains(&state.commit), "{record:?}");
        }
    }
}

fn check_all_layers_appear(records: &[Record]) {
    const TARGETS: [&str; 8] =
        ["raft::election", "raft::append", "raft::snapshot", "rpc", "rsm", "kv", "tester", "mark"];

    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for record in records {
        *counts.entry(record.event.target()).or_default() += 1;
    }
    for target in TARGETS {
        assert!(counts.contains_key(target), "nothing of {target}: {counts:?}");
    }
}

/// The events of each RPC in their order, by the id of the call.
type Calls<'a> = BTreeMap<u64, Vec<&'a rpc::What>>;

fn group_by_call(records: &[Record]) -> Calls<'_> {
    let mut calls = Calls::new();
    for record in records {
        if let Event::Rpc(rpc) = &record.event {
            calls.entry(rpc.call).or_default().push(&rpc.what);
        }
    }
    calls
}

/// Every call begins by being sent, and a reply arrives only if the request was handled.
fn check_calls_are_consistent(calls: &Calls) {
    for (call, events) in calls {
        assert_matches!(events[0], rpc::What::Sent { .. }, "{call}: {events:?}");
        if events.iter().any(|event| matches!(event, rpc::What::Answered { .. })) {
            assert!(events.contains(&&rpc::What::Delivered), "{call}: {events:?}");
            assert!(events.contains(&&rpc::What::Handled), "{call}: {events:?}");
        }
    }
}

/// Consistency means little unless the run had many calls, and lost both requests and replies.
fn check_calls_are_varied(calls: &Calls) {
    const MANY_CALLS: usize = 500;
    assert!(calls.len() > MANY_CALLS);

    let mut requests = calls.values().map(|events| events[0]);
    assert!(requests.any(|event| matches!(event, rpc::What::Sent { fate: rpc::Fate::Lost, .. })));
    assert!(calls.values().flatten().any(|event| matches!(event, rpc::What::ReplyLost { .. })));
}
