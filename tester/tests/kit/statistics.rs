//! The counters of a cluster: RPCs, operations, time.
//!
//! Each *part* of a test, from `Cluster::begin` to `Cluster::end`, prints its own counts. The
//! outcome of the run has the totals. `call_counter` makes exactly one RPC.

use std::time::Duration;

use tester::verdicts::Backend;
use tester::{Cluster, ClusterOptions, TestOptions, fatal};

use crate::service::{call_counter, counter_cluster, reach_server};
use crate::support::{simulate, without_wall_time};

/// The seed is fixed, because the printed times include the random delays of the run.
const SEED: u64 = 3;

/// Runs a test that must pass, and returns the lines that it prints.
fn run_passing(body: fn()) -> Vec<String> {
    let outcome = tester::verdicts::run(Backend::Sim, SEED, &TestOptions::default(), body);
    assert!(outcome.verdict.is_pass(), "{}", outcome.verdict.report());
    outcome.output.lines().map(|line| without_wall_time(line).to_owned()).collect()
}

#[test]
fn parts_are_counted_each_on_its_own() {
    let printed = run_passing(|| {
        let cluster = counter_cluster(3);
        let client = cluster.make_client();
        // This call belongs to no part, so only the total counts it.
        call_counter(&client, 0).unwrap();

        cluster.begin("Test: one");
        for _ in 0..5 {
            call_counter(&client, 0).unwrap();
            cluster.op();
        }
        labrt::sleep(Duration::from_millis(1_234));
        cluster.end();

        cluster.set_reliable(false);
        cluster.begin("Test: two");
        labrt::sleep(Duration::from_secs(11));
        cluster.end();

        // A part that is never ended prints only its title.
        cluster.begin("Test: three");
        cluster.begin("Test: four");
        cluster.end();

        assert_eq!(cluster.rpc_total(), 6);
        assert!(cluster.bytes_total() > 0);
    });

    let expected = [
        "Test: one (reliable network)...",
        "  ... Passed --  time  1.2s #peers 3 #RPCs     5 #Ops    5",
        "Test: two (unreliable network)...",
        "  ... Passed --  time 11.0s #peers 3 #RPCs     0 #Ops    0",
        "Test: three (unreliable network)...",
        "Test: four (unreliable network)...",
        "  ... Passed --  time  0.0s #peers 3 #RPCs     0 #Ops    0",
    ];
    assert_eq!(printed, expected);
}

/// Each of the two clusters has one operation and four RPCs, the last one after its part has ended.
#[test]
fn totals_of_a_run_count_all_its_clusters() {
    let outcome = tester::verdicts::run(Backend::Sim, SEED, &TestOptions::default(), || {
        for _ in 0..2 {
            let cluster = counter_cluster(1);
            let client = cluster.make_client();
            for _ in 0..3 {
                call_counter(&client, 0).unwrap();
            }
            cluster.op();
            cluster.end();
            call_counter(&client, 0).unwrap();
            cluster.cleanup();
        }
    });
    assert_eq!((outcome.rpcs, outcome.ops), (8, 2));
    assert!(outcome.bytes > 0 && outcome.cpu.is_some());
}

#[test]
fn totals_of_a_failed_run_count_its_calls() {
    let outcome = tester::verdicts::run(Backend::Sim, SEED, &TestOptions::default(), || {
        let cluster = counter_cluster(1);
        call_counter(&cluster.make_client(), 0).unwrap();

        // The call must count even if the cluster is never dropped, which happens if the function
        // that starts its servers holds a handle to it.
        std::mem::forget(cluster);
        fatal!("the end");
    });
    assert!(!outcome.verdict.is_pass());
    assert_eq!(outcome.rpcs, 1);
}

/// A server's count starts again when it restarts.
#[test]
fn incoming_calls_are_counted_for_each_life() {
    run_passing(|| {
        let cluster = counter_cluster(2);
        let group = cluster.group(0);
        let client = cluster.make_client();
        for _ in 0..3 {
            call_counter(&client, 1).unwrap();
        }
        assert_eq!((group.rpc_count(0), group.rpc_count(1)), (0, 3));

        group.shutdown_server(1);
        assert_eq!(group.rpc_count(1), 0);

        group.start_server(1);
        call_counter(&client, 1).unwrap();
        assert_eq!(group.rpc_count(1), 1);
    });
}

/// `Cluster::end` also compares the elapsed time with the course's limit of 120 s.
#[test]
fn a_cluster_that_lives_too_long_fails_its_test() {
    let verdict_after = |seconds: u64| {
        let body = move || {
            let cluster = Cluster::new(ClusterOptions::new(1), reach_server);
            cluster.begin("Test: late");
            labrt::sleep(Duration::from_secs(seconds));
            cluster.end();
        };
        simulate(body).verdict
    };

    assert!(verdict_after(119).is_pass());
    assert!(verdict_after(121).report().contains("test took longer than 120 seconds"));
    // A test that hangs is stopped a little later than this limit.
    assert!(
        verdict_after(1000).report().starts_with("time limit: the run has not ended after 135 s")
    );
}
