//! The main mode of `lab gallery`: finds out which planted bugs the lab tests catch.
//!
//! The bugs are planted in two Rafts: this repository's own, and the solution of the course track.
//! Each is built once, with all its bugs behind numbered *switches*. To *hunt* a bug is to turn on
//! its switch, and run tests until one fails. A *harmless variant* is hunted in the same way, but
//! must not be caught.

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use lab::drive::Interrupts;
use lab::options::jobs_or_cores;

use super::hunt::{Budget, SAFETY_SEEDS, Suite, hunt, seeds_that_miss};
use super::table::{self, BugResult};
use super::{Bug, Gallery, Planted, Raft, SCORES, all_bugs, black_box, plant};

const README: &str = "maintenance/gallery/README.md";

/// Hunts the selected bugs, and compares the results with `scores`, the text of score.tsv.
///
/// Returns true if the tests pass without a bug, reject no harmless variant, miss no bug that they
/// have caught before, need no luck for a bug that harms safety, and [accuse](super::accusations)
/// no innocent component.
pub fn score_tests(root: &Path, args: &Gallery, scores: &str) -> Result<bool> {
    let interrupts = Interrupts::catch()?;
    let Findings { rows, problems } = hunt_in_both_rafts(root, args, scores, &interrupts)?;

    println!("\n{}", table::describe_totals(&rows));
    let unsafe_bugs = rows.iter().filter(|row| row.bug.harms_safety).count();
    let caught_by_luck = rows.iter().filter(|row| !row.missing_seeds.is_empty()).count();
    println!(
        "{caught_by_luck} of {unsafe_bugs} bugs that harm safety pass under one of the seeds 1 to \
         {SAFETY_SEEDS}."
    );
    if args.write {
        write_scores(root, &rows)?;
    }
    let regressions = table::regressions(&rows, scores);
    for line in regressions.iter().chain(&problems) {
        println!("{line}");
    }
    Ok(regressions.is_empty() && problems.is_empty())
}

struct Findings {
    /// The result for each bug.
    rows: Vec<BugResult>,
    /// A line for each false accusation, and for each test that fails without any bug.
    problems: Vec<String>,
}

/// Builds each Raft that has selected bugs, and hunts them.
fn hunt_in_both_rafts(
    root: &Path,
    args: &Gallery,
    scores: &str,
    interrupts: &Interrupts,
) -> Result<Findings> {
    let budget = Budget { seeds: args.seeds, cpu_s: args.cpu, jobs: jobs_or_cores(args.jobs) };

    let mut rows = Vec::new();
    let mut problems = Vec::new();
    let mut is_any_bug_selected = false;
    for raft in [Raft::Own, Raft::Course] {
        let Some(planted) = plant(root, raft, &|bug| args.selects(bug))? else { continue };
        is_any_bug_selected = true;
        let Some(suite) = Suite::measure(&planted.tests, raft, budget.jobs, interrupts)? else {
            // The user has interrupted. The results so far are still reported.
            break;
        };

        let hides_inside = !args.inside && raft == Raft::Own;
        let hunter = Hunter { suite: &suite, budget: &budget, interrupts, scores, hides_inside };
        for row in hunter.hunt_chosen(&planted)? {
            problems.extend(row.accusation.clone());
            rows.push(row);
        }
        problems.extend(suite.broken);
    }
    if !is_any_bug_selected {
        bail!("maintenance/gallery/ has no such bug");
    }

    Ok(Findings { rows, problems })
}

/// Hunts the bugs of one Raft.
struct Hunter<'a> {
    suite: &'a Suite,
    budget: &'a Budget,
    interrupts: &'a Interrupts,
    /// The text of score.tsv.
    scores: &'a str,
    /// Whether to hide the steps of our Raft from the invariant checker.
    hides_inside: bool,
}

impl Hunter<'_> {
    /// Hunts one bug after the other and prints its result, until the user interrupts.
    fn hunt_chosen(&self, planted: &Planted) -> Result<Vec<BugResult>> {
        let mut rows = Vec::new();
        for &switch in &planted.chosen {
            let mut switches = vec![switch];
            if self.hides_inside {
                switches.push(black_box(&planted.bugs)?);
            }

            let bug = &planted.bugs[switch];
            let Some(mut row) = self.hunt_with_retry(bug, &switches)? else { break };
            if bug.harms_safety {
                let Hunter { suite, budget, interrupts, .. } = self;
                let test = row.caught.as_ref().map_or("", |caught| &caught.test);
                let seeds = seeds_that_miss(bug, &switches, suite, test, budget.jobs, interrupts)?;
                let Some(seeds) = seeds else { break };
                row.missing_seeds = seeds;
            }
            println!("{}", row.terminal_line());
            rows.push(row);
        }
        Ok(rows)
    }

    /// Hunts one bug. Returns `None` if the user has interrupted.
    ///
    /// On a slow machine, the CPU time may run out before the right test has had its turn. So a
    /// missed bug is hunted again with only the test that has caught it before.
    fn hunt_with_retry(&self, bug: &Bug, switches: &[usize]) -> Result<Option<BugResult>> {
        let row = hunt(bug, switches, self.suite, self.budget, self.interrupts)?;
        let is_missed = row.as_ref().is_some_and(|row| row.caught.is_none());
        if is_missed && let Some((test, _seed)) = table::caught_by(self.scores, &bug.id) {
            return hunt(bug, switches, &self.suite.only(test), self.budget, self.interrupts);
        }
        Ok(row)
    }
}

/// Merges new results into score.tsv, and updates their summary in the README.
fn write_scores(root: &Path, rows: &[BugResult]) -> Result<()> {
    // Read again: a run on other bugs may have written its results meanwhile.
    let known = std::fs::read_to_string(root.join(SCORES)).unwrap_or_default();
    let records = table::merge_results(rows, &known, &all_bugs(root)?);

    let page = std::fs::read_to_string(root.join(README)).context(README)?;
    std::fs::write(root.join(README), table::with_summary(&page, &records)?)?;
    std::fs::write(root.join(SCORES), records)?;
    Ok(())
}
