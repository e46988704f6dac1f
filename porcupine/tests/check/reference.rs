//! Compares the verdicts with the brute-force reference, on many small histories of every model.
//!
//! Each test describes its histories with a [`Generator`]. Values come from tiny ranges, so that
//! operations interfere and a corrupt answer is often plausible. Histories with distinct values
//! exercise a model's decision procedure, and the others its search.
//!
//! `PORCUPINE_CASES` sets the number of histories for each model. The default is 500, and
//! `make test-endurance` uses 20,000.

use std::ops::Range;

use porcupine::models::versioned_kv::{self, VersionedKv};
use porcupine::models::{AppendKv, set};
use porcupine::{
    Method, Model, Options, PartitionReport, Verdict, check_operations, check_operations_verbose,
};
use rand::RngExt;

use crate::brute::{comes_before, expected_verdict, is_linearizable, state_after};
use crate::objects::{append_kv_answer, queue_answer, register_answer, set_answer};
use crate::random::{Generator, History, Rng, cases, rng};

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

/// Draws an answer of a set. A read shows each of `values` with the probability `density`.
fn random_set_answer(
    input: &set::Input,
    rng: &mut Rng,
    values: Range<i64>,
    density: f64,
) -> set::Output {
    use set::{Input, Output};
    match input {
        Input::Add(_) | Input::Remove(_) => Output::Changed(rng.random_bool(0.5)),
        Input::Contains(_) => Output::Is(rng.random_bool(0.5)),
        Input::Members => Output::Members(values.filter(|_| rng.random_bool(density)).collect()),
    }
}

#[test]
fn versioned_kv_agrees() {
    use versioned_kv::{Input, Output};
    let value = |rng: &mut Rng| ["x", "y", "z"][rng.random_range(0..3)];
    compare_with_brute_force(&VersionedKv, |rng| {
        let key_count = rng.random_range(1..=2);

        // Up to three quarters of the puts return `ErrMaybe`.
        let maybe_quarters = rng.random_range(0..4u32);
        Generator {
            model: &VersionedKv,
            max_operations: 8,
            input: &mut |rng| {
                let key = ["a", "b"][rng.random_range(0..key_count)];
                match rng.random_range(0..3) {
                    0 => Input::get(key),
                    _ => Input::put(key, value(rng), rng.random_range(0..3)),
                }
            },
            answer: &mut |state, input, rng| match input {
                Input::Get { .. } if state.version == 0 => Output::NoKey,
                Input::Get { .. } => Output::value(&state.value, state.version),
                Input::Put { .. } if rng.random_range(0..4) < maybe_quarters => Output::Maybe,
                Input::Put { version, .. } if *version == state.version => Output::Done,
                Input::Put { .. } if state.version == 0 && rng.random_bool(0.5) => Output::NoKey,
                Input::Put { .. } => Output::Version,
            },
            corrupt_answer: &mut |input, rng| match input {
                Input::Get { .. } if rng.random_bool(0.2) => Output::NoKey,
                Input::Get { .. } => Output::value(value(rng), rng.random_range(0..4)),
                Input::Put { .. } => {
                    let answers = [Output::Done, Output::Version, Output::Maybe, Output::NoKey];
                    answers[rng.random_range(0..answers.len())].clone()
                }
            },
        }
        .generate(rng)
    });
}

#[test]
fn register_agrees() {
    use porcupine::models::register::{Input, Output, Register};
    let model = Register::new();
    compare_with_brute_force(&model, |rng| {
        let value = |rng: &mut Rng| rng.random_range(0..3i64);
        Generator {
            model: &model,
            max_operations: 8,
            input: &mut |rng| match rng.random_range(0..3) {
                0 => Input::Read,
                1 => Input::Write(value(rng)),
                _ => Input::Cas(value(rng), value(rng)),
            },
            answer: &mut |state, input, _| register_answer(state, input),
            corrupt_answer: &mut |_, rng| match rng.random_range(0..4) {
                0 => Output::Done,
                1 => Output::Differs,
                _ => Output::Value(rng.random_bool(0.8).then(|| value(rng))),
            },
        }
        .generate(rng)
    });
}

#[test]
fn set_agrees() {
    use porcupine::models::set::{Input, Output, Set};
    let model = Set::new();
    compare_with_brute_force(&model, |rng| {
        let value = |rng: &mut Rng| rng.random_range(0..3i64);
        Generator {
            model: &model,
            max_operations: 7,
            input: &mut |rng| match rng.random_range(0..4) {
                0 => Input::Add(value(rng)),
                1 => Input::Remove(value(rng)),
                2 => Input::Contains(value(rng)),
                _ => Input::Members,
            },
            answer: &mut |state, input, rng| match input {
                Input::Add(_) | Input::Remove(_) if rng.random_bool(0.5) => Output::Done,
                _ => set_answer(state, input),
            },
            corrupt_answer: &mut |input, rng| random_set_answer(input, rng, 0..3, 0.5),
        }
        .generate(rng)
    });
}

#[test]
fn queue_agrees() {
    use porcupine::models::queue::{Input, Output, Queue};
    let model = Queue::new();
    compare_with_brute_force(&model, |rng| {
        let values = rng.random_range(1..=4i64);
        Generator {
            model: &model,
            max_operations: 8,
            input: &mut |rng| match rng.random_range(0..2) {
                0 => Input::Enqueue(rng.random_range(0..values)),
                _ => Input::Dequeue,
            },
            answer: &mut |state, input, _| queue_answer(state, input),
            corrupt_answer: &mut |input, rng| match input {
                Input::Dequeue if rng.random_bool(0.3) => Output::Empty,
                Input::Dequeue => Output::Value(rng.random_range(0..values)),
                Input::Enqueue(_) => Output::Done,
            },
        }
        .generate(rng)
    });
}

/// Histories for which the model has a decision procedure. For most of them it replaces the search.
#[test]
fn queue_with_distinct_values_agrees() {
    use porcupine::models::queue::{Input, Output, Queue};
    let model = Queue::new();
    compare_with_brute_force(&model, |rng| {
        let mut next = 0;
        let enqueue_fifths = rng.random_range(2..=4);
        Generator {
            model: &model,
            max_operations: 9,
            input: &mut |rng| match rng.random_range(0..5) {
                kind if kind < enqueue_fifths => {
                    next += 1;
                    Input::Enqueue(next)
                }
                _ => Input::Dequeue,
            },
            answer: &mut |state, input, _| queue_answer(state, input),
            corrupt_answer: &mut |input, rng| match input {
                Input::Dequeue if rng.random_bool(0.5) => Output::Empty,
                Input::Dequeue => Output::Value(rng.random_range(1..6)),
                Input::Enqueue(_) => Output::Done,
            },
        }
        .generate(rng)
    });
}

#[test]
fn register_with_distinct_values_agrees() {
    use porcupine::models::register::{Input, Output, Register};
    let model = Register::new();
    compare_with_brute_force(&model, |rng| {
        let mut next = 0;
        Generator {
            model: &model,
            max_operations: 9,
            input: &mut |rng| match rng.random_range(0..5) {
                0 | 1 => {
                    next += 1;
                    Input::Write(next)
                }
                _ => Input::Read,
            },
            answer: &mut |state, input, _| register_answer(state, input),
            corrupt_answer: &mut |input, rng| match input {
                Input::Read => Output::Value(rng.random_bool(0.8).then(|| rng.random_range(1..5))),
                Input::Write(_) | Input::Cas(..) => Output::Done,
            },
        }
        .generate(rng)
    });
}

/// Each value is written once, also by compare-and-sets, which may expect any value.
#[test]
fn register_with_distinct_values_and_cas_agrees() {
    use porcupine::models::register::{Input, Output, Register};
    for model in [Register::new(), Register::starting_at(0)] {
        compare_with_brute_force(&model, |rng| {
            let mut next = 0;
            Generator {
                model: &model,
                max_operations: 8,
                input: &mut |rng| match rng.random_range(0..6) {
                    0 | 1 => Input::Read,
                    kind => {
                        next += 1;
                        let old = (next - 1 - rng.random_range(0..2)).max(0);
                        if kind == 2 { Input::Write(next) } else { Input::Cas(old, next) }
                    }
                },
                answer: &mut |state, input, _| register_answer(state, input),
                corrupt_answer: &mut |input, rng| match input {
                    Input::Read => {
                        Output::Value(rng.random_bool(0.8).then(|| rng.random_range(0..5)))
                    }
                    Input::Cas(..) if rng.random_bool(0.5) => Output::Differs,
                    Input::Write(_) | Input::Cas(..) => Output::Done,
                },
            }
            .generate(rng)
        });
    }
}

/// Without removes, and with reads of all members.
#[test]
fn set_that_grows_agrees() {
    use porcupine::models::set::{Input, Output, Set};
    let model = Set::new();
    compare_with_brute_force(&model, |rng| {
        let value = |rng: &mut Rng| rng.random_range(0..4i64);

        // None, half or all of the updates report whether they changed the set.
        let reporting_halves = rng.random_range(0..=2);
        Generator {
            model: &model,
            max_operations: 8,
            input: &mut |rng| match rng.random_range(0..5) {
                0 | 1 => Input::Add(value(rng)),
                2 => Input::Contains(value(rng)),
                _ => Input::Members,
            },
            answer: &mut |state, input, rng| match input {
                Input::Add(_) | Input::Remove(_) if rng.random_range(0..2) >= reporting_halves => {
                    Output::Done
                }
                _ => set_answer(state, input),
            },
            corrupt_answer: &mut |input, rng| random_set_answer(input, rng, 0..4, 0.5),
        }
        .generate(rng)
    });
}

/// No value is added again after a remove, so the model has a decision procedure.
#[test]
fn set_with_values_added_once_agrees() {
    use porcupine::models::set::{Input, Output, Set};
    let model = Set::new();
    compare_with_brute_force(&model, |rng| {
        // None, half or all of the updates report whether they changed the set.
        let reporting_halves = rng.random_range(0..=2);
        let mut next = 0;
        let value = |rng: &mut Rng, next: i64| rng.random_range(0..=next.min(3));
        Generator {
            model: &model,
            max_operations: 9,
            input: &mut |rng| match rng.random_range(0..8) {
                0..3 => {
                    next += 1;
                    Input::Add(next - 1)
                }
                3 | 4 => Input::Remove(value(rng, next)),
                5 => Input::Contains(value(rng, next)),
                _ => Input::Members,
            },
            answer: &mut |state, input, rng| match input {
                Input::Add(_) | Input::Remove(_) if rng.random_range(0..2) >= reporting_halves => {
                    Output::Done
                }
                _ => set_answer(state, input),
            },
            corrupt_answer: &mut |input, rng| random_set_answer(input, rng, 0..4, 0.4),
        }
        .generate(rng)
    });
}

#[test]
fn lock_agrees() {
    use porcupine::models::lock::{Input, Lock, Output};
    compare_with_brute_force(&Lock, |rng| {
        Generator {
            model: &Lock,
            max_operations: 8,
            input: &mut |rng| match rng.random_range(0..2) {
                0 => Input::Acquire(rng.random_range(0..2)),
                _ => Input::Release(rng.random_range(0..2)),
            },
            answer: &mut |holder, input, _| {
                let possible = match input {
                    Input::Acquire(_) => holder.is_none(),
                    Input::Release(owner) => *holder == Some(*owner),
                };
                if possible { Output::Done } else { Output::Refused }
            },
            corrupt_answer: &mut |_, rng| {
                if rng.random_bool(0.5) { Output::Done } else { Output::Refused }
            },
        }
        .generate(rng)
    });
}

#[test]
fn append_kv_agrees() {
    compare_append_kv(AppendKv::new());
}

/// If all values differ, gets show the order of the writes.
#[test]
fn append_kv_with_distinct_values_agrees() {
    use porcupine::models::append_kv::{Input, Output};
    for model in [AppendKv::new(), AppendKv::whole()] {
        compare_with_brute_force(&model, |rng| {
            let key_count = rng.random_range(1..=2);
            let mut values = ["a", "b", "c", "d", "e", "f", "g", "h"].into_iter();
            Generator {
                model: &model,
                max_operations: 8,
                input: &mut |rng| {
                    let key = ["k", "l"][rng.random_range(0..key_count)];
                    match rng.random_range(0..5) {
                        0 => Input::put(key, values.next().unwrap()),
                        1 | 2 => Input::append(key, values.next().unwrap()),
                        _ => Input::get(key),
                    }
                },
                answer: &mut |state, input, _| append_kv_answer(state, input),
                corrupt_answer: &mut |input, rng| match input {
                    Input::Get { .. } => {
                        let text: String =
                            "abcdef".chars().filter(|_| rng.random_bool(0.3)).collect();
                        Output::value(&text)
                    }
                    Input::Put { .. } | Input::Append { .. } => Output::Done,
                },
            }
            .generate(rng)
        });
    }
}

#[test]
fn append_kv_whole_agrees() {
    compare_append_kv(AppendKv::whole());
}

fn compare_append_kv(model: AppendKv) {
    use porcupine::models::append_kv::{Input, Output};
    let value = |rng: &mut Rng| ["x", "y"][rng.random_range(0..2)];
    compare_with_brute_force(&model, |rng| {
        let key_count = rng.random_range(1..=2);
        Generator {
            model: &model,
            max_operations: 7,
            input: &mut |rng| {
                let key = ["a", "b"][rng.random_range(0..key_count)];
                match rng.random_range(0..4) {
                    0 => Input::put(key, value(rng)),
                    1 => Input::append(key, value(rng)),
                    _ => Input::get(key),
                }
            },
            answer: &mut |state, input, _| append_kv_answer(state, input),
            corrupt_answer: &mut |input, rng| match input {
                Input::Get { .. } => {
                    let length = rng.random_range(0..3);
                    let text: String = (0..length).map(|_| value(rng)).collect();
                    Output::value(&text)
                }
                Input::Put { .. } | Input::Append { .. } => Output::Done,
            },
        }
        .generate(rng)
    });
}
