//! What the two kinds of history share, [`History`](crate::History) for any service and
//! [`OpLog`](crate::kv::OpLog) for key/value services: time stamps, the budget of the
//! linearizability check, and the way in which a verdict ends a test.
//!
//! The checker searches for a legal order of the operations, separately in each independent
//! *partition* of the history, such as a key. That can take exponential time, so it has a budget.
//!
//! There are two searches. The first decides the test, within [`budget`]. If the run fails, a
//! second looks for a small [`Contradiction`] to show. It draws on the [`ReportBudget`], the
//! allowance for all the work on one report.

use porcupine::{Budget, Model, Operation, Options, explain_within};
use runner::{Facts, Highlight, ReportBudget, Topic, inconclusive};

use crate::cluster::annotations::{Annotations, Kind};

/// The maximum number of steps that the search may take for one partition of a history, which is a
/// few seconds of work. The histories of the labs need only a few steps for each operation.
const MAX_STEPS: u64 = 20_000_000;

/// The maximum number of bytes that the search may use for one partition.
const MAX_MEMORY: usize = 1 << 30;

/// The budget of a check that decides a test.
pub(crate) fn budget<'a>() -> Budget<'a> {
    Budget { steps: Some(MAX_STEPS), memory: Some(MAX_MEMORY), ..Budget::default() }
}

/// Hands out the client numbers and the time stamps of one history.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    next_client: i64,
    /// The last stamp, in nanoseconds.
    last_stamp: u64,
}

impl Recorder {
    pub(crate) fn new_client(&mut self) -> i64 {
        let client = self.next_client;
        self.next_client += 1;
        client
    }

    /// The current time in nanoseconds, or one more than the last stamp if the clock has not moved.
    /// Equal stamps would mean that two operations overlap, and the simulated clock stands still
    /// most of the time.
    pub(crate) fn stamp(&mut self) -> u64 {
        self.last_stamp = labrt::now().as_nanos().max(self.last_stamp + 1);
        self.last_stamp
    }
}

/// Operations that cannot be put in any legal order, whatever the other operations did.
pub(crate) struct Contradiction {
    /// Their positions in the history.
    pub(crate) ops: Vec<usize>,
    /// The return time, in nanoseconds, of the operation that the search could not place.
    pub(crate) at: Option<u64>,
    /// An explanation in several lines.
    pub(crate) text: String,
}

/// How many units of a [`ReportBudget`] one step of the checker costs, if its states are small.
pub(crate) const CHECKER_STEP: u64 = 4;

/// The maximum number of bytes that the search for a contradiction may use.
const MAX_REPORT_MEMORY: usize = 64 << 20;

impl Contradiction {
    /// Searches the history of a failed run. Each step of the checker is charged to the budget of
    /// the run's report as `step_cost` steps.
    pub(crate) fn find<M: Model<Input: Clone, Output: Clone>>(
        model: &M,
        history: &[Operation<M::Input, M::Output>],
        budget: &ReportBudget,
        step_cost: u64,
    ) -> Option<Contradiction> {
        let per_search = Budget { memory: Some(MAX_REPORT_MEMORY), ..Budget::default() };
        let options = Options { budget: per_search, ..Options::default() };
        let steps_granted = budget.left() / step_cost;
        let mut steps_left = steps_granted;
        let found = explain_within(model, history, &options, &mut steps_left).ok()?;
        budget.spend((steps_granted - steps_left) * step_cost);

        let Some(found) = found else {
            if steps_left == 0 {
                budget.ran_out("the history was not searched to its end for a contradiction");
            }
            return None;
        };
        if !found.smallest {
            budget.ran_out("fewer operations than those marked may contradict each other");
        }

        let at = history[found.stuck.operation].return_time();
        Some(Contradiction { ops: found.operations, at, text: found.text })
    }
}

impl From<Contradiction> for Highlight {
    fn from(found: Contradiction) -> Highlight {
        Highlight { marked: found.ops, focus: found.at, text: found.text, conclusion: Vec::new() }
    }
}

/// Fails the test with `message`, because its history is not linearizable.
#[track_caller]
pub(crate) fn fail_as_illegal(annotations: &Annotations, why: &str, message: &str) -> ! {
    annotations.checker_failure("not linearizable", why);
    runner::current().concerns_safety(true);
    Facts::default().about(Topic::Contradiction).fatal(message)
}

/// Ends the test as inconclusive, because the checker has used up its budget.
#[track_caller]
pub(crate) fn end_as_undecided(annotations: &Annotations, why: &str, message: &str) -> ! {
    annotations.checker_end(Kind::Neutral, "undecided", why);
    inconclusive(message)
}
