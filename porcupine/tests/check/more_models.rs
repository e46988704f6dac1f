//! Compares the remaining models with brute force. Other files test the stores, the register, the
//! queue, the set and the lock.
//!
//! Each test describes small random histories with a [`Generator`]. Values come from tiny ranges,
//! so that operations interfere and a corrupt answer is often plausible.

use std::collections::BTreeMap;
use std::sync::Arc;

use porcupine::models::{
    Bank, Counter, Keyed, Lease, ListAppend, MultiRegister, Mutex, PriorityQueue, Queue,
    ReentrantLock, Register, StringRegister, bank, counter, keyed, lease, list_append,
    multi_register, mutex, priority_queue, queue, reentrant, register,
};
use porcupine::{Model, Operation, Options, Step, Verdict, check_operations};
use rand::RngExt;

use crate::objects::{
    counter_answer, lists_answer, queue_answer, register_answer, registers_answer,
};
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

#[test]
fn mutex_agrees() {
    use mutex::{Input, Output};
    for model in [Mutex::new(), Mutex::held()] {
        compare_with_brute_force(&model, |rng| {
            let refuses = rng.random_bool(0.5);
            Generator {
                model: &model,
                max_operations: 8,
                input: &mut |rng| {
                    if rng.random_bool(0.5) { Input::Acquire } else { Input::Release }
                },
                answer: &mut |held, input, _| {
                    if (*input == Input::Acquire) != *held { Output::Done } else { Output::Refused }
                },
                corrupt_answer: &mut |_, rng| {
                    if refuses && rng.random_bool(0.5) { Output::Refused } else { Output::Done }
                },
            }
            .generate(rng)
        });
    }
}

#[test]
fn reentrant_lock_agrees() {
    use reentrant::{Input, Output};
    for model in [ReentrantLock::new(), ReentrantLock::at_most(2)] {
        compare_with_brute_force(&model, |rng| {
            Generator {
                model: &model,
                max_operations: 8,
                input: &mut |rng| {
                    let owner = rng.random_range(0..2);
                    if rng.random_bool(0.6) { Input::Acquire(owner) } else { Input::Release(owner) }
                },
                answer: &mut |held, input, _| match model.step(held, input, Some(&Output::Done)) {
                    Step::Illegal => Output::Refused,
                    _ => Output::Done,
                },
                corrupt_answer: &mut |_, rng| {
                    if rng.random_bool(0.5) { Output::Done } else { Output::Refused }
                },
            }
            .generate(rng)
        });
    }
}

#[test]
fn lease_agrees() {
    use lease::{Input, Output};
    compare_with_brute_force(&Lease, |rng| {
        Generator {
            model: &Lease,
            max_operations: 8,
            input: &mut |rng| match rng.random_range(0..4) {
                0 | 1 => Input::Acquire,
                2 => Input::Renew(rng.random_range(1..4)),
                _ => Input::Release(rng.random_range(1..4)),
            },
            answer: &mut |state, input, rng| match *input {
                Input::Acquire if state.runs && rng.random_bool(0.5) => Output::Refused,
                Input::Acquire => Output::Granted(state.token + 1),
                Input::Renew(token) | Input::Release(token) => {
                    let runs = state.runs && token == state.token;
                    if runs && rng.random_bool(0.8) { Output::Done } else { Output::Refused }
                }
            },
            corrupt_answer: &mut |input, rng| match input {
                Input::Acquire => Output::Granted(rng.random_range(1..5)),
                _ => Output::Done,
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
        let values = rng.random_range(1..=4i64);
        Generator {
            model: &model,
            max_operations: 8,
            input: &mut |rng| match rng.random_range(0..5) {
                0 | 1 => Input::Insert(rng.random_range(0..values)),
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
                _ => Output::Value(rng.random_range(0..values)),
            },
        }
        .generate(rng)
    });
}

#[test]
fn multi_register_agrees() {
    use multi_register::Access;
    for model in
        [MultiRegister::new(), MultiRegister::starting_at(BTreeMap::from([(0, 0), (1, 2)]))]
    {
        compare_with_brute_force(&model, |rng| {
            Generator {
                model: &model,
                max_operations: 7,
                input: &mut |rng| {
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
                },
                answer: &mut |state, input, _| registers_answer(state, input),
                corrupt_answer: &mut |input, rng| {
                    let reads = input.iter().filter(|access| matches!(access, Access::Read(_)));
                    let value =
                        |rng: &mut Rng| rng.random_bool(0.8).then(|| rng.random_range(0..3i64));
                    reads.map(|_| value(rng)).collect()
                },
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

/// Compares histories of two lists, in which each transaction uses up to `lists_per_transaction` of
/// them.
fn compare_list_append(model: ListAppend, lists_per_transaction: i64) {
    use list_append::Access;
    compare_with_brute_force(&model, |rng| {
        Generator {
            model: &model,
            max_operations: 7,
            input: &mut |rng| {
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
            },
            answer: &mut |state, input, _| lists_answer(state, input),
            corrupt_answer: &mut |input, rng| {
                let reads = input.iter().filter(|access| matches!(access, Access::Read(_)));
                let list = |rng: &mut Rng| {
                    (0..rng.random_range(0..3)).map(|_| rng.random_range(0..3i64)).collect()
                };
                reads.map(|_| list(rng)).collect()
            },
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

#[test]
fn bank_agrees() {
    use bank::{Input, Output};
    let initial = BTreeMap::from([(0, 4), (1, 0), (2, 1)]);
    for overdraft in [false, true] {
        let bank = Bank::new(initial.clone());
        let model = if overdraft { bank.with_overdraft() } else { bank };
        compare_with_brute_force(&model, |rng| {
            Generator {
                model: &model,
                max_operations: 7,
                input: &mut |rng| {
                    if rng.random_bool(0.4) {
                        return Input::Read;
                    }

                    // Account 3 does not exist.
                    let accounts = if rng.random_bool(0.1) { 4 } else { 3 };
                    Input::Transfer {
                        from: rng.random_range(0..3),
                        to: rng.random_range(0..accounts),
                        amount: rng.random_range(0..4),
                    }
                },
                answer: &mut |state, input, _| match input {
                    Input::Read => Output::Balances(state.clone()),
                    Input::Transfer { from, to, amount } => {
                        let covered = overdraft || state[from] >= *amount;
                        if covered && *to < 3 { Output::Done } else { Output::Refused }
                    }
                },
                corrupt_answer: &mut |input, rng| match input {
                    Input::Read => {
                        // Keep the total of 5 so that the balances are plausible.
                        let first = rng.random_range(0..6);
                        let second = rng.random_range(0..6);
                        Output::Balances(BTreeMap::from([
                            (0, first),
                            (1, second),
                            (2, 5 - first - second),
                        ]))
                    }
                    Input::Transfer { .. } if rng.random_bool(0.5) => Output::Done,
                    Input::Transfer { .. } => Output::Refused,
                },
            }
            .generate(rng)
        });
    }
}

#[test]
fn string_register_agrees() {
    use register::{Input, Output};
    let value = |rng: &mut Rng| Arc::<str>::from(["", "a", "ab"][rng.random_range(0..3)]);
    for model in [StringRegister::new(), StringRegister::starting_at("a".into())] {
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
    let read = |value| register::Output::Value(Some(value));
    history.push(Operation::new(-1, 1, input(register::Input::Read), 2, read(7)));
    let verdict = |history: &[_]| {
        let report = check_operations(&Keyed(Register::new()), history, &Options::default());
        report.unwrap().verdict()
    };
    assert_eq!(verdict(&history), Verdict::Ok);

    // Each value is written once, so 7 cannot come back after 8.
    history.push(Operation::new(-1, 3, input(register::Input::Read), 4, read(8)));
    history.push(Operation::new(-1, 5, input(register::Input::Read), 6, read(7)));
    assert_eq!(verdict(&history), Verdict::Illegal);
}
