//! Compares Gets through the log with Gets by ReadIndex: five servers on a reliable network, OS
//! threads, wall-clock time.
//!
//! A Get through the log is an entry that a majority saves and every server executes. With
//! ReadIndex, a round of empty messages confirms the leader. All Gets that arrive during one round
//! share the next one. So ReadIndex gains more, the more Gets there are at the same time.

use std::sync::Arc;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use kvapi::append::Clerk as _;
use kvraft::Reads;
use kvraft::append::{Clerk, KvServer, Options};
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, ServerSetup, hosted};

const SERVERS: usize = 5;
/// The number of Gets of all clients together in one iteration.
const GETS: usize = 5000;
/// The size of Raft's state at which a server takes a snapshot.
const SNAPSHOT_THRESHOLD_BYTES: usize = 64 * 1024;

fn start_server(setup: ServerSetup, reads: Reads) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister, tuning, .. } = setup;
    let max_raft_state = Some(SNAPSHOT_THRESHOLD_BYTES);
    let replica = rsm::Options { peers, me, persister, max_raft_state, tuning };
    let server = KvServer::start(Options::new(replica)).expect("an empty disk").with_reads(reads);
    vec![hosted(server.services(), move || server.kill())]
}

/// A cluster whose leader has committed an entry, and clerks that know this leader.
fn start_cluster(reads: Reads, clients: usize) -> (Cluster, Vec<Arc<Clerk>>) {
    let cluster =
        Cluster::new(ClusterOptions::new(SERVERS), move |setup| start_server(setup, reads));
    let clerk = |_| {
        let client = cluster.make_client();
        let ends = client.ends_to(&cluster.group(0).server_names());
        Arc::new(Clerk::new(ends).expect("there are servers"))
    };
    let clerks: Vec<_> = (0..clients).map(clerk).collect();

    clerks[0].put("k", "value").expect("a new session");
    for clerk in &clerks {
        assert_eq!(clerk.get("k"), "value");
    }
    (cluster, clerks)
}

/// All clients work at the same time until each has made its share of the Gets.
fn make_gets(clerks: &[Arc<Clerk>]) {
    let share = GETS / clerks.len();
    let client = |clerk: &Arc<Clerk>| {
        let clerk = Arc::clone(clerk);
        labrt::spawn(move || {
            for _ in 0..share {
                assert_eq!(clerk.get("k"), "value");
            }
        })
    };

    let clients: Vec<_> = clerks.iter().map(client).collect();
    for client in clients {
        client.join().expect("every Get is answered");
    }
}

fn reads(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("gets of five servers");
    group.sample_size(10);
    for clients in [1, 10, 50, 200] {
        group.throughput(Throughput::Elements(GETS as u64));
        for (name, reads) in [("logged", Reads::Logged), ("read-index", Reads::ReadIndex)] {
            group.bench_function(BenchmarkId::new(name, clients), |bencher| {
                let (cluster, clerks) = start_cluster(reads, clients);
                bencher.iter(|| make_gets(&clerks));
                cluster.cleanup();
            });
        }
    }
    group.finish();
}

criterion_group!(benches, reads);
criterion_main!(benches);
