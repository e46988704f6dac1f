//! Histories of many families must get the right verdict within few steps.
//!
//! The generators in `families` simulate a correct object. If the [`Shape`] says `violated`, they
//! then falsify an answer, or return `None` if they find no suitable one.
//!
//! A *step* is the unit in which the checker counts its work, so the limits hold on every machine.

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

impl Tally {
    /// Checks and counts a history. If there is a verdict within the budget, it must be right.
    fn check<M: Model>(
        &mut self,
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
        self.total += 1;
        if verdict == Verdict::Unknown {
            self.unknown += 1;
        } else {
            assert_eq!(verdict, expected, "{shape:?}");
        }
    }
}

/// Few to many clients, with and without calls that never return, both legal and illegal.
fn varied_shapes() -> Vec<Shape> {
    let mut shapes = Vec::new();
    for (clients, crashed) in [(5, 0.0), (5, 0.2), (20, 0.05), (100, 0.0), (100, 0.2)] {
        for violated in [false, true] {
            for seed in [1, 2] {
                shapes.push(Shape { clients, operations: OPERATIONS, crashed, violated, seed });
            }
        }
    }
    shapes
}

#[test]
#[ignore = "endurance"]
fn nineteen_of_twenty_are_answered_in_few_steps() {
    let mut tally = Tally::default();
    for shape in varied_shapes() {
        tally.check(&Queue::new(), &shape, queue(&shape));
        for sets in [Sets::Values, Sets::Growing, Sets::Changing] {
            tally.check(&Set::new(), &shape, set(&shape, sets));
        }
        for writes in [Writes::Distinct, Writes::Chained] {
            tally.check(&Register::new(), &shape, register(&shape, writes));
        }
        for has_many_gets in [true, false] {
            tally.check(&AppendKv::new(), &shape, append(&shape, has_many_gets));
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
        tally.check(&Register::new(), &shape, register(&shape, Writes::Few));
    }
    assert_eq!(tally.unknown, 0, "of {}", tally.total);
}
