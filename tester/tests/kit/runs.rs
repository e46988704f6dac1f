//! Runs of clusters: determinism, back ends, and the files that are written on request.
//!
//! A test can run on two back ends: real threads, or the simulator. A simulated run depends only on
//! its seed, and its *trace hash* sums up everything that has happened in it.

use std::path::Path;
use std::time::Duration;

use runner::Settings;
use tester::TestOptions;
use tester::kv::{GenericTest, Legality, Op, judge_history};
use tester::verdicts::Backend;

use crate::service::{Delivery, Flaw, kv_cluster, kv_harness};
use crate::support::run_test_with;

/// A test with many random choices: three clients compete for a key on a lossy network.
fn busy_test() {
    let test = GenericTest { clients: 3, servers: 1, reliable: false, ..GenericTest::new("kit") };
    let cluster = kv_cluster(Delivery::Lossy, Flaw::None);
    let harness = kv_harness(cluster.clone());
    cluster.begin(&test.title());
    test.run(&harness);
}

fn run_with_seed(
    seed: u64,
    body: impl Fn() + Clone + Send + Sync + 'static,
) -> tester::verdicts::Outcome {
    tester::verdicts::run(Backend::Sim, seed, &TestOptions::default(), body)
}

/// Two runs with the same seed are identical, and runs with different seeds differ.
#[test]
fn a_seed_decides_everything() {
    let mut hashes = std::collections::BTreeSet::new();
    for seed in 1..=5 {
        let first = run_with_seed(seed, busy_test);
        let second = run_with_seed(seed, busy_test);
        assert!(first.verdict.is_pass(), "{}", first.verdict.report());

        assert_eq!(first.trace_hash, second.trace_hash);
        assert_eq!((first.rpcs, first.bytes, first.ops), (second.rpcs, second.bytes, second.ops));
        assert_eq!((first.time, first.switches), (second.time, second.switches));

        // Equal runs would prove little if they were trivial.
        assert!(first.rpcs > 100 && first.ops > 100);
        hashes.insert(first.trace_hash);
    }
    assert_eq!(hashes.len(), 5);
}

/// The workloads also run on real threads, where there is no seed, trace or virtual time.
#[test]
fn the_same_body_on_threads() {
    let body = || {
        let cluster = kv_cluster(Delivery::Reliable, Flaw::None);
        let harness = kv_harness(cluster.clone());
        cluster.begin("Test: threads");
        let keys = tester::kv::make_keys(1);
        let results = harness.spawn_clients_and_wait(3, Duration::from_millis(50), {
            let harness = harness.clone();
            move |me, clerk, done| harness.one_client_put(me as i64, clerk, &keys, done)
        });

        assert!(results.iter().all(|result| result.ok > 0));
        let clerk = harness.make_clerk();
        let is_reliable = true;
        harness.check_put_concurrent(&clerk, "k0", &results, &mut Default::default(), is_reliable);
        harness.cleanup();
    };

    let outcome = tester::verdicts::run(Backend::Threads, 0, &TestOptions::default(), body);
    assert!(outcome.verdict.is_pass(), "{}", outcome.verdict.report());
    assert_eq!((outcome.seed, outcome.trace_hash), (None, None));
    assert!(!outcome.output.contains("virtual"), "{}", outcome.output);
}

#[test]
fn summaries_and_histories_are_written_on_request() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    let mut settings = Settings::default();
    settings.summary = Some(folder.join("summary.jsonl"));
    settings.history = Some(folder.join("histories"));
    for seed in [4, 5] {
        settings.seed = Some(seed);
        assert!(run_test_with("some_test", &settings, busy_test).passed);
    }

    assert_summary_has_both_runs(&folder.join("summary.jsonl"));

    // Each run has a history file, although it has passed.
    let history = Op::read_json_lines(&folder.join("histories/some_test-4.jsonl")).unwrap();
    assert!(history.len() > 100);
    assert_eq!(judge_history(&history), Legality::Legal);
}

/// The summary must have a line of JSON for each run of [`busy_test`], under the seeds 4 and 5.
fn assert_summary_has_both_runs(path: &Path) {
    let summary = std::fs::read_to_string(path).unwrap();
    let runs: Vec<serde_json::Value> =
        summary.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let [_, second] = &runs[..] else { panic!("{summary}") };

    assert_eq!(second["seed"], 5);
    assert_eq!(second["crate"], "tester");
    assert_eq!(second["verdict"], "pass");
    let hash = run_with_seed(5, busy_test).trace_hash.unwrap();
    assert_eq!(second["trace_hash"], format!("{hash:016x}"));
}
