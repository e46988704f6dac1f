//! The decision procedures that [`Direct`] adds to a model must decide long histories within few
//! steps.
//!
//! [`simulate`] runs concurrent clients against a correct object, given one function that draws a
//! request and one that executes it. An *entry* is an index into the history.

use std::collections::BTreeMap;
use std::ops::Range;

use porcupine::models::{Counter, ListAppend, MultiRegister, counter};
use porcupine::workloads::Direct;
use porcupine::{Budget, Model, Operation, Options, Verdict, check_operations};
use rand::RngExt;

use crate::families::{Shape, simulate};
use crate::objects::{Transactions, execute_on_counter, execute_on_lists, execute_on_registers};
use crate::random::{History, Rng};

/// Ten busy clients, of whose calls one in fifty times out.
const LONG: Shape =
    Shape { clients: 10, operations: 3_000, crashed: 0.02, violated: false, seed: 1 };

const STEPS_PER_OPERATION: u64 = 200;
/// A clock with this resolution often gives a return and the client's next call the same time.
const COARSE_TICK: u64 = 100_000;
/// How many operations away from a falsified one the check may get stuck.
const MAX_STUCK_DISTANCE: usize = 50;

/// Asserts that a long history is decided within few steps, both as it is and with one wrong
/// answer. `falsify` returns the wrong form of an answer, if that answer is suitable.
fn assert_decided<M: Model>(
    model: &M,
    mut history: History<M>,
    falsify: impl Fn(&M::Output) -> Option<M::Output>,
) {
    let steps = STEPS_PER_OPERATION * history.len() as u64;
    let budget = Budget { steps: Some(steps), ..Budget::default() };
    let check = |history: &History<M>| {
        check_operations(model, history, &Options { budget, ..Options::default() }).unwrap()
    };
    assert_eq!(check(&history).verdict(), Verdict::Ok);

    // Make the times so coarse that operations touch.
    for operation in &mut history {
        operation.call /= COARSE_TICK;
        if let Some(returned) = &mut operation.returned {
            returned.time /= COARSE_TICK;
        }
    }
    assert_eq!(check(&history).verdict(), Verdict::Ok);

    // Falsify the first suitable answer in the second half.
    let (entry, wrong_answer) = (history.len() / 2..history.len())
        .find_map(|entry| Some((entry, falsify(history[entry].output()?)?)))
        .unwrap();
    history[entry].returned.as_mut().unwrap().output = wrong_answer;

    let report = check(&history);
    assert_eq!(report.verdict(), Verdict::Illegal);
    let stuck = report.first_illegal().unwrap().stuck.unwrap().operation;
    assert!(stuck.abs_diff(entry) < MAX_STUCK_DISTANCE, "stuck at {stuck}");
}

/// The eight keys that are in use at this entry. One is replaced after every twenty operations.
fn active_keys(entry: usize) -> Range<i64> {
    let first = entry as i64 / 20;
    first..first + 8
}

#[test]
fn long_histories_of_appends_are_decided() {
    let mut transactions = Transactions::with_max_steps(4);
    let mut lists = BTreeMap::new();
    let history = simulate(
        &LONG,
        |rng, entry| transactions.on_lists(rng, active_keys(entry)),
        |input| execute_on_lists(&mut lists, input),
    );

    // One read of a long list is so stale that it shows only the first value.
    assert_decided(&Direct(ListAppend::new()), history, |answers| {
        let mut answers = answers.clone();
        answers.iter_mut().find(|list| list.len() > 12)?.truncate(1);
        Some(answers)
    });
}

#[test]
fn long_histories_of_registers_are_decided() {
    let mut transactions = Transactions::with_max_steps(4);
    let mut registers = BTreeMap::new();
    let history = simulate(
        &LONG,
        |rng, entry| transactions.on_registers(rng, active_keys(entry)),
        |input| execute_on_registers(&mut registers, input),
    );

    // One transaction with several reads finds all its registers empty.
    assert_decided(&Direct(MultiRegister::new()), history, |answers| {
        let is_suitable = answers.len() > 2 && answers.iter().any(Option::is_some);
        is_suitable.then(|| vec![None; answers.len()])
    });
}

#[test]
fn long_histories_of_counters_are_decided() {
    for amounts in [1..=1, 1..=5, -5..=5, 1..=1000] {
        let mut sum = 0;
        let call = |rng: &mut Rng, _| {
            if rng.random_bool(0.5) {
                counter::Input::Add(rng.random_range(amounts.clone()))
            } else {
                counter::Input::Read
            }
        };
        let history = simulate(&LONG, call, |input| execute_on_counter(&mut sum, input));

        // One read misses a hundred adds, which is more than can be open at a time.
        assert_decided(&Direct(Counter::new()), history, |output| match output {
            counter::Output::Value(sum) => Some(counter::Output::Value(sum - 100 * amounts.end())),
            counter::Output::Done => None,
        });
    }
}

/// Half of the adds time out, and the last acknowledged one is lost. The bounds on the sum do not
/// show that, and there are too many ways to choose the timed-out adds that took effect.
#[test]
fn a_lost_add_is_found_among_many_timeouts() {
    use counter::{Input, Output};
    const ROUNDS: i64 = 40;

    // Each round has an add of 1 to 5 that times out, an acknowledged add of 2, and a read.
    let mut history = Vec::new();
    let mut sum = 0;
    for round in 0..ROUNDS {
        let client = 3 * round;
        let time = 30 * round as u64;
        history.push(Operation::pending(client, time, Input::Add(1 + round % 5)));
        history.push(Operation::new(client + 1, time + 10, Input::Add(2), time + 15, Output::Done));

        // Once enough adds have timed out, some of them take effect in every other round.
        if round > 10 && round % 2 == 0 {
            sum += 5;
        }
        let is_add_lost = round == ROUNDS - 1;
        if !is_add_lost {
            sum += 2;
        }
        let seen = Output::Value(sum);
        history.push(Operation::new(client + 2, time + 20, Input::Read, time + 25, seen));
    }

    // The exact search gives up after some 110,000 of these steps.
    let options = Options {
        budget: Budget { steps: Some(150_000), ..Budget::default() },
        ..Options::default()
    };
    let report = check_operations(&Direct(Counter::new()), &history, &options).unwrap();
    assert_eq!(report.verdict(), Verdict::Illegal);
}
