//! Histories of many families must get the right verdict within few steps.
//!
//! The generators in `families` simulate a correct object. If the [`Shape`] says `violated`, they
//! then falsify an answer, or return `None` if they find no suitable one.

use porcupine::models::{AppendKv, Queue, Register, Set};
use porcupine::{Budget, Model, Operation, Options, Verdict, check_operations};

use crate::families::{Sets, Shape, Writes, append, queue, register, set};

const OPERATIONS: usize = 2000;
const STEPS_PER_OPERATION: u64 = 2000;

/// The number of histories, and of those without a verdict.
#[derive(Default)]
struct Tally {
    total: usize,
    unknown: usize,
}

/// Checks and counts a history. If there is a verdict within the budget, it must be right.
fn check_and_count<M: Model>(
    tally: &mut Tally,
    model: &M,
    shape: &Shape,
    history: Option<Vec<Operation<M::Input, M::Output>>>,
) {
    let Some(history) = history else { return };
    let steps = STEPS_PER_OPERATION * OPERATIONS as u64;
    let budget = Budget { steps: Some(steps), ..Budget::default() };
    let options = Options { budget, ..Options::default() };
    let verdict = check_operations(model, &history, &options).unwrap().verdict();

    let expected = if shape.violated { Verdict::Illegal } else { Verdict::Ok };
    tally.total += 1;
    if verdict == Verdict::Unknown {
        tally.unknown += 1;
    } else {
        assert_eq!(verdict, expected, "{shape:?}");
    }
}

#[test]
#[ignore = "endurance"]
fn nineteen_of_twenty_are_answered_in_few_steps() {
    let mut tally = Tally::default();
    for (clients, crashed) in [(5, 0.0), (5, 0.2), (20, 0.05), (100, 0.0), (100, 0.2)] {
        for (violated, seed) in [(false, 1), (false, 2), (true, 1), (true, 2)] {
            let shape = Shape { clients, operations: OPERATIONS, crashed, violated, seed };
            check_and_count(&mut tally, &Queue::new(), &shape, queue(&shape));
            for sets in [Sets::Values, Sets::Growing, Sets::Changing] {
                check_and_count(&mut tally, &Set::new(), &shape, set(&shape, sets));
            }
            for writes in [Writes::Distinct, Writes::Chained] {
                check_and_count(&mut tally, &Register::new(), &shape, register(&shape, writes));
            }
            for has_many_gets in [true, false] {
                check_and_count(
                    &mut tally,
                    &AppendKv::new(),
                    &shape,
                    append(&shape, has_many_gets),
                );
            }
        }
    }
    assert!(tally.unknown * 20 <= tally.total, "{} of {} unknown", tally.unknown, tally.total);
}

/// Few values are written again and again, so only a search can decide.
#[test]
fn a_register_with_few_values_is_answered() {
    let mut tally = Tally::default();
    for (clients, seed) in [(5, 1), (5, 2), (20, 1)] {
        let shape = Shape { clients, operations: OPERATIONS, crashed: 0.0, violated: false, seed };
        check_and_count(&mut tally, &Register::new(), &shape, register(&shape, Writes::Few));
    }
    assert_eq!(tally.unknown, 0, "of {}", tally.total);
}
