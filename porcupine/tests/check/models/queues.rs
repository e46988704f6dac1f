//! Compares the verdicts on queues with those of brute force.
//!
//! A [`Generator`] builds a small random history from three functions: `input` draws a request,
//! `answer` is what a correct object replies, and `corrupt_answer` replaces a few of the replies.
//! Values come from tiny ranges, so that operations interfere and a corrupt answer is often
//! plausible.
//!
//! A model may have a *decision procedure*, which replaces the search if no value is written twice.
//! So some tests repeat their values, and others keep them distinct.

use porcupine::models::{PriorityQueue, Queue, priority_queue, queue};
use rand::RngExt;

use crate::objects::queue_answer;
use crate::random::Generator;
use crate::reference::compare_with_brute_force;

#[test]
fn queue_agrees() {
    use queue::{Input, Output};
    let model = Queue::new();
    compare_with_brute_force(&model, |rng| {
        let value_count = rng.random_range(1..=4i64);
        Generator {
            model: &model,
            max_operations: 8,
            input: &mut |rng| match rng.random_range(0..2) {
                0 => Input::Enqueue(rng.random_range(0..value_count)),
                _ => Input::Dequeue,
            },
            answer: &mut |state, input, _| queue_answer(state, input),
            corrupt_answer: &mut |input, rng| match input {
                Input::Dequeue if rng.random_bool(0.3) => Output::Empty,
                Input::Dequeue => Output::Value(rng.random_range(0..value_count)),
                Input::Enqueue(_) => Output::Done,
            },
        }
        .generate(rng)
    });
}

/// Histories for which the model has a decision procedure. For most of them it replaces the search.
#[test]
fn queue_with_distinct_values_agrees() {
    use queue::{Input, Output};
    let model = Queue::new();
    compare_with_brute_force(&model, |rng| {
        let mut last_value = 0;
        let enqueues_in_five = rng.random_range(2..=4);
        Generator {
            model: &model,
            max_operations: 9,
            input: &mut |rng| match rng.random_range(0..5) {
                draw if draw < enqueues_in_five => {
                    last_value += 1;
                    Input::Enqueue(last_value)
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
fn priority_queue_agrees() {
    use priority_queue::{Input, Output};
    let model = PriorityQueue::new();
    compare_with_brute_force(&model, |rng| {
        let value_count = rng.random_range(1..=4i64);
        Generator {
            model: &model,
            max_operations: 8,
            input: &mut |rng| match rng.random_range(0..5) {
                0 | 1 => Input::Insert(rng.random_range(0..value_count)),
                2 | 3 => Input::RemoveMin,
                _ => Input::Min,
            },
            answer: &mut |state, input, _| match (input, state.first()) {
                (Input::Insert(_), _) => Output::Done,
                (_, Some(value)) => Output::Value(*value),
                (_, None) => Output::Empty,
            },
            corrupt_answer: &mut |input, rng| match input {
                Input::Insert(_) => Output::Done,
                _ if rng.random_bool(0.3) => Output::Empty,
                _ => Output::Value(rng.random_range(0..value_count)),
            },
        }
        .generate(rng)
    });
}
