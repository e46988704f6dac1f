//! Compares the verdicts on transactions with those of brute force.
//!
//! A [`Generator`] builds a small random history from three functions: `input` draws a request,
//! `answer` is what a correct object replies, and `corrupt_answer` replaces a few of the replies.
//! Values come from tiny ranges, so that operations interfere and a corrupt answer is often
//! plausible.

use std::collections::BTreeMap;

use porcupine::models::{ListAppend, MultiRegister, list_append, multi_register};
use porcupine::{Model, Operation, Options, Verdict, check_operations};
use rand::RngExt;

use crate::objects::{lists_answer, registers_answer};
use crate::random::{Generator, Rng};
use crate::reference::compare_with_brute_force;

/// One to three reads and writes of two registers.
fn random_register_transaction(rng: &mut Rng) -> multi_register::Input {
    use multi_register::Access;
    let steps = rng.random_range(1..=3);
    let step = |rng: &mut Rng| {
        let key = rng.random_range(0..2i64);
        if rng.random_bool(0.5) {
            Access::Read(key)
        } else {
            Access::Write(key, rng.random_range(0..3i64))
        }
    };
    (0..steps).map(|_| step(rng)).collect()
}

/// An arbitrary value, or none, for each read of a transaction.
fn random_register_results(input: &multi_register::Input, rng: &mut Rng) -> multi_register::Output {
    use multi_register::Access;
    let reads = input.iter().filter(|access| matches!(access, Access::Read(_)));
    let value = |rng: &mut Rng| rng.random_bool(0.8).then(|| rng.random_range(0..3i64));
    reads.map(|_| value(rng)).collect()
}

#[test]
fn multi_register_agrees() {
    for model in
        [MultiRegister::new(), MultiRegister::starting_at(BTreeMap::from([(0, 0), (1, 2)]))]
    {
        compare_with_brute_force(&model, |rng| {
            Generator {
                model: &model,
                max_operations: 7,
                input: &mut random_register_transaction,
                answer: &mut |state, input, _| registers_answer(state, input),
                corrupt_answer: &mut random_register_results,
            }
            .generate(rng)
        });
    }
}

#[test]
fn list_append_agrees() {
    compare_list_append(ListAppend::new(), 2);
}

#[test]
fn list_append_list_by_list_agrees() {
    compare_list_append(ListAppend::one_list_each(), 1);
}

/// One or two reads and appends.
fn random_list_transaction(rng: &mut Rng, lists_per_transaction: i64) -> list_append::Input {
    use list_append::Access;
    let only_key = rng.random_range(0..2i64);
    let step = |rng: &mut Rng| {
        let key = if lists_per_transaction == 1 {
            only_key
        } else {
            rng.random_range(0..lists_per_transaction)
        };
        if rng.random_bool(0.5) {
            Access::Read(key)
        } else {
            Access::Append(key, rng.random_range(0..3i64))
        }
    };
    (0..rng.random_range(1..=2)).map(|_| step(rng)).collect()
}

/// An arbitrary list of up to two values for each read of a transaction.
fn random_list_results(input: &list_append::Input, rng: &mut Rng) -> list_append::Output {
    use list_append::Access;
    let reads = input.iter().filter(|access| matches!(access, Access::Read(_)));
    let list =
        |rng: &mut Rng| (0..rng.random_range(0..3)).map(|_| rng.random_range(0..3i64)).collect();
    reads.map(|_| list(rng)).collect()
}

/// Compares histories of two lists, in which each transaction uses up to `lists_per_transaction` of
/// them.
fn compare_list_append(model: ListAppend, lists_per_transaction: i64) {
    compare_with_brute_force(&model, |rng| {
        Generator {
            model: &model,
            max_operations: 7,
            input: &mut |rng| random_list_transaction(rng, lists_per_transaction),
            answer: &mut |state, input, _| lists_answer(state, input),
            corrupt_answer: &mut random_list_results,
        }
        .generate(rng)
    });
}

/// A transaction with two reads has exactly two answers.
#[test]
fn transactions_have_an_answer_for_each_read() {
    fn verdict<M: Model>(model: &M, input: M::Input, output: M::Output) -> Verdict {
        let history = [Operation::new(1, 0, input, 10, output)];
        check_operations(model, &history, &Options::default()).unwrap().verdict()
    }
    for answers in 0..4 {
        let expected = if answers == 2 { Verdict::Ok } else { Verdict::Illegal };
        let input = vec![multi_register::Access::Read(1), multi_register::Access::Read(2)];
        assert_eq!(verdict(&MultiRegister::<i64>::new(), input, vec![None; answers]), expected);
        let input = vec![list_append::Access::Read(1), list_append::Access::Read(2)];
        assert_eq!(verdict(&ListAppend::<i64>::new(), input, vec![vec![]; answers]), expected);
    }
}
