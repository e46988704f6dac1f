//! Searches for a test and a seed that catch one planted bug.
//!
//! A bug is caught as soon as one run does not pass. The search ends then, or when the bug has used
//! up its seeds or its CPU time. Quick tests come first; their speed is measured in a run without
//! any bug.
//!
//! The build contains all bugs, each behind a numbered *switch*. A *story* is the part of a failure
//! report that lists the steps which led to the failure.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail};
use lab::binaries::Test;
use lab::drive::{End, Interrupts, Listener, Outcome, Plan, drive};
use lab::parts::PARTS;

use super::accusations::Story;
use super::run::{Failure, Run, Runs, Variable, failure_of, paper_rules};
use super::table::{Caught, Row};
use super::{Bug, Raft, VARIABLE};

/// A test is quick if a run takes at most this many CPU seconds.
const QUICK_S: f64 = 0.1;
/// Tests that need more CPU seconds for a run are left out, because they would leave no time
/// for the others.
const MAX_RUN_S: f64 = 1.0;
/// Each pass over the tests goes this many times as far in the seeds as the one before.
const SEED_GROWTH: u64 = 3;

/// How long a run may be silent, with a bug and without one.
const HUNT_TIMEOUT: Duration = Duration::from_secs(20);
const MEASURE_TIMEOUT: Duration = Duration::from_secs(60);

/// What the search for one bug may use.
pub struct Budget {
    pub seeds: u64,
    pub cpu_s: u64,
    pub jobs: usize,
}

/// Runs the tests on one bug until one fails. `None` if the user has interrupted.
pub fn hunt(
    bug: &Bug,
    switches: &[usize],
    suite: &Suite,
    budget: &Budget,
    interrupts: &Interrupts,
) -> Result<Option<Row>> {
    let rounds = suite.rounds(bug, switches)?;
    // A failing run has to be repeated to get its story, and to look inside a Raft of the course
    // track. Bugs in our own Raft need neither.
    let is_in_own_raft = bug.file == "gallery/raft" || bug.file == "gallery/raft-core";
    let mut search =
        Search { max_cpu_s: budget.cpu_s as f64, repeats: !is_in_own_raft, ..Search::default() };

    // All tests first run with a few seeds, so that "seed n" in the table is the first seed that
    // catches the bug. The passes cover the seeds 1..2, 2..6, 6..18, and so on.
    let mut pass = 1..2;
    while pass.start <= budget.seeds && !search.is_enough() {
        for Round { tests, variables } in &rounds {
            if tests.is_empty() || search.is_enough() {
                continue;
            }
            let plan = Plan {
                tests,
                seeds: (pass.start, pass.end.min(budget.seeds + 1)),
                jobs: budget.jobs,
                patience: HUNT_TIMEOUT,
                variables: variables.clone(),
                ..Plan::default()
            };
            search.variables.clone_from(variables);
            if drive(&plan, interrupts, &mut search)? == End::Interrupted {
                return Ok(None);
            }
        }
        pass = pass.end..pass.end * SEED_GROWTH;
    }

    let Search { caught, cpu_s, story, .. } = search;
    let accusation = story.and_then(|story| story.false_accusation(bug));
    let seeds = (pass.start - 1).min(budget.seeds);
    Ok(Some(Row { bug: bug.clone(), caught, seeds, cpu_s, accusation }))
}

/// Tests that run together, in the same environment.
struct Round {
    tests: Vec<Test>,
    variables: Vec<Variable>,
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
        PARTS.iter().position(|part| self.test.name().ends_with(part.filter)).unwrap_or(PARTS.len())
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
        let mut suite = Suite::default();
        let Some(runs) = run_once(tests, Vec::new(), jobs, interrupts)? else { return Ok(None) };
        for (test, Run { cpu_s, failure }) in runs.finished {
            if let Some(Failure { what, .. }) = failure {
                suite.broken.push(format!("{} fails without any bug: {what}", test.name()));
            } else if cpu_s <= MAX_RUN_S {
                suite.tests.push(TimedTest { test, cpu_s });
            }
        }
        suite
            .tests
            .sort_by(|a, b| a.part_index().cmp(&b.part_index()).then(a.cpu_s.total_cmp(&b.cpu_s)));

        let is_ours = |test: &&Test| raft == Raft::Own && test.package == "raft";
        let ours: Vec<Test> = tests.iter().filter(is_ours).cloned().collect();
        let Some(runs) = run_once(&ours, vec![paper_rules()], jobs, interrupts)? else {
            return Ok(None);
        };
        let passed = runs.finished.into_iter().filter(|(_, run)| run.failure.is_none());
        suite.passing_with_paper_rules = passed.map(|(test, _)| test.path).collect();
        Ok(Some(suite))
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
    fn rounds(&self, bug: &Bug, switches: &[usize]) -> Result<Vec<Round>> {
        let part = PARTS.iter().find(|part| part.name == bug.part);
        if part.is_none() && !bug.part.is_empty() {
            bail!("{}: there is no part {}", bug.id, bug.part);
        }
        let (quick, slow): (Vec<_>, Vec<_>) = self
            .tests
            .iter()
            .filter(|timed| bug.tests.contains(&timed.test.package))
            .filter(|timed| part.is_none_or(|part| timed.test.name().contains(part.filter)))
            .partition(|timed| timed.cpu_s <= QUICK_S);

        let switches: Vec<String> = switches.iter().map(usize::to_string).collect();
        let switches = (VARIABLE, switches.join(","));
        let mut rounds = Vec::new();
        for group in [quick, slow] {
            let mut tests: Vec<Test> = group.iter().map(|timed| timed.test.clone()).collect();
            rounds.push(Round { tests: tests.clone(), variables: vec![switches.clone()] });
            tests.retain(|test| self.passing_with_paper_rules.contains(&test.path));
            rounds.push(Round { tests, variables: vec![switches.clone(), paper_rules()] });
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
        seeds: (1, 2),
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

/// Waits for a run that does not pass, or until the CPU time is used up.
#[derive(Default)]
struct Search {
    max_cpu_s: f64,
    /// Whether the failing run is repeated for its full report, whatever the kind of failure.
    repeats: bool,
    story: Option<Story>,
    cpu_s: f64,
    caught: Option<Caught>,
    /// The environment variables of the runs.
    variables: Vec<Variable>,
}

impl Search {
    /// Repeats a failing run, and takes the first line, the hints and the story from the report
    /// that a learner gets. They may name a cause that only the trace of a second run shows.
    fn read_full_report(&mut self, test: &Test, caught: &mut Caught) {
        let mut command = test.command();
        command.envs(self.variables.iter().cloned()).env("LAB_SEED", caught.seed.to_string());
        let Ok(Some(failed)) = failure_of(command) else { return };
        let Some((_, what)) = failed.report.first().and_then(|line| line.split_once("): ")) else {
            return;
        };

        let hints =
            failed.report.iter().filter_map(|line| line.trim_start().strip_prefix("hint: "));
        caught.hints = hints.map(str::to_owned).collect();
        caught.what = what.to_owned();
        self.story = Story::read(&failed);
    }
}

impl Listener for Search {
    fn run(&mut self, test: &Test, seed: u64, outcome: Outcome) {
        let run = Run::from_outcome(outcome);
        self.cpu_s += run.cpu_s;

        if self.caught.is_none()
            && let Some(Failure { kind, what, hints }) = run.failure
        {
            let mut caught = Caught { seed, test: test.name().to_owned(), kind, what, hints };
            if self.repeats || caught.kind == "time limit" {
                self.read_full_report(test, &mut caught);
            }
            self.caught = Some(caught);
        }
    }

    fn is_enough(&self) -> bool {
        self.caught.is_some() || self.cpu_s >= self.max_cpu_s
    }
}
