//! Compares the verdicts on locks and leases with those of brute force.
//!
//! A [`Generator`] builds a small random history from three functions: `input` draws a request,
//! `answer` is what a correct object replies, and `corrupt_answer` replaces a few of the replies.
//! Values come from tiny ranges, so that operations interfere and a corrupt answer is often
//! plausible.

use porcupine::models::{Lease, Lock, Mutex, ReentrantLock, lease, lock, mutex, reentrant};
use porcupine::{Model, Step};
use rand::RngExt;

use crate::random::{Generator, Rng};
use crate::reference::compare_with_brute_force;

#[test]
fn mutex_agrees() {
    use mutex::{Input, Output};
    for model in [Mutex::new(), Mutex::held()] {
        compare_with_brute_force(&model, |rng| {
            let may_refuse_wrongly = rng.random_bool(0.5);
            Generator {
                model: &model,
                max_operations: 8,
                input: &mut |rng| {
                    if rng.random_bool(0.5) { Input::Acquire } else { Input::Release }
                },
                answer: &mut |is_held, input, _| match input {
                    Input::Acquire if !*is_held => Output::Done,
                    Input::Release if *is_held => Output::Done,
                    _ => Output::Refused,
                },
                corrupt_answer: &mut |_, rng| {
                    if may_refuse_wrongly && rng.random_bool(0.5) {
                        Output::Refused
                    } else {
                        Output::Done
                    }
                },
            }
            .generate(rng)
        });
    }
}

#[test]
fn lock_agrees() {
    use lock::{Input, Output};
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

/// What a correct lease answers. A lease that `runs` may have expired unnoticed, so chance decides
/// whether it still blocks an acquire and accepts its token.
fn lease_answer(state: &lease::State, input: &lease::Input, rng: &mut Rng) -> lease::Output {
    use lease::{Input, Output};
    match *input {
        Input::Acquire if state.runs && rng.random_bool(0.5) => Output::Refused,
        Input::Acquire => Output::Granted(state.token + 1),
        Input::Renew(token) | Input::Release(token) => {
            let runs = state.runs && token == state.token;
            if runs && rng.random_bool(0.8) { Output::Done } else { Output::Refused }
        }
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
            answer: &mut lease_answer,
            corrupt_answer: &mut |input, rng| match input {
                Input::Acquire => Output::Granted(rng.random_range(1..5)),
                _ => Output::Done,
            },
        }
        .generate(rng)
    });
}
