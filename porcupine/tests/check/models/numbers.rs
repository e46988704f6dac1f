//! Compares the verdicts on counters and banks with those of brute force.
//!
//! A [`Generator`] builds a small random history from three functions: `input` draws a request,
//! `answer` is what a correct object replies, and `corrupt_answer` replaces a few of the replies.
//! Values come from tiny ranges, so that operations interfere and a corrupt answer is often
//! plausible.

use std::collections::BTreeMap;

use porcupine::models::{Bank, Counter, bank, counter};
use rand::RngExt;

use crate::objects::counter_answer;
use crate::random::{Generator, Rng};
use crate::reference::compare_with_brute_force;

#[test]
fn counter_agrees() {
    use counter::{Input, Output};
    for model in [Counter::new(), Counter::starting_at(3)] {
        compare_with_brute_force(&model, |rng| {
            Generator {
                model: &model,
                max_operations: 8,
                input: &mut |rng| match rng.random_range(0..3) {
                    0 => Input::Add(rng.random_range(-1..3)),
                    1 => Input::AddAndGet(rng.random_range(-1..3)),
                    _ => Input::Read,
                },
                answer: &mut |state, input, _| counter_answer(state, input),
                corrupt_answer: &mut |_, rng| Output::Value(rng.random_range(-2..8)),
            }
            .generate(rng)
        });
    }
}

/// The accounts are numbered from 0.
type Account = i32;
const ACCOUNTS: Account = 3;
/// The money in all accounts together.
const TOTAL: i64 = 5;

fn random_bank_request(rng: &mut Rng) -> bank::Input<Account> {
    use bank::Input;
    if rng.random_bool(0.4) {
        return Input::Read;
    }

    // A few transfers go to an account that does not exist.
    let accounts = if rng.random_bool(0.1) { ACCOUNTS + 1 } else { ACCOUNTS };
    Input::Transfer {
        from: rng.random_range(0..ACCOUNTS),
        to: rng.random_range(0..accounts),
        amount: rng.random_range(0..4),
    }
}

fn random_bank_answer(input: &bank::Input<Account>, rng: &mut Rng) -> bank::Output<Account> {
    use bank::{Input, Output};
    match input {
        Input::Read => {
            // Keep the total, so that the balances are plausible.
            let first = rng.random_range(0..TOTAL + 1);
            let second = rng.random_range(0..TOTAL + 1);
            Output::Balances(BTreeMap::from([(0, first), (1, second), (2, TOTAL - first - second)]))
        }
        Input::Transfer { .. } if rng.random_bool(0.5) => Output::Done,
        Input::Transfer { .. } => Output::Refused,
    }
}

#[test]
fn bank_agrees() {
    use bank::{Input, Output};
    let initial = BTreeMap::from([(0, TOTAL - 1), (1, 0), (2, 1)]);
    for overdraft in [false, true] {
        let bank = Bank::new(initial.clone());
        let model = if overdraft { bank.with_overdraft() } else { bank };
        compare_with_brute_force(&model, |rng| {
            Generator {
                model: &model,
                max_operations: 7,
                input: &mut random_bank_request,
                answer: &mut |state, input, _| match input {
                    Input::Read => Output::Balances(state.clone()),
                    Input::Transfer { from, to, amount } => {
                        let covered = overdraft || state[from] >= *amount;
                        if covered && *to < ACCOUNTS { Output::Done } else { Output::Refused }
                    }
                },
                corrupt_answer: &mut random_bank_answer,
            }
            .generate(rng)
        });
    }
}
