//! Chooses the tests that run on a planted bug, and their order.
//!
//! Each bug gets only a few CPU seconds, so all tests are first timed without any bug. The quick
//! ones then run before the slow ones, and the very slow ones not at all.
//!
//! Our own Raft has extensions such as pre-vote, which can hide a bug. So its tests also run with
//! the *paper's rules*, that is, with the extensions turned off.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail};
use lab::binaries::Test;
use lab::drive::{End, Interrupts, Plan, drive};
use lab::parts::PARTS;

use crate::gallery::run::{Failure, Run, Runs, Variable, paper_rules};
use crate::gallery::{Bug, Raft, VARIABLE};

/// A test is quick if a run takes at most this many CPU seconds.
const QUICK_S: f64 = 0.1;
/// Tests that need more CPU seconds for a run are left out, because they would leave no time
/// for the others.
const MAX_RUN_S: f64 = 1.0;
/// A run without a bug has failed if it is silent for this long.
const MEASURE_TIMEOUT: Duration = Duration::from_mins(1);

/// Tests that run together, in the same environment.
pub struct Round {
    pub tests: Vec<Test>,
    pub variables: Vec<Variable>,
}

#[derive(Clone)]
struct TimedTest {
    test: Test,
    /// The CPU seconds of one run without a bug.
    cpu_s: f64,
}

impl TimedTest {
    /// The position of its part among the labs. A test without a part comes last.
    fn part_index(&self) -> usize {
        PARTS
            .iter()
            .position(|part| self.test.name().ends_with(&part.filter))
            .unwrap_or(PARTS.len())
    }
}

/// Tests in the order in which a learner meets their parts, and within a part by their cost.
#[derive(Default)]
pub struct Suite {
    tests: Vec<TimedTest>,
    /// The paths of tests of our Raft that pass with the rules of the paper alone.
    passing_with_paper_rules: BTreeSet<String>,
    /// Tests that fail without any bug, with their failure. They are left out, because they would
    /// prove nothing.
    pub broken: Vec<String>,
}

impl Suite {
    /// Takes the tests as they are, and treats all of them as quick.
    pub fn unmeasured(tests: Vec<Test>) -> Suite {
        let tests = tests.into_iter().map(|test| TimedTest { test, cpu_s: 0.0 }).collect();
        Suite { tests, ..Suite::default() }
    }

    /// Runs each test once without a bug, and those of our Raft also with the rules of the paper:
    /// the course's Raft has only those rules. `None` if the user has interrupted.
    pub fn measure(
        tests: &[Test],
        raft: Raft,
        jobs: usize,
        interrupts: &Interrupts,
    ) -> Result<Option<Suite>> {
        let Some(runs) = run_once(tests, Vec::new(), jobs, interrupts)? else { return Ok(None) };
        let mut suite = Suite::from_runs(runs);

        let is_ours = |test: &&Test| raft == Raft::Own && test.package == "raft";
        let ours: Vec<Test> = tests.iter().filter(is_ours).cloned().collect();
        let Some(runs) = run_once(&ours, vec![paper_rules()], jobs, interrupts)? else {
            return Ok(None);
        };
        let passed = runs.finished.into_iter().filter(|(_, run)| run.failure.is_none());
        suite.passing_with_paper_rules = passed.map(|(test, _)| test.path).collect();
        Ok(Some(suite))
    }

    /// Keeps the tests that have passed quickly enough, and sorts them.
    fn from_runs(runs: Runs) -> Suite {
        let mut suite = Suite::default();
        for (test, Run { cpu_s, failure, .. }) in runs.finished {
            if let Some(Failure { what, .. }) = failure {
                suite.broken.push(format!("{} fails without any bug: {what}", test.name()));
            } else if cpu_s <= MAX_RUN_S {
                suite.tests.push(TimedTest { test, cpu_s });
            }
        }
        suite
            .tests
            .sort_by(|a, b| a.part_index().cmp(&b.part_index()).then(a.cpu_s.total_cmp(&b.cpu_s)));
        suite
    }

    /// Only the tests with this name.
    pub fn only(&self, name: &str) -> Suite {
        Suite {
            tests: self.tests.iter().filter(|timed| timed.test.name() == name).cloned().collect(),
            passing_with_paper_rules: self.passing_with_paper_rules.clone(),
            broken: Vec::new(),
        }
    }

    /// The quick tests for a bug, and then the slow ones. Both are repeated with the rules of the
    /// paper alone, because pre-vote and check-quorum hide mistakes in the rules of elections.
    /// `switches` are the numbers that turn the bug on.
    pub fn rounds(&self, bug: &Bug, switches: &[usize]) -> Result<Vec<Round>> {
        let part = PARTS.iter().find(|part| part.name == bug.part);
        if part.is_none() && !bug.part.is_empty() {
            bail!("{}: there is no part {}", bug.id, bug.part);
        }
        let (quick, slow): (Vec<_>, Vec<_>) = self
            .tests
            .iter()
            .filter(|timed| bug.tests.contains(&timed.test.package))
            .filter(|timed| part.is_none_or(|part| timed.test.name().contains(&part.filter)))
            .partition(|timed| timed.cpu_s <= QUICK_S);

        let switches: Vec<String> = switches.iter().map(usize::to_string).collect();
        let bug_on = (VARIABLE, switches.join(","));
        let mut rounds = Vec::new();
        for group in [quick, slow] {
            let mut tests: Vec<Test> = group.iter().map(|timed| timed.test.clone()).collect();
            rounds.push(Round { tests: tests.clone(), variables: vec![bug_on.clone()] });
            tests.retain(|test| self.passing_with_paper_rules.contains(&test.path));
            rounds.push(Round { tests, variables: vec![bug_on.clone(), paper_rules()] });
        }
        Ok(rounds)
    }
}

/// Runs each test under seed 1. A test that takes no seeds reports no run. `None` if the user has
/// interrupted.
fn run_once(
    tests: &[Test],
    variables: Vec<Variable>,
    jobs: usize,
    interrupts: &Interrupts,
) -> Result<Option<Runs>> {
    let plan = Plan {
        tests,
        seeds: (1..2).into(),
        jobs,
        patience: MEASURE_TIMEOUT,
        variables,
        ..Plan::default()
    };
    let mut runs = Runs::default();
    if !tests.is_empty() && drive(&plan, interrupts, &mut runs)? == End::Interrupted {
        return Ok(None);
    }
    Ok(Some(runs))
}
