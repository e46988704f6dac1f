//! The models and procedures of `porcupine::workloads`: compared with brute force on small
//! histories, and within few steps on long ones.

use std::collections::BTreeMap;
use std::ops::Range;

use porcupine::models::{Counter, ListAppend, MultiRegister, counter, lease};
use porcupine::workloads::{Direct, KeyValue, LeaseWithGaps, key_value};
use porcupine::{
    Budget, Model, NondeterministicModel, Operation, Options, PowerSet, Step, Verdict,
    check_operations,
};
use rand::RngExt;

use crate::brute::{expected_verdict, is_linearizable};
use crate::families::{Shape, simulate};
use crate::objects::{
    Transactions, counter_answer, execute_on_counter, execute_on_lists, execute_on_registers,
    lists_answer, registers_answer,
};
use crate::random::{Generator, History, Rng, cases, rng, with_stale_answers};

/// Compares `model` with brute force for `reference`.
fn compare_with_brute_force<M: Model, R: Model<Input = M::Input, Output = M::Output>>(
    model: &M,
    reference: &R,
    mut generate: impl FnMut(&mut Rng) -> History<M>,
) {
    let total = cases() / 4;
    let mut illegal = 0;
    for seed in 0..total {
        let history = generate(&mut rng(seed));
        let expected = expected_verdict(is_linearizable(reference, &history));
        let report = check_operations(model, &history, &Options::default()).unwrap();
        assert_eq!(report.verdict(), expected, "seed {seed}: {history:#?}");
        illegal += u64::from(expected == Verdict::Illegal);
    }

    // The comparison proves little unless both verdicts are common.
    assert!(illegal > total / 20 && illegal < total * 9 / 10, "{illegal} of {total} illegal");
}

#[test]
fn appends_agree() {
    let model = ListAppend::new();
    compare_with_brute_force(&Direct(model), &model, |rng| {
        let mut transactions = Transactions::with_max_steps(4);
        let mut input = |rng: &mut Rng| transactions.on_lists(rng, 0..2);
        with_stale_answers(&model, rng, &mut input, lists_answer)
    });
}

#[test]
fn registers_agree() {
    let model = MultiRegister::starting_at(BTreeMap::from([(0, 2)]));
    compare_with_brute_force(&Direct(model.clone()), &model, |rng| {
        let mut transactions = Transactions::with_max_steps(4);
        let mut input = |rng: &mut Rng| transactions.on_registers(rng, 0..2);
        with_stale_answers(&model, rng, &mut input, registers_answer)
    });
}

#[test]
fn sums_agree() {
    use counter::Input;
    let model = Counter::starting_at(3);
    compare_with_brute_force(&Direct(model), &model, |rng| {
        let min_amount = rng.random_range(-2..=1);
        let mut input = |rng: &mut Rng| match rng.random_range(0..5) {
            0 | 1 => Input::Add(rng.random_range(min_amount..4)),
            2 => Input::AddAndGet(rng.random_range(min_amount..4)),
            _ => Input::Read,
        };
        with_stale_answers(&model, rng, &mut input, counter_answer)
    });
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

#[test]
fn key_value_agrees() {
    use key_value::{Input, Output};
    let model = KeyValue::new();
    compare_with_brute_force(&model, &model, |rng| {
        // With four kinds of requests there are no deletes, so the decision procedure applies.
        let kinds = rng.random_range(4..=5);
        let mut last_value = 0;
        let mut input = |rng: &mut Rng| {
            last_value += 1;
            match rng.random_range(0..kinds) {
                0 | 1 => Input::Get,
                2 => Input::Put(last_value),
                3 => Input::Cas(
                    (last_value > 2).then(|| last_value - rng.random_range(1..3)),
                    Some(last_value),
                ),
                _ => Input::Delete,
            }
        };
        with_stale_answers(&model, rng, &mut input, |state, input| match input {
            Input::Get => Output::Value(*state),
            Input::Delete => Output::Found(state.is_some()),
            Input::Cas(old, _) if old != state => Output::Differs,
            _ => Output::Done,
        })
    });
}

/// A lease by its definition: it may expire at any time, and grant any higher token.
struct AnyToken;

/// More tokens than a small history can use.
const TOKENS: Range<u64> = 0..20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct LeaseState {
    last_token: Option<u64>,
    is_valid: bool,
}

impl LeaseState {
    /// Every answer that the lease may give without expiring first, each with the state after it.
    fn outcomes(self, input: lease::Input) -> Vec<(lease::Output, LeaseState)> {
        use lease::{Input, Output};
        let held_with = |token| LeaseState { last_token: Some(token), is_valid: true };
        match input {
            Input::Acquire if !self.is_valid => TOKENS
                .filter(|token| Some(*token) > self.last_token)
                .map(|token| (Output::Granted(token), held_with(token)))
                .collect(),
            Input::Renew(token) if self == held_with(token) => vec![(Output::Done, self)],
            Input::Release(token) if self == held_with(token) => vec![(Output::Done, self.ended())],
            _ => vec![(Output::Refused, self)],
        }
    }

    fn ended(self) -> LeaseState {
        LeaseState { is_valid: false, ..self }
    }
}

impl NondeterministicModel for AnyToken {
    type State = LeaseState;
    type Input = lease::Input;
    type Output = lease::Output;

    fn init(&self) -> Vec<Self::State> {
        vec![LeaseState { last_token: None, is_valid: false }]
    }

    fn step(
        &self,
        state: &Self::State,
        input: &lease::Input,
        output: Option<&lease::Output>,
    ) -> Vec<Self::State> {
        [*state, state.ended()]
            .into_iter()
            .flat_map(|state| state.outcomes(*input))
            .filter(|(answer, _)| output.is_none_or(|output| output == answer))
            .map(|(_, next_state)| next_state)
            .collect()
    }
}

#[test]
fn lease_with_gaps_agrees() {
    use lease::{Input, Output};
    let model = LeaseWithGaps::new();
    let answer = |input: &Input, rng: &mut Rng| match (input, rng.random_range(0..3)) {
        (_, 0) => Output::Refused,
        (Input::Acquire, _) => Output::Granted(rng.random_range(0..5)),
        _ => Output::Done,
    };
    compare_with_brute_force(&model, &PowerSet(AnyToken), |rng| {
        let mut history = Generator {
            model: &model,
            max_operations: 6,
            input: &mut |rng| {
                let renew = Input::Renew(rng.random_range(0..3));
                [Input::Acquire, Input::Acquire, renew, Input::Release(1)][rng.random_range(0..4)]
            },
            answer: &mut |state, input, rng| {
                // Prefer a random answer if it is legal.
                [answer(input, rng), Output::Refused]
                    .into_iter()
                    .chain((0..).map(Output::Granted))
                    .find(|output| model.step(state, input, Some(output)) != Step::Illegal)
                    .unwrap()
            },
            corrupt_answer: &mut |input, rng| answer(input, rng),
        }
        .generate(rng);

        // An acquire that never returns is the hard case, because nobody sees its token.
        if rng.random_bool(0.5) {
            history.push(Operation::pending(9, rng.random_range(0..5), Input::Acquire));
        }
        history
    });
}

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
