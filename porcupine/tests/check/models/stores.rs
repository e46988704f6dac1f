//! Compares the verdicts on key/value stores with those of brute force.
//!
//! A [`Generator`] builds a small random history from three functions: `input` draws a request,
//! `answer` is what a correct object replies, and `corrupt_answer` replaces a few of the replies.
//! Values come from tiny ranges, so that operations interfere and a corrupt answer is often
//! plausible.

use porcupine::models::{AppendKv, VersionedKv, append_kv, versioned_kv};
use rand::RngExt;

use crate::objects::append_kv_answer;
use crate::random::{Generator, Rng};
use crate::reference::compare_with_brute_force;

/// What a correct store with versions answers. A key with version 0 does not exist. On average,
/// `maybes_in_four` of four puts return `ErrMaybe`, which hides whether they took effect.
fn versioned_answer(
    state: &versioned_kv::State,
    input: &versioned_kv::Input,
    maybes_in_four: u32,
    rng: &mut Rng,
) -> versioned_kv::Output {
    use versioned_kv::{Input, Output};
    match input {
        Input::Get { .. } if state.version == 0 => Output::NoKey,
        Input::Get { .. } => Output::value(&state.value, state.version),
        Input::Put { .. } if rng.random_range(0..4) < maybes_in_four => Output::Maybe,
        Input::Put { version, .. } if *version == state.version => Output::Done,
        Input::Put { .. } if state.version == 0 && rng.random_bool(0.5) => Output::NoKey,
        Input::Put { .. } => Output::Version,
    }
}

#[test]
fn versioned_kv_agrees() {
    use versioned_kv::{Input, Output};
    let value = |rng: &mut Rng| ["x", "y", "z"][rng.random_range(0..3)];
    compare_with_brute_force(&VersionedKv, |rng| {
        let key_count = rng.random_range(1..=2);
        let maybes_in_four = rng.random_range(0..4u32);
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
            answer: &mut |state, input, rng| versioned_answer(state, input, maybes_in_four, rng),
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
fn append_kv_agrees() {
    compare_append_kv(AppendKv::new());
}

/// This model checks all keys together, instead of one by one.
#[test]
fn append_kv_whole_agrees() {
    compare_append_kv(AppendKv::whole());
}

/// Compares histories of one or two keys, in which the values "x" and "y" repeat.
fn compare_append_kv(model: AppendKv) {
    use append_kv::{Input, Output};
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

/// Answers a get with some of the first letters, in the order in which the next test writes them.
fn random_letters_answer(input: &append_kv::Input, rng: &mut Rng) -> append_kv::Output {
    use append_kv::{Input, Output};
    match input {
        Input::Get { .. } => {
            let text: String = "abcdef".chars().filter(|_| rng.random_bool(0.3)).collect();
            Output::value(&text)
        }
        Input::Put { .. } | Input::Append { .. } => Output::Done,
    }
}

/// If all values differ, gets show the order of the writes.
#[test]
fn append_kv_with_distinct_values_agrees() {
    use append_kv::Input;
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
                corrupt_answer: &mut random_letters_answer,
            }
            .generate(rng)
        });
    }
}

/// Two clients each write a key and then miss the other's write. Only a client's own order rules
/// that out if the reads are called at the instant at which the writes return.
#[test]
fn a_clients_operations_on_different_keys_overlap_at_equal_times() {
    use porcupine::models::append_kv::{AppendKv, Input, Output};
    use porcupine::{Operation, Options, Verdict, check_operations};

    let verdict = |model: AppendKv, read_at: u64| {
        let history = [
            Operation::new(1, 0, Input::put("x", "1"), 10, Output::Done),
            Operation::new(2, 0, Input::put("y", "1"), 10, Output::Done),
            Operation::new(1, read_at, Input::get("y"), 20, Output::value("")),
            Operation::new(2, read_at, Input::get("x"), 20, Output::value("")),
        ];
        check_operations(&model, &history, &Options::default()).unwrap().verdict()
    };
    assert_eq!(verdict(AppendKv::new(), 10), Verdict::Ok);
    assert_eq!(verdict(AppendKv::whole(), 10), Verdict::Illegal);
    assert_eq!(verdict(AppendKv::new(), 11), Verdict::Illegal);
}
