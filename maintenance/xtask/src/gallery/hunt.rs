//! Searches for a test and a seed that catch one planted bug.
//!
//! A bug is caught as soon as one run does not pass. The search ends then, or when the bug has used
//! up its seeds or its CPU time. Quick tests come first; their speed is measured in a run without
//! any bug.
//!
//! The build contains all bugs, each behind a numbered *switch*. A *story* is the part of a failure
//! report that lists the steps which led to the failure.

mod suite;

use std::range::Range;
use std::time::Duration;

use anyhow::Result;
use lab::binaries::Test;
use lab::drive::{End, Interrupts, Listener, Outcome, Plan, drive};

use super::Bug;
use super::accusations::Story;
use super::run::{Failure, Run, Variable, failure_of};
use super::table::{BugResult, Caught};
use suite::Round;
pub use suite::Suite;

/// Each pass over the tests goes this many times as far in the seeds as the one before.
const SEED_GROWTH: u64 = 3;

/// Each seed up to this one must catch a bug that harms safety. A student's own code shifts every
/// run, so a bug that only some seeds catch can pass under the default seed.
pub const SAFETY_SEEDS: u64 = 10;

/// A run that is silent for this long has failed.
const HUNT_TIMEOUT: Duration = Duration::from_secs(20);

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
) -> Result<Option<BugResult>> {
    let rounds = suite.rounds(bug, switches)?;
    // A failing run has to be repeated to get its story, and to look inside a Raft of the course
    // track. Bugs in our own Raft need neither.
    let is_in_own_raft = bug.file == "gallery/raft" || bug.file == "gallery/raft-core";
    let mut search = Search {
        max_cpu_s: budget.cpu_s as f64,
        wants_full_report: !is_in_own_raft,
        ..Search::default()
    };

    // All tests first run with a few seeds, so that "seed n" in the table is the first seed that
    // catches the bug. The passes cover the seeds 1..2, 2..6, 6..18, and so on.
    let mut pass = 1..2;
    while pass.start <= budget.seeds && !search.is_enough() {
        let seeds = Range { start: pass.start, end: pass.end.min(budget.seeds + 1) };
        if search.run_rounds(&rounds, seeds, budget.jobs, interrupts)? == End::Interrupted {
            return Ok(None);
        }
        pass = pass.end..pass.end * SEED_GROWTH;
    }

    let Search { caught, cpu_s, story, .. } = search;
    let accusation = story.and_then(|story| story.false_accusation(bug));
    let seeds = (pass.start - 1).min(budget.seeds);
    let missing_seeds = Vec::new();
    Ok(Some(BugResult { bug: bug.clone(), caught, seeds, missing_seeds, cpu_s, accusation }))
}

/// The seeds up to [`SAFETY_SEEDS`] under which every test accepts the bug, however long the tests
/// take. Under each seed, `likely_test` runs first. `None` if the user has interrupted.
pub fn seeds_that_miss(
    bug: &Bug,
    switches: &[usize],
    suite: &Suite,
    likely_test: &str,
    jobs: usize,
    interrupts: &Interrupts,
) -> Result<Option<Vec<u64>>> {
    let mut rounds = suite.only(likely_test).rounds(bug, switches)?;
    rounds.extend(suite.rounds(bug, switches)?);

    let mut missing_seeds = Vec::new();
    for seed in 1..=SAFETY_SEEDS {
        let mut search = Search { max_cpu_s: f64::INFINITY, ..Search::default() };
        if search.run_rounds(&rounds, (seed..seed + 1).into(), jobs, interrupts)?
            == End::Interrupted
        {
            return Ok(None);
        }
        if search.caught.is_none() {
            missing_seeds.push(seed);
        }
    }
    Ok(Some(missing_seeds))
}

/// Waits for a run that does not pass, or until the CPU time is used up.
#[derive(Default)]
struct Search {
    max_cpu_s: f64,
    /// Whether every failing run is repeated for its full report, and not only one that times out.
    wants_full_report: bool,
    /// The environment variables of the current round.
    variables: Vec<Variable>,

    /// The CPU time of all runs so far.
    cpu_s: f64,
    /// The first run that has failed.
    caught: Option<Caught>,
    /// The story of that run, if it was repeated and has one.
    story: Option<Story>,
}

impl Search {
    /// Runs one round after the other under these seeds, until the search ends.
    fn run_rounds(
        &mut self,
        rounds: &[Round],
        seeds: Range<u64>,
        jobs: usize,
        interrupts: &Interrupts,
    ) -> Result<End> {
        for Round { tests, variables } in rounds {
            if tests.is_empty() || self.is_enough() {
                continue;
            }
            let plan = Plan {
                tests,
                seeds,
                jobs,
                patience: HUNT_TIMEOUT,
                variables: variables.clone(),
                ..Plan::default()
            };
            self.variables.clone_from(variables);
            if drive(&plan, interrupts, self)? == End::Interrupted {
                return Ok(End::Interrupted);
            }
        }
        Ok(End::Complete)
    }

    /// Repeats a failing run, and takes the first line, the hints and the story from the report
    /// that a learner gets. They may name a cause that only the trace of a second run shows.
    fn read_full_report(&mut self, test: &Test, caught: &mut Caught) {
        let mut command = test.command();
        command.envs(self.variables.iter().cloned()).env("LAB_SEED", caught.seed.to_string());
        let Ok(Some(failed)) = failure_of(command) else { return };
        // The first line names the run, up to a closing parenthesis, and then the failure.
        let Some((_, what)) = failed.report.first().and_then(|line| line.split_once("): ")) else {
            return;
        };

        let hints =
            failed.report.iter().filter_map(|line| line.trim_start().strip_prefix("hint: "));
        caught.hints = hints.map(str::to_owned).collect();
        caught.first_line = what.to_owned();
        self.story = Story::read(&failed);
    }
}

impl Listener for Search {
    fn run(&mut self, test: &Test, seed: u64, outcome: Outcome) {
        let run = Run::from_outcome(outcome);
        self.cpu_s += run.cpu_s;

        if self.caught.is_none()
            && let Some(Failure { kind, what, hints, .. }) = run.failure
        {
            let mut caught =
                Caught { seed, test: test.name().to_owned(), kind, first_line: what, hints };
            if self.wants_full_report || caught.kind == "time limit" {
                self.read_full_report(test, &mut caught);
            }
            self.caught = Some(caught);
        }
    }

    fn is_enough(&self) -> bool {
        self.caught.is_some() || self.cpu_s >= self.max_cpu_s
    }
}
