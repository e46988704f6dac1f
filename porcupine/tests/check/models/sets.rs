//! Compares the verdicts on sets with those of brute force.
//!
//! A [`Generator`] builds a small random history from three functions: `input` draws a request,
//! `answer` is what a correct object replies, and `corrupt_answer` replaces a few of the replies.
//! Values come from tiny ranges, so that operations interfere and a corrupt answer is often
//! plausible.

use std::collections::BTreeSet;
use std::ops::Range;

use porcupine::models::set::{Input, Output, Set};
use rand::RngExt;

use crate::objects::set_answer;
use crate::random::{Generator, Rng};
use crate::reference::compare_with_brute_force;

/// Draws an answer of a set. A read shows each of `values` with the probability `density`.
fn random_set_answer(input: &Input, rng: &mut Rng, values: Range<i64>, density: f64) -> Output {
    match input {
        Input::Add(_) | Input::Remove(_) => Output::Changed(rng.random_bool(0.5)),
        Input::Contains(_) => Output::Is(rng.random_bool(0.5)),
        Input::Members => Output::Members(values.filter(|_| rng.random_bool(density)).collect()),
    }
}

#[test]
fn set_agrees() {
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

/// A correct set whose updates do not always report whether they have changed it.
struct TerseSet {
    /// How many of two updates report that, on average: 0, 1 or 2.
    reports_in_two: i32,
}

impl TerseSet {
    fn random(rng: &mut Rng) -> TerseSet {
        TerseSet { reports_in_two: rng.random_range(0..=2) }
    }

    fn answer(&self, members: &BTreeSet<i64>, input: &Input, rng: &mut Rng) -> Output {
        let is_update = matches!(input, Input::Add(_) | Input::Remove(_));
        if is_update && rng.random_range(0..2) >= self.reports_in_two {
            Output::Done
        } else {
            set_answer(members, input)
        }
    }
}

/// Without removes, and with reads of all members.
#[test]
fn set_that_grows_agrees() {
    let model = Set::new();
    compare_with_brute_force(&model, |rng| {
        let value = |rng: &mut Rng| rng.random_range(0..4i64);

        let object = TerseSet::random(rng);
        Generator {
            model: &model,
            max_operations: 8,
            input: &mut |rng| match rng.random_range(0..5) {
                0 | 1 => Input::Add(value(rng)),
                2 => Input::Contains(value(rng)),
                _ => Input::Members,
            },
            answer: &mut |state, input, rng| object.answer(state, input, rng),
            corrupt_answer: &mut |input, rng| random_set_answer(input, rng, 0..4, 0.5),
        }
        .generate(rng)
    });
}

/// No value is added again after a remove, so the model has a decision procedure.
#[test]
fn set_with_values_added_once_agrees() {
    let model = Set::new();
    compare_with_brute_force(&model, |rng| {
        let object = TerseSet::random(rng);
        let mut next_value = 0;
        let value = |rng: &mut Rng, next_value: i64| rng.random_range(0..=next_value.min(3));
        Generator {
            model: &model,
            max_operations: 9,
            input: &mut |rng| match rng.random_range(0..8) {
                0..3 => {
                    next_value += 1;
                    Input::Add(next_value - 1)
                }
                3 | 4 => Input::Remove(value(rng, next_value)),
                5 => Input::Contains(value(rng, next_value)),
                _ => Input::Members,
            },
            answer: &mut |state, input, rng| object.answer(state, input, rng),
            corrupt_answer: &mut |input, rng| random_set_answer(input, rng, 0..4, 0.4),
        }
        .generate(rng)
    });
}
