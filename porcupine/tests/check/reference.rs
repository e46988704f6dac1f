//! Compares the checker with the brute-force reference, on many small histories of one model. The
//! tests in `models` supply the histories. An *entry* is an index into a history.
//!
//! `PORCUPINE_CASES` sets the number of histories for each model. The default is 500, and `make
//! test-endurance` uses 20,000.

use porcupine::details::{Method, PartitionReport, check_operations_verbose};
use porcupine::{Model, Options, Verdict, check_operations};

use crate::brute::{comes_before, expected_verdict, is_linearizable, state_after};
use crate::random::{History, Rng, cases, rng};

/// Asserts that every method gives the verdict of brute force, and that all reported orders are
/// valid.
pub(crate) fn compare_with_brute_force<M: Model>(
    model: &M,
    mut generate: impl FnMut(&mut Rng) -> History<M>,
) {
    let mut legal = 0;
    for seed in 0..cases() {
        let history = generate(&mut rng(seed));
        let expected = expected_verdict(is_linearizable(model, &history));
        legal += u64::from(expected == Verdict::Ok);

        for method in [Method::Auto, Method::BreadthFirst, Method::DepthFirst] {
            let options = Options { method, ..Options::default() };
            let report = check_operations(model, &history, &options).unwrap();
            assert_eq!(report.verdict(), expected, "seed {seed}, {method:?}: {history:#?}");
        }

        let verbose = check_operations_verbose(model, &history, &Options::default()).unwrap();
        assert_eq!(verbose.verdict(), expected, "seed {seed}, verbose: {history:#?}");
        for partition in verbose.partitions() {
            for order in &partition.linearizations {
                assert_valid_order(model, &history, partition, order, seed);
            }
        }
    }

    // The comparison proves little unless both verdicts are common.
    let illegal = cases() - legal;
    assert!(legal.min(illegal) > cases() / 10, "{legal} linearizable, {illegal} not");
}

/// Asserts that real time and the model allow this order. If the partition is linearizable, the
/// order must also contain every operation that returned.
fn assert_valid_order<M: Model>(
    model: &M,
    history: &History<M>,
    partition: &PartitionReport,
    order: &[usize],
    seed: u64,
) {
    let context = format_args!("in {order:?}; seed {seed}: {history:#?}");
    let mut state = model.init();
    let mut remaining = partition.operations.clone();
    for &entry in order {
        assert!(remaining.contains(&entry), "{entry} is twice {context}");
        remaining.retain(|other| *other != entry);
        for &other in &remaining {
            assert!(!comes_before(history, other, entry), "{other} must precede {entry} {context}");
        }

        state = state_after(model, &state, &history[entry].input, history[entry].output())
            .unwrap_or_else(|| panic!("{entry} is illegal in state {state:?} {context}"));
    }

    if partition.verdict == Verdict::Ok {
        for entry in remaining {
            assert!(history[entry].returned.is_none(), "{entry} is missing {context}");
        }
    }
}
