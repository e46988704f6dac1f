//! Sequential Puts through all layers: clerk, network, Raft, disk, state machine, and back.
//!
//! Three servers on a reliable network, with snapshots at 1,000 bytes of Raft state. `threads` is
//! wall-clock time on OS threads. `simulated` is the cost of simulating the same Puts, including
//! the start of the cluster and its election.

mod server;

use std::time::Duration;

use criterion::{Criterion, criterion_group, criterion_main};
use kvapi::{Clerk as _, Version};
use kvraft::versioned::Clerk;
use tester::{Cluster, ClusterOptions};

/// The number of Puts in one iteration.
const PUTS: u64 = 1000;

/// A cluster and a clerk that knows its leader.
fn start_cluster() -> (Cluster, Clerk) {
    let cluster = Cluster::new(ClusterOptions::new(3), server::start);
    let client = cluster.make_client();
    let ends = client.ends_to(&cluster.group(0).server_names());
    let clerk = Clerk::new(ends).expect("three servers");

    // The key does not exist yet. This call only waits for the election, and finds the leader.
    let _ = clerk.get("k");
    (cluster, clerk)
}

/// Makes [`PUTS`] Puts of one key, which must have the version `first_version`.
fn make_puts(clerk: &Clerk, first_version: u64) {
    for number in first_version..first_version + PUTS {
        clerk.put("k", &number.to_string(), Version::new(number)).expect("nobody else writes");
    }
}

/// Runs a whole simulation, which starts a cluster and makes the Puts.
fn simulate_puts() {
    let config = labrt::sim::Config::new(1).time_limit(Duration::from_mins(10));
    let run = labrt::sim::run(config, || {
        let (cluster, clerk) = start_cluster();
        make_puts(&clerk, 0);
        cluster.cleanup();
    });
    run.result.expect("a run without faults");
}

fn sequential_puts(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("1000 sequential puts");
    group.sample_size(10);

    group.bench_function("threads", |bencher| {
        let (cluster, clerk) = start_cluster();
        let mut next = 0;
        bencher.iter(|| {
            make_puts(&clerk, next);
            next += PUTS;
        });
        cluster.cleanup();
    });

    group.bench_function("simulated", |bencher| bencher.iter(simulate_puts));
    group.finish();
}

criterion_group!(benches, sequential_puts);
criterion_main!(benches);
