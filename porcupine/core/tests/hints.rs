//! If a model contradicts itself, the error names the model and the operation.
//!
//! A *hint* is an optional method of [`Model`] that lets the search skip orders. Some hints are
//! only verified if debug assertions are enabled.

use porcupine_core::modelling::Outlook;
use porcupine_core::{HistoryError, Model, Operation, Options, Step, check_operations};

/// A counter that gives one wrong hint.
struct Counter {
    /// The name of the method that lies, if any does.
    wrong_hint: Option<&'static str>,
}

#[derive(Debug, PartialEq)]
enum Call {
    Add(i64),
    Double,
    Read,
}

impl Model for Counter {
    type State = i64;
    type Input = Call;
    type Output = i64;

    fn init(&self) -> i64 {
        1
    }

    fn step(&self, sum: &i64, input: &Call, output: Option<&i64>) -> Step<i64> {
        match (input, output) {
            (Call::Add(amount), _) => Step::To(sum + amount),
            (Call::Double, _) => Step::To(sum * 2),
            (Call::Read, Some(seen)) if seen != sum => Step::Illegal,
            (Call::Read, _) => Step::Unchanged,
        }
    }

    fn read_only(&self, input: &Call, _output: Option<&i64>) -> bool {
        matches!(input, Call::Read) || self.wrong_hint == Some("read_only")
    }

    fn outlook(&self, _sum: &i64, input: &Call, _output: Option<&i64>) -> Outlook {
        match input {
            Call::Double if self.wrong_hint == Some("outlook") => Outlook::Spent,
            _ => Outlook::Unsure,
        }
    }

    fn independent(&self, _one: &Call, _other: &Call) -> bool {
        self.wrong_hint == Some("independent")
    }
}

/// A linearizable history. Its two updates overlap and do not commute: only 1 * 2 + 2 gives 4.
fn history() -> Vec<Operation<Call, i64>> {
    vec![
        Operation::new(1, 0, Call::Read, 1, 1),
        Operation::new(1, 2, Call::Add(2), 10, 0),
        Operation::new(2, 3, Call::Double, 11, 0),
        Operation::new(1, 20, Call::Read, 21, 4),
    ]
}

fn check(wrong_hint: Option<&'static str>) -> Result<(), HistoryError> {
    check_operations(&Counter { wrong_hint }, &history(), &Options::default()).map(|_| ())
}

#[test]
fn a_model_that_keeps_its_promises_is_fine() {
    assert_eq!(check(None), Ok(()));
}

#[test]
fn an_update_that_claims_to_be_read_only_is_an_error() {
    assert_is_reported("read_only");
}

#[test]
#[cfg(debug_assertions)]
fn a_wrong_outlook_is_an_error() {
    assert_is_reported("outlook");
}

#[test]
#[cfg(debug_assertions)]
fn updates_that_falsely_claim_to_commute_are_an_error() {
    assert_is_reported("independent");
}

/// Asserts that the check blames this hint, the model, and one of the two updates.
#[track_caller]
fn assert_is_reported(wrong_hint: &'static str) {
    let error = check(Some(wrong_hint)).unwrap_err();
    let HistoryError::WrongHint { entry, hint, .. } = error else { panic!("{error:?}") };
    assert_eq!(hint, wrong_hint);
    assert_ne!(history()[entry].input, Call::Read);

    let text = error.to_string();
    assert!(text.contains("Counter") && text.contains("-> 0"), "{text}");
}
