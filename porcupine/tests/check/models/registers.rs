//! Compares the verdicts on registers with those of brute force.
//!
//! A [`Generator`] builds a small random history from three functions: `input` draws a request,
//! `answer` is what a correct object replies, and `corrupt_answer` replaces a few of the replies.
//! Values come from tiny ranges, so that operations interfere and a corrupt answer is often
//! plausible.
//!
//! A model may have a *decision procedure*, which replaces the search if no value is written twice.
//! So some tests repeat their values, and others keep them distinct.

use std::sync::Arc;

use porcupine::models::Register;
use porcupine::models::register::{Input, Output};
use rand::RngExt;

use crate::objects::register_answer;
use crate::random::{Generator, Rng};
use crate::reference::compare_with_brute_force;

#[test]
fn register_agrees() {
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
fn register_with_distinct_values_agrees() {
    let model = Register::new();
    compare_with_brute_force(&model, |rng| {
        let mut last_value = 0;
        Generator {
            model: &model,
            max_operations: 9,
            input: &mut |rng| match rng.random_range(0..5) {
                0 | 1 => {
                    last_value += 1;
                    Input::Write(last_value)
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

/// Draws a read, or an update with a new value. A compare-and-set expects one of the two values
/// before that, so it often succeeds.
fn random_chained_request(rng: &mut Rng, last_value: &mut i32) -> Input<i32> {
    let kind = rng.random_range(0..6);
    if kind < 2 {
        return Input::Read;
    }

    let old = (*last_value - rng.random_range(0..2)).max(0);
    *last_value += 1;
    if kind == 2 { Input::Write(*last_value) } else { Input::Cas(old, *last_value) }
}

/// Each value is written once, also by compare-and-sets, which may expect any value.
#[test]
fn register_with_distinct_values_and_cas_agrees() {
    for model in [Register::new(), Register::starting_at(0)] {
        compare_with_brute_force(&model, |rng| {
            let mut last_value = 0;
            Generator {
                model: &model,
                max_operations: 8,
                input: &mut |rng| random_chained_request(rng, &mut last_value),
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

/// Most histories repeat three strings. The others write "1", "2" and so on, each once.
#[test]
fn string_register_agrees() {
    let value = |rng: &mut Rng| Arc::<str>::from(["", "a", "ab"][rng.random_range(0..3)]);
    for model in [Register::<Arc<str>>::new(), Register::<Arc<str>>::starting_at("a".into())] {
        compare_with_brute_force(&model, |rng| {
            let distinct = rng.random_bool(0.3);
            let mut last_value = 0;
            Generator {
                model: &model,
                max_operations: 8,
                input: &mut |rng| match rng.random_range(0..3) {
                    0 => Input::Read,
                    1 if !distinct => Input::Cas(value(rng), value(rng)),
                    _ if !distinct => Input::Write(value(rng)),
                    _ => {
                        last_value += 1;
                        Input::Write(last_value.to_string().into())
                    }
                },
                answer: &mut |state, input, _| register_answer(state, input),
                corrupt_answer: &mut |input, rng| match input {
                    Input::Read if distinct => {
                        Output::Value(Some(rng.random_range(1..5).to_string().into()))
                    }
                    Input::Read => Output::Value(rng.random_bool(0.8).then(|| value(rng))),
                    _ => Output::Differs,
                },
            }
            .generate(rng)
        });
    }
}
