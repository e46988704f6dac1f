//! Compares a nondeterministic model with brute force.
//!
//! [`PowerSet`] makes the model deterministic: its state is the list of all possible sums.

use porcupine::{NondeterministicModel, PowerSet};
use rand::RngExt;

use crate::random::{Generator, Rng};
use crate::reference::compare_with_brute_force;

/// A counter on which an add may count twice.
struct StutteringCounter;

#[derive(Clone, Debug, PartialEq)]
enum Call {
    Add(u8),
    Read,
}

impl NondeterministicModel for StutteringCounter {
    type State = u8;
    type Input = Call;
    /// The sum that a read returns. The output of an add is ignored.
    type Output = u8;

    fn init(&self) -> Vec<u8> {
        vec![0]
    }

    fn step(&self, sum: &u8, call: &Call, output: Option<&u8>) -> Vec<u8> {
        match (call, output) {
            (Call::Add(amount), _) => vec![sum.wrapping_add(2 * amount), sum.wrapping_add(*amount)],
            (Call::Read, Some(seen)) if seen != sum => vec![],
            (Call::Read, _) => vec![*sum],
        }
    }
}

#[test]
fn power_set_agrees() {
    let model = PowerSet(StutteringCounter);
    compare_with_brute_force(&model, |rng: &mut Rng| {
        Generator {
            model: &model,
            max_operations: 7,
            input: &mut |rng| match rng.random_range(0..2) {
                0 => Call::Add(rng.random_range(0..3)),
                _ => Call::Read,
            },
            answer: &mut |states, call, rng| match call {
                Call::Add(_) => 0,
                Call::Read => states[rng.random_range(0..states.len())],
            },
            corrupt_answer: &mut |call, rng| match call {
                Call::Add(_) => 0,
                Call::Read => rng.random_range(0..8),
            },
        }
        .generate(rng)
    });
}
