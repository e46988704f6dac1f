//! If a budget ends the check, the verdict is unknown and the report names the limit. The limits on
//! steps and memory always stop the check at the same point.
//!
//! `Operation::new` takes the client, the time and input of the call, and the time and output of
//! the return.

use std::sync::atomic::{AtomicU32, Ordering};

use porcupine::details::{Limit, Method};
use porcupine::models::queue::{Input, Output, Queue};
use porcupine::{Budget, Model, Operation, Options, Report, Step, Verdict, check_operations};

/// Nine concurrent enqueues, then a dequeue of a different value. All 9! orders must be rejected.
fn hard_history() -> Vec<Operation<Input, Output>> {
    let mut history: Vec<_> = (0..9)
        .map(|value| Operation::new(value, 0, Input::Enqueue(value), 10, Output::Done))
        .collect();
    history.push(Operation::new(9, 20, Input::Dequeue, 30, Output::Value(99)));
    history
}

/// Uses only the search, because the queue's decision procedure would answer immediately.
fn check_hard_history(budget: Budget<'_>) -> Report {
    let options = Options { budget, method: Method::BreadthFirst, ..Options::default() };
    check_operations(&Queue::new(), &hard_history(), &options).unwrap()
}

#[track_caller]
fn assert_ended_by(report: &Report, limit: Limit) {
    assert_eq!(report.verdict(), Verdict::Unknown);
    assert_eq!(report.limit(), Some(limit));
}

#[test]
#[ignore = "endurance"]
fn without_a_budget_there_is_an_answer() {
    assert_eq!(check_hard_history(Budget::default()).verdict(), Verdict::Illegal);
}

#[test]
fn the_step_limit_ends_the_check_reproducibly() {
    let budget = Budget { steps: Some(5_000), ..Budget::default() };
    let report = check_hard_history(budget);

    assert_ended_by(&report, Limit::Steps);
    assert_eq!(Some(report.steps()), budget.steps);
    assert_eq!(check_hard_history(budget), report);
}

#[test]
fn the_memory_limit_ends_the_check_reproducibly() {
    let budget = Budget { memory: Some(100_000), ..Budget::default() };
    let report = check_hard_history(budget);

    assert_ended_by(&report, Limit::Memory);
    assert_eq!(check_hard_history(budget), report);
}

#[test]
fn the_caller_can_stop_the_check() {
    let polls = AtomicU32::new(0);
    let stop_at_third_poll = || polls.fetch_add(1, Ordering::Relaxed) == 2;
    let report =
        check_hard_history(Budget { stop: Some(&stop_at_third_poll), ..Budget::default() });

    assert_ended_by(&report, Limit::Stopped);
    assert!(report.steps() < 20_000, "polled too seldom: {} steps", report.steps());
}

/// How often one step of [`SlowCounter`] asks whether it should stop.
const POLLS_PER_STEP: u32 = 1_000_000;

/// A counter whose steps are so long that it polls `stop` by itself.
struct SlowCounter<'a> {
    stop: &'a (dyn Fn() -> bool + Sync),
}

impl Model for SlowCounter<'_> {
    type State = u64;
    type Input = u64;
    type Output = ();

    fn init(&self) -> u64 {
        0
    }

    fn step(&self, sum: &u64, amount: &u64, _: Option<&()>) -> Step<u64> {
        for _ in 0..POLLS_PER_STEP {
            if (self.stop)() {
                return Step::Interrupted;
            }
        }
        Step::To(sum + amount)
    }
}

#[test]
fn a_long_step_can_be_interrupted() {
    // Stop halfway through the second of two adds.
    let polls = AtomicU32::new(0);
    let stop = || polls.fetch_add(1, Ordering::Relaxed) > POLLS_PER_STEP * 3 / 2;
    let history = [0, 2].map(|call| Operation::new(1, call, 1, call + 1, ()));

    let report = check_operations(&SlowCounter { stop: &stop }, &history, &Options::default());
    assert_ended_by(&report.unwrap(), Limit::Interrupted);
}

/// One illegal partition is enough for the verdict, even if others are undecided.
#[test]
fn illegal_counts_more_than_unknown() {
    use porcupine::models::append_kv::{AppendKv, Input, Output};

    // The appends to "a" repeat their values, so they need a search of more than 20 steps.
    let mut history = Vec::new();
    for (client, value) in (0..9).zip(["x", "xy"].into_iter().cycle()) {
        history.push(Operation::new(client, 0, Input::append("a", value), 9, Output::Done));
    }
    history.push(Operation::new(20, 20, Input::get("a"), 30, Output::value("y")));
    let budget = Budget { steps: Some(20), ..Budget::default() };
    let verdict = |history: &[_]| {
        let options = Options { budget, ..Options::default() };
        check_operations(&AppendKv::new(), history, &options).unwrap().verdict()
    };
    assert_eq!(verdict(&history), Verdict::Unknown);

    // Nobody has written to "b", so this get is refuted within the budget.
    history.push(Operation::new(21, 0, Input::get("b"), 30, Output::value("y")));
    assert_eq!(verdict(&history), Verdict::Illegal);
}
