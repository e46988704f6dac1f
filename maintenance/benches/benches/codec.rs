//! Measures how long labgob, the codec of all RPCs, takes to encode and decode an AppendEntries
//! request with three entries, and its reply. The types here imitate Raft's messages.

use std::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Entry {
    term: u64,
    #[serde(with = "serde_bytes")]
    command: Vec<u8>,
}

#[derive(Serialize, Deserialize)]
struct AppendEntries {
    term: u64,
    leader: u64,
    previous_index: u64,
    previous_term: u64,
    entries: Vec<Entry>,
    commit: u64,
}

#[derive(Serialize, Deserialize)]
struct AppendReply {
    term: u64,
    success: bool,
    conflict: Option<(u64, u64)>,
}

/// Adds one benchmark that encodes `message`, and one that decodes it.
fn bench_message<M: Serialize + DeserializeOwned + 'static>(
    criterion: &mut Criterion,
    name: &str,
    message: &M,
) {
    let bytes = labgob::encode(message).unwrap();
    criterion.bench_function(&format!("encode {name}"), |bencher| {
        bencher.iter(|| labgob::encode(black_box(message)))
    });
    criterion.bench_function(&format!("decode {name}"), |bencher| {
        bencher.iter(|| labgob::decode::<M>(black_box(&bytes)))
    });
}

fn codec(criterion: &mut Criterion) {
    let entry = |term| Entry { term, command: vec![7; 60] };
    let args = AppendEntries {
        term: 12,
        leader: 2,
        previous_index: 1041,
        previous_term: 11,
        entries: (0..3).map(entry).collect(),
        commit: 1040,
    };
    bench_message(criterion, "AppendEntries", &args);

    let reply = AppendReply { term: 12, success: true, conflict: None };
    bench_message(criterion, "AppendReply", &reply);
}

criterion_group!(benches, codec);
criterion_main!(benches);
