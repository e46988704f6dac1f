//! Compares the models and decision procedures of `porcupine::workloads` with brute force, on small
//! histories.
//!
//! [`Direct`] adds a decision procedure to a model, which replaces the search, so the plain model
//! serves as its reference. [`with_stale_answers`] simulates a correct object, but gives a few
//! answers from earlier states, which often makes the history illegal.

use std::collections::BTreeMap;
use std::ops::Range;

use porcupine::models::{Counter, ListAppend, MultiRegister, counter, lease};
use porcupine::workloads::{Direct, KeyValue, LeaseWithGaps, key_value, lease_with_gaps};
use porcupine::{
    Model, NondeterministicModel, Operation, Options, PowerSet, Step, Verdict, check_operations,
};
use rand::RngExt;

use crate::brute::{expected_verdict, is_linearizable};
use crate::objects::{Transactions, counter_answer, lists_answer, registers_answer};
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
        // Some counters only grow, which allows the procedure to take shortcuts.
        let min_amount = rng.random_range(-2..=1);
        let mut input = |rng: &mut Rng| match rng.random_range(0..5) {
            0 | 1 => Input::Add(rng.random_range(min_amount..4)),
            2 => Input::AddAndGet(rng.random_range(min_amount..4)),
            _ => Input::Read,
        };
        with_stale_answers(&model, rng, &mut input, counter_answer)
    });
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

// ---- leases ----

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

fn random_lease_answer(input: &lease::Input, rng: &mut Rng) -> lease::Output {
    use lease::{Input, Output};
    match (input, rng.random_range(0..3)) {
        (_, 0) => Output::Refused,
        (Input::Acquire, _) => Output::Granted(rng.random_range(0..5)),
        _ => Output::Done,
    }
}

/// The first legal one among a random answer, a refusal, and the grants of ever higher tokens.
fn legal_lease_answer(
    state: &lease_with_gaps::State,
    input: &lease::Input,
    rng: &mut Rng,
) -> lease::Output {
    use lease::Output;
    [random_lease_answer(input, rng), Output::Refused]
        .into_iter()
        .chain((0..).map(Output::Granted))
        .find(|output| LeaseWithGaps::new().step(state, input, Some(output)) != Step::Illegal)
        .unwrap()
}

#[test]
fn lease_with_gaps_agrees() {
    use lease::Input;
    let model = LeaseWithGaps::new();
    compare_with_brute_force(&model, &PowerSet(AnyToken), |rng| {
        let mut history = Generator {
            model: &model,
            max_operations: 6,
            input: &mut |rng| {
                let renew = Input::Renew(rng.random_range(0..3));
                [Input::Acquire, Input::Acquire, renew, Input::Release(1)][rng.random_range(0..4)]
            },
            answer: &mut legal_lease_answer,
            corrupt_answer: &mut random_lease_answer,
        }
        .generate(rng);

        // An acquire that never returns is the hard case, because nobody sees its token.
        if rng.random_bool(0.5) {
            let unused_client = 9;
            history.push(Operation::pending(unused_client, rng.random_range(0..5), Input::Acquire));
        }
        history
    });
}
