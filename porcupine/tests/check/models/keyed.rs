//! Compares the verdicts on [`Keyed`] models, which have one object for each key, with those of
//! brute force.
//!
//! A [`Generator`] builds a small random history from three functions: `input` draws a request,
//! `answer` is what a correct object replies, and `corrupt_answer` replaces a few of the replies.
//! Values come from tiny ranges, so that operations interfere and a corrupt answer is often
//! plausible.
//!
//! A model may have a *decision procedure*, which replaces the search if no value is written twice.
//! So some tests repeat their values, and others keep them distinct.

use std::sync::Arc;

use porcupine::models::{Keyed, Queue, Register, keyed, queue, register};
use porcupine::{Operation, Options, Verdict, check_operations};
use rand::RngExt;

use crate::objects::{queue_answer, register_answer};
use crate::random::Generator;
use crate::reference::compare_with_brute_force;

/// A register for each of two keys.
#[test]
fn keyed_agrees() {
    use register::{Input, Output};
    let model = Keyed(Register::starting_at(0));
    let keys: [Arc<str>; 2] = ["a".into(), "b".into()];
    compare_with_brute_force(&model, |rng| {
        Generator {
            model: &model,
            max_operations: 8,
            input: &mut |rng| {
                let input = match rng.random_range(0..3) {
                    0 => Input::Read,
                    1 => Input::Cas(rng.random_range(0..3), rng.random_range(0..3)),
                    _ => Input::Write(rng.random_range(0..3)),
                };
                keyed::Input { key: keys[rng.random_range(0..2)].clone(), input }
            },
            answer: &mut |state, input, _| register_answer(state, &input.input),
            corrupt_answer: &mut |input, rng| match input.input {
                Input::Read => Output::Value(rng.random_bool(0.8).then(|| rng.random_range(0..3))),
                _ => Output::Differs,
            },
        }
        .generate(rng)
    });
}

/// A queue for each of two keys, without repeated values, so that each key has a decision
/// procedure.
#[test]
fn keyed_procedures_agree() {
    use queue::{Input, Output};
    let model = Keyed(Queue::new());
    let keys: [Arc<str>; 2] = ["a".into(), "b".into()];
    compare_with_brute_force(&model, |rng| {
        let mut last_value = 0;
        Generator {
            model: &model,
            max_operations: 9,
            input: &mut |rng| {
                last_value += 1;
                let input =
                    if rng.random_bool(0.5) { Input::Enqueue(last_value) } else { Input::Dequeue };
                keyed::Input { key: keys[rng.random_range(0..2)].clone(), input }
            },
            answer: &mut |state, input, _| queue_answer(state, &input.input),
            corrupt_answer: &mut |input, rng| match input.input {
                Input::Enqueue(_) => Output::Done,
                Input::Dequeue if rng.random_bool(0.5) => Output::Empty,
                Input::Dequeue => Output::Value(rng.random_range(1..8)),
            },
        }
        .generate(rng)
    });
}

/// There are more open writes than a search can handle, so only a decision procedure gives a
/// verdict.
#[test]
fn keyed_models_have_the_procedures_of_their_model() {
    let input = |input| keyed::Input { key: "k".into(), input };
    let mut history: Vec<_> = (0..5000)
        .map(|client| Operation::pending(client, 0, input(register::Input::Write(client))))
        .collect();
    let read_at = |call, value| {
        let reader = -1; // The writers are numbered from 0.
        let answer = register::Output::Value(Some(value));
        Operation::new(reader, call, input(register::Input::Read), call + 1, answer)
    };
    history.push(read_at(1, 7));
    let verdict = |history: &[_]| {
        let report = check_operations(&Keyed(Register::new()), history, &Options::default());
        report.unwrap().verdict()
    };
    assert_eq!(verdict(&history), Verdict::Ok);

    // Each value is written once, so 7 cannot come back after 8.
    history.extend([read_at(3, 8), read_at(5, 7)]);
    assert_eq!(verdict(&history), Verdict::Illegal);
}
