//! The result of a test, over all of its runs.

use std::time::Duration;

use crate::cause::Failed;
use crate::finding::Warning;
use crate::outcome::Outcome;

/// Whether a test passed, and its output.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Judgement {
    /// The output of the test. After a failure this is the report; its last line is the command
    /// that repeats the failure.
    pub text: String,
    /// The failures that [`text`](Judgement::text) describes, by cause. If the text also reports
    /// another problem, this is empty, so that the `lab` command prints the text instead.
    pub failures: Vec<Failed>,
    /// Whether the `#[test]` function passes.
    pub passed: bool,
    /// The number of runs, without those that were repeated for a report or a comparison.
    pub runs: u64,
    /// The RPCs of all these runs.
    pub rpcs: u64,
    /// Time of all runs, each measured on its own clock.
    pub time: Duration,
    /// Whether a run has burned seconds of CPU time without making progress.
    pub(crate) is_hung: bool,
    /// The first warning of each kind, from all runs.
    pub(crate) warnings: Vec<Warning>,
}

impl Judgement {
    /// The result of a test that fails for a reason outside of its runs.
    pub(crate) fn failed(problem: &str) -> Judgement {
        let mut judgement = Judgement::default();
        judgement.fail_with(problem);
        judgement
    }

    /// Adds a run to the totals. The caller decides what its verdict means for the test.
    pub(crate) fn count(&mut self, outcome: &Outcome) {
        self.runs += 1;
        self.rpcs += outcome.rpcs;
        self.time += outcome.time;
        self.is_hung |= outcome.is_hung();
        for warning in &outcome.warnings {
            if self.warnings.iter().all(|known| known.rule != warning.rule) {
                self.warnings.push(warning.clone());
            }
        }
    }

    /// Fails the test and adds a line at the top of its output.
    pub(crate) fn fail_with(&mut self, problem: &str) {
        self.text.insert_str(0, &format!("FAIL {problem}\n"));
        self.failures.clear();
        self.passed = false;
    }
}
