//! Measures whether appending to Raft's log gets slower as the log grows. The time includes Raft's
//! own logic, saving the entry, and delivering it to the service.
//!
//! The group has only one server, so only the append path is measured. There are no snapshots.

use std::time::{Duration, Instant};

use criterion::{Criterion, criterion_group, criterion_main};
use labrt::channel;
use raft::{ApplyMsg, Options, Raft};

/// The number of appends that one iteration times.
const APPENDS: u64 = 1000;

/// A server that leads a group of one, with this number of entries in its log.
fn start_leader(entries: u64) -> (Raft, channel::Receiver<ApplyMsg>) {
    let network = labrpc::Network::new();
    let end = network.make_end("self").expect("the only end");
    let persister = labrt::Persister::new();
    persister.declare_new().expect("an empty disk");
    let raft = Raft::start(Options {
        peers: vec![end],
        me: 0,
        persister,
        tuning: raft::Tuning::default(),
    });
    let (raft, applied) = raft.expect("an empty disk");

    while !raft.state().is_leader() {
        labrt::sleep(Duration::from_millis(10));
    }
    append(&raft, &applied, entries);
    (raft, applied)
}

/// Appends entries, and waits until all of them are applied.
fn append(raft: &Raft, applied: &channel::Receiver<ApplyMsg>, entries: u64) {
    for number in 0..entries {
        raft.propose(format!("command {number:>50}").into_bytes()).expect("it leads");
    }
    for _ in 0..entries {
        applied.recv().expect("it is not killed");
    }
}

/// The time of the last [`APPENDS`] appends to a new log that ends up with `length` entries.
#[expect(clippy::disallowed_methods, reason = "a benchmark reads the clock")]
fn time_last_appends(length: u64) -> Duration {
    let (raft, applied) = start_leader(length - APPENDS);

    let start = Instant::now();
    append(&raft, &applied, APPENDS);
    let elapsed = start.elapsed();

    raft.kill();
    elapsed
}

fn append_by_log_length(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("1000 appends to a log of");
    group.sample_size(20);
    for length in [1_000_u64, 10_000, 100_000] {
        group.bench_function(length.to_string(), |bencher| {
            bencher
                .iter_custom(|iterations| (0..iterations).map(|_| time_last_appends(length)).sum());
        });
    }
    group.finish();
}

criterion_group!(benches, append_by_log_length);
criterion_main!(benches);
