//! An explanation names a minimal set of contradicting operations, and describes them in words.
//!
//! `Operation::new` takes the client, the time and input of the call, and the time and output of
//! the return. An explanation refers to operations by their indexes in the history.

use porcupine::models::register::{self, Register};
use porcupine::models::versioned_kv::{Input, Output, VersionedKv};
use porcupine::{
    Operation, Options, Verdict, check_operations, explain, explain_within, is_smallest,
};
use rand::RngExt;

use crate::objects::register_answer;
use crate::random::{Generator, rng};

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

/// The same stale get, on the second of two keys and after 600 operations that are in order.
#[test]
fn all_checks_of_an_explanation_share_one_budget() {
    let mut history = Vec::new();
    for (nth, key) in (0..600).zip(["j", "k"].into_iter().cycle()) {
        let put = Input::put(key, &nth.to_string(), nth / 2);
        history.push(Operation::new(1, 10 * nth, put, 10 * nth + 5, Output::Done));
    }

    // Put 599 has replaced the value of put 597, which had given "k" the version 299.
    history.push(Operation::new(1, 7000, Input::get("k"), 7005, Output::value("597", 299)));
    let explain_with_steps = |mut steps: u64| {
        let explanation = explain_within(&VersionedKv, &history, &Options::default(), &mut steps);
        (explanation.unwrap(), steps)
    };

    const AMPLE_STEPS: u64 = 100_000_000;
    let (ample, steps_left) = explain_with_steps(AMPLE_STEPS);
    assert_eq!(ample, explain(&VersionedKv, &history, &Options::default()).unwrap());
    assert_eq!(ample.unwrap().operations, [599, 600]);
    assert_eq!(explain_with_steps(100), (None, 0), "not even enough for the first key");

    // Between these two lie budgets that find the contradiction, but not its minimal set.
    let budgets = std::iter::successors(Some(100_u64), |steps| Some(steps + steps / 4));
    let scarce = budgets.take_while(|steps| *steps < AMPLE_STEPS - steps_left);
    let partial: Vec<_> =
        scarce.map(explain_with_steps).filter_map(|(explanation, _)| explanation).collect();
    assert!(partial.iter().any(|explanation| !explanation.smallest), "{partial:?}");
    assert!(
        partial.iter().all(|explanation| explanation.operations.last() == Some(&600)),
        "{partial:?}"
    );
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

/// On random histories, the explaining set is a contradiction, and without any one of its answers
/// it is not.
#[test]
fn explanations_are_smallest() {
    let model = Register::new();
    let mut illegal = 0;
    for seed in 0..3000 {
        let mut rng = rng(seed);
        let history = Generator {
            model: &model,
            max_operations: 14,
            input: &mut |rng| match rng.random_range(0..3) {
                0 => register::Input::Write(rng.random_range(0..3)),
                1 => register::Input::Cas(rng.random_range(0..3), rng.random_range(0..3)),
                _ => register::Input::Read,
            },
            answer: &mut |state, input, _| register_answer(state, input),
            corrupt_answer: &mut |_, rng| register::Output::Value(Some(rng.random_range(0..3))),
        }
        .generate(&mut rng);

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
