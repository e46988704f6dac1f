//! An explanation names a minimal set of contradicting operations, and describes them in words.
//!
//! `Operation::new` takes the client, the time and input of the call, and the time and output of
//! the return. An explanation refers to operations by their indexes in the history.

use porcupine::details::is_smallest;
use porcupine::models::register::{self, Register};
use porcupine::models::versioned_kv::{Input, Output, VersionedKv};
use porcupine::{
    Explanation, Operation, Options, Verdict, check_operations, explain, explain_within,
};
use rand::RngExt;

use crate::objects::register_answer;
use crate::random::{Generator, History, rng};

/// A get returns an overwritten value. The explanation contains the get, and the put (or a get of
/// its value) that had overwritten it.
#[test]
fn a_stale_get_is_explained_by_what_it_should_have_seen() {
    let history = [
        Operation::new(1, 0, Input::put("k", "x", 0), 10, Output::Done),
        Operation::new(1, 20, Input::get("k"), 30, Output::value("x", 1)),
        Operation::new(2, 40, Input::put("k", "y", 1), 50, Output::Done),
        Operation::new(3, 45, Input::put("k", "z", 1), 70, Output::Version),
        Operation::new(1, 60, Input::get("k"), 90, Output::value("x", 1)),
    ];
    let explanation = explain(&VersionedKv, &history, &Options::default()).unwrap().unwrap();

    assert_eq!(explanation.operations, [2, 4]);
    assert!(explanation.smallest);
    assert_eq!(explanation.given_before, None);
    assert_eq!(explanation.partition, "k");

    let lines: Vec<&str> = explanation.text.lines().collect();
    assert_eq!(lines[1], "  [40, 50] client 2: put('k', 'y', '1') -> ('OK')");
    assert_eq!(lines[2], "  [60, 90] client 1: get('k') -> ('x', '1', 'OK')");
    let dead_end =
        "  illegal in state 'y' at version 2, after 4 of 5 operations, the last put('k', 'z'";
    assert!(explanation.text.contains(dead_end), "{}", explanation.text);
}

// The indexes of the two operations that contradict each other in the long history.
const LAST_PUT: usize = 599;
const STALE_GET: usize = LAST_PUT + 1;

/// Far more steps than the explanation of the long history needs.
const AMPLE_STEPS: u64 = 100_000_000;
/// Too few steps to check even its first key.
const TOO_FEW_STEPS: u64 = 100;

/// Puts that alternate between two keys, each with its index as the value, and then a stale get.
fn long_history() -> Vec<Operation<Input, Output>> {
    let mut history = Vec::new();
    for (index, key) in (0..=LAST_PUT as u64).zip(["j", "k"].into_iter().cycle()) {
        let put = Input::put(key, &index.to_string(), index / 2);
        history.push(Operation::new(1, 10 * index, put, 10 * index + 5, Output::Done));
    }

    // The get sees the previous put to "k", which the last one has replaced.
    let old_put = LAST_PUT as u64 - 2;
    let stale = Output::value(&old_put.to_string(), old_put / 2 + 1);
    history.push(Operation::new(1, 7000, Input::get("k"), 7005, stale));
    history
}

/// The result of explaining the long history within a budget.
struct Attempt {
    explanation: Option<Explanation>,
    steps_used: u64,
}

fn explain_long_history(budget: u64) -> Attempt {
    let mut steps_left = budget;
    let result =
        explain_within(&VersionedKv, &long_history(), &Options::default(), &mut steps_left);
    Attempt { explanation: result.unwrap(), steps_used: budget - steps_left }
}

#[test]
fn an_ample_budget_does_not_change_the_explanation() {
    let explanation = explain_long_history(AMPLE_STEPS).explanation;
    assert_eq!(explanation, explain(&VersionedKv, &long_history(), &Options::default()).unwrap());
    assert_eq!(explanation.unwrap().operations, [LAST_PUT, STALE_GET]);
}

#[test]
fn a_tiny_budget_is_used_up_without_an_explanation() {
    let attempt = explain_long_history(TOO_FEW_STEPS);
    assert_eq!(attempt.explanation, None);
    assert_eq!(attempt.steps_used, TOO_FEW_STEPS);
}

/// Some budgets are enough to find the contradiction, but not to reduce it to a minimal set.
#[test]
fn all_checks_of_an_explanation_share_one_budget() {
    let steps_needed = explain_long_history(AMPLE_STEPS).steps_used;
    let growing_budgets =
        std::iter::successors(Some(TOO_FEW_STEPS), |steps| Some(steps + steps / 4));
    let partial: Vec<Explanation> = growing_budgets
        .take_while(|budget| *budget < steps_needed)
        .filter_map(|budget| explain_long_history(budget).explanation)
        .collect();

    assert!(partial.iter().any(|explanation| !explanation.smallest), "{partial:?}");
    for explanation in &partial {
        assert_eq!(explanation.operations.last(), Some(&STALE_GET), "{explanation:?}");
    }
}

/// A failed lab test takes its headline from the check, and its details from the explanation. So if
/// two keys are illegal, both must choose the same one.
#[test]
fn a_budgeted_explanation_is_about_the_key_that_the_check_reports() {
    let read =
        |call, key| Operation::new(1, call, Input::get(key), call + 5, Output::value("x", 1));
    let history = [read(0, "first"), read(10, "first"), read(20, "smaller")];
    let options = Options::default();

    let report = check_operations(&VersionedKv, &history, &options).unwrap();
    let explanation = explain_within(&VersionedKv, &history, &options, &mut 1000).unwrap();
    assert_eq!(explanation.unwrap().partition, report.first_illegal().unwrap().name);
}

#[test]
fn a_linearizable_history_has_no_explanation() {
    let history = [Operation::new(1, 0, Input::get("k"), 10, Output::NoKey)];
    assert_eq!(explain(&VersionedKv, &history, &Options::default()).unwrap(), None);
}

/// Operations on a register with three values. A few answers are random, and so probably wrong.
fn random_register_history(model: &Register<i32>, seed: u64) -> History<Register<i32>> {
    Generator {
        model,
        max_operations: 14,
        input: &mut |rng| match rng.random_range(0..3) {
            0 => register::Input::Write(rng.random_range(0..3)),
            1 => register::Input::Cas(rng.random_range(0..3), rng.random_range(0..3)),
            _ => register::Input::Read,
        },
        answer: &mut |state, input, _| register_answer(state, input),
        corrupt_answer: &mut |_, rng| register::Output::Value(Some(rng.random_range(0..3))),
    }
    .generate(&mut rng(seed))
}

/// On random histories, the explaining set is a contradiction, and without any one of its answers
/// it is not.
#[test]
fn explanations_are_smallest() {
    let model = Register::new();
    let mut illegal = 0;
    for seed in 0..3000 {
        let history = random_register_history(&model, seed);
        let options = Options::default();
        let verdict = check_operations(&model, &history, &options).unwrap().verdict();
        let explanation = explain(&model, &history, &options).unwrap();
        assert_eq!(explanation.is_some(), verdict == Verdict::Illegal, "seed {seed}");
        if let Some(explanation) = explanation {
            illegal += 1;
            assert!(explanation.smallest, "seed {seed}");
            let is_minimal = is_smallest(&model, &history, &explanation, &options).unwrap();
            assert!(is_minimal, "seed {seed}: {explanation:#?} of {history:#?}");
        }
    }
    assert!(illegal > 500, "only {illegal} illegal histories");
}
