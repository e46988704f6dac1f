//! Benchmarks of porcupine, the linearizability checker, on the kinds of history that it must check
//! fast. A [`Family`] holds the parameters from which such a history is generated.
//!
//! ```text
//! cargo bench -p benches --bench porcupine                      all but the Jepsen logs
//! PORCUPINE_DATA=folder cargo bench -p benches --bench porcupine jepsen
//! cargo bench -p benches --bench porcupine -- million
//! ```
//!
//! The times are those of the check alone, on one thread. The histories are generated from fixed
//! seeds beforehand. The benchmark measures CPU time, so other programs on the machine affect it
//! only through the caches.

mod cpu_time;
mod families;

use std::hint::black_box;
use std::path::Path;
use std::time::Duration;

use criterion::{criterion_group, criterion_main};
use porcupine::formats::{Format, Records, Rules, Value, history};
use porcupine::models::{AppendKv, Register, VersionedKv};
use porcupine::{Model, Operation, Options, Verdict, check_operations};

use cpu_time::{CpuTime, Criterion};
use families::{Family, Violation, append, versioned};

/// Checks the history once for the verdict, and then as often as criterion needs.
fn bench<M: Model>(
    criterion: &mut Criterion,
    name: &str,
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    expected: Verdict,
) {
    let check = || check_operations(model, history, &Options::default()).expect("a history");
    assert_eq!(check().verdict(), expected, "{name}");
    criterion.bench_function(name, |bencher| bencher.iter(|| black_box(check())));
}

/// The variants of each history, with the suffixes of their benchmarks' names.
const VIOLATIONS: [(&str, Option<Violation>); 4] = [
    ("sound", None),
    ("stale", Some(Violation::Stale)),
    ("lost", Some(Violation::Lost)),
    ("dup", Some(Violation::Duplicate)),
];

/// Adds a benchmark for the family's correct history, and one for each kind of violation.
fn versioned_rows(criterion: &mut Criterion, row: &str, family: Family) {
    for (name, violation) in VIOLATIONS {
        let history = versioned(&Family { violation, ..family });
        let expected = if violation.is_some() { Verdict::Illegal } else { Verdict::Ok };
        bench(criterion, &format!("{row}/{name}"), &VersionedKv, &history, expected);
    }
}

/// The hard case: all clients contend for one key, so the history cannot be partitioned.
fn one_key(criterion: &mut Criterion) {
    let family = Family { clients: 20, keys: 1, operations: 500, ..Family::default() };
    versioned_rows(criterion, "20 clients 500 operations", family);

    // A put that answers `ErrMaybe` may or may not have taken effect, which widens the search.
    for maybe_share in [0.0, 0.05, 0.3] {
        let row = format!("20 clients 10000 operations {:.0}% maybe", maybe_share * 100.0);
        versioned_rows(criterion, &row, Family { operations: 10_000, maybe_share, ..family });
    }

    for maybe_share in [0.0, 0.3] {
        let row = format!("50 clients 2000 operations {:.0}% maybe", maybe_share * 100.0);
        versioned_rows(
            criterion,
            &row,
            Family { clients: 50, operations: 2_000, maybe_share, ..family },
        );
    }
}

/// The usual case, in which each key is checked on its own.
fn many_keys(criterion: &mut Criterion) {
    let family = Family { clients: 15, keys: 100, operations: 10_000, ..Family::default() };
    let history = versioned(&family);
    bench(criterion, "15 clients 100 keys 10000 operations", &VersionedKv, &history, Verdict::Ok);
}

/// Shows how the check scales to a very long history of one key.
fn million(criterion: &mut Criterion) {
    let family = Family {
        clients: 20,
        keys: 1,
        operations: 1_000_000,
        maybe_share: 0.05,
        ..Family::default()
    };
    versioned_rows(criterion, "million operations", family);
}

/// Checks five keys as a single state, which multiplies the orders that the search may try.
fn not_partitioned(criterion: &mut Criterion) {
    for seed in 1..=5 {
        let family = Family { clients: 10, keys: 5, operations: 700, seed, ..Family::default() };
        let history = append(&family);
        let name = format!("append, 5 keys not partitioned/seed {seed}");
        bench(criterion, &name, &AppendKv::whole(), &history, Verdict::Ok);
    }
}

/// Checks every second one of Jepsen's recorded histories of etcd, if the user has them.
fn jepsen_logs(criterion: &mut Criterion) {
    const LAST_LOG_NUMBER: u32 = 102;
    let Some(folder) = std::env::var_os("PORCUPINE_DATA") else {
        eprintln!("jepsen: skipped, PORCUPINE_DATA does not name a folder with etcd_000.log");
        return;
    };

    let model = Register::starting_at(Value::Nil);
    let rules = Rules { failed_cas_differs: true, ..Rules::default() };
    let mut histories = Vec::new();
    for number in (0..=LAST_LOG_NUMBER).step_by(2) {
        let path = Path::new(&folder).join(format!("etcd_{number:03}.log"));
        let text = std::fs::read(path).expect("a log");
        let records = Records::read(&*text, Format::Log).expect("a readable log");
        histories.push(history(&model, &records, &rules).expect("a register's history").operations);
    }

    criterion.bench_function("jepsen, 52 histories", |bencher| {
        bencher.iter(|| {
            for history in &histories {
                let report = check_operations(&model, history, &Options::default());
                black_box(report.expect("a history"));
            }
        });
    });
}

criterion_group! {
    name = benches;
    config = criterion::Criterion::default()
        .with_measurement(CpuTime)
        .sample_size(10)
        .warm_up_time(Duration::from_millis(200))
        .measurement_time(Duration::from_secs(1));
    targets = one_key, many_keys, million, not_partitioned, jepsen_logs
}
criterion_main!(benches);
