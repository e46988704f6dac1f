//! Examines the failure reports that the planted bugs cause, in the build that students use.
//!
//! - `--audit` [checks](super::accusations) whether the reports are true.
//! - `--reports` measures what they cost. Each test runs alone under GNU `time`. The CPU time of a
//!   report is that of the process minus that of the failing run, and its memory is the peak of the
//!   whole process.
//!
//! Both take `scores`, the text of score.tsv, which lists the test and the seed that have caught
//! each bug.

use std::path::Path;

use anyhow::{Context as _, Result};
use lab::binaries::Test;
use lab::parts::PARTS;
use lab::worker::report_key;
use runner::protocol::RunRecord;

use super::accusations::Report;
use super::parallel::in_parallel;
use super::run::{Variable, paper_rules};
use super::{Bug, Planted, VARIABLE as SWITCHES_VARIABLE, table};

/// No report should take more CPU seconds or megabytes than this.
const MAX_CPU_S: f64 = 5.0;
const MAX_MB: u64 = 300;

/// The tests whose reports are examined for each bug.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum TestScope {
    /// The test and the seed that score.tsv lists
    First,
    /// All tests of the bug's part or packages, under seed 1
    All,
}

/// The cost of one report.
pub struct Cost {
    /// The bug and the test.
    name: String,
    cpu_s: f64,
    mb: u64,
}

/// Measures the reports of the chosen bugs, and prints a line for each.
pub fn measure(planted: &Planted, scope: TestScope, scores: &str) -> Result<Vec<Cost>> {
    let scratch = tempfile::tempdir()?;
    let mut costs = Vec::new();
    for run in plan_runs(planted, scope, scores) {
        if let Some(cost) = run.measure(scratch.path())? {
            println!("{:5.1} s {:4} MB  {}", cost.cpu_s, cost.mb, cost.name);
            costs.push(cost);
        }
    }
    Ok(costs)
}

/// Checks the reports of the chosen bugs, with `jobs` runs at a time.
pub fn audit(
    planted: &Planted,
    scope: TestScope,
    scores: &str,
    jobs: usize,
) -> Result<Vec<Report>> {
    let runs = plan_runs(planted, scope, scores);
    let reports = in_parallel(runs, jobs, move |run| run.audit(scope))?;
    Ok(reports.into_iter().flatten().collect())
}

/// Prints the slowest and the largest report. Returns whether all are within the limits.
pub fn summarise(costs: &[Cost]) -> bool {
    let slowest = costs.iter().max_by(|a, b| a.cpu_s.total_cmp(&b.cpu_s));
    let largest = costs.iter().max_by_key(|cost| cost.mb);
    let (Some(slowest), Some(largest)) = (slowest, largest) else {
        println!("no test has failed, so there is no report to measure");
        return false;
    };

    let over = costs.iter().filter(|cost| cost.cpu_s > MAX_CPU_S || cost.mb > MAX_MB).count();
    println!("\nslowest: {:.1} CPU s, {}", slowest.cpu_s, slowest.name);
    println!("largest: {} MB, {}", largest.mb, largest.name);
    println!("{over} of {} reports exceed {MAX_CPU_S} CPU s or {MAX_MB} MB", costs.len());
    over == 0
}

/// Pairs each chosen bug with its tests in `scope`.
fn plan_runs(planted: &Planted, scope: TestScope, scores: &str) -> Vec<BugRun> {
    let mut runs = Vec::new();
    for &switch in &planted.chosen {
        let bug = &planted.bugs[switch];
        let tests = planted.tests.iter().filter(|test| bug.tests.contains(&test.package));
        let run = |test: &Test, seed| BugRun { bug: bug.clone(), switch, test: test.clone(), seed };
        match scope {
            TestScope::First => {
                let Some((name, seed)) = table::caught_by(scores, &bug.id) else { continue };
                runs.extend(tests.filter(|test| test.name() == name).map(|test| run(test, seed)));
            }
            TestScope::All => {
                let part = PARTS.iter().find(|part| part.name == bug.part);
                let is_in_part =
                    |test: &&Test| part.is_none_or(|part| test.name().contains(&part.filter));
                runs.extend(tests.filter(is_in_part).map(|test| run(test, 1)));
            }
        }
    }
    runs
}

/// One run of a test with one bug.
struct BugRun {
    bug: Bug,
    /// The build contains all bugs, and this number turns on `bug`.
    switch: usize,
    test: Test,
    seed: u64,
}

impl BugRun {
    fn environment(&self) -> Vec<Variable> {
        vec![(SWITCHES_VARIABLE, self.switch.to_string()), ("LAB_SEED", self.seed.to_string())]
    }

    /// Runs the test and checks its report. Returns `None` if there is no report.
    fn audit(&self, scope: TestScope) -> Result<Option<Report>> {
        let BugRun { bug, test, .. } = self;
        let files: Vec<&str> = bug.edits.iter().map(|edit| edit.file.as_str()).collect();
        let mut variables = self.environment();
        let report = Report::audit_run(&bug.id, test, &variables, &files)?;
        if report.is_some() || scope == TestScope::All {
            return Ok(report);
        }

        // This run has caught the bug before. That may have been without our extensions to Raft,
        // which score.tsv does not record.
        variables.push(paper_rules());
        Report::audit_run(&bug.id, test, &variables, &files)
    }

    /// Runs the test and measures its report, with temporary files in the folder `scratch`. Returns
    /// `None` if there is no report, because the run passes or ends its process.
    fn measure(&self, scratch: &Path) -> Result<Option<Cost>> {
        let BugRun { bug, test, .. } = self;
        let usage_file = scratch.join("usage");
        let summary_file = scratch.join("summary");
        std::fs::write(&summary_file, "")?;

        let mut command = test.process(Path::new("time"));
        command.args(["--quiet", "--format", Usage::FORMAT, "--output"]).arg(&usage_file);
        command.arg(&test.binary).args(test.command().get_args());
        command.envs(self.environment());
        command.env("LAB_REPORT", report_key()).env("LAB_SUMMARY", &summary_file);
        command.output().context("cannot start GNU `time`")?;

        let summary = std::fs::read_to_string(&summary_file)?;
        let mut runs =
            summary.lines().filter_map(|line| serde_json::from_str::<RunRecord>(line).ok());
        let Some(failed_run) = runs.find(|run| run.verdict != "pass") else { return Ok(None) };

        let process = Usage::read(&usage_file)?;
        Ok(Some(Cost {
            name: format!("{} in {}", bug.id, test.name()),
            cpu_s: process.cpu_s - failed_run.cpu_s.unwrap_or(failed_run.wall_s),
            mb: process.peak_mb,
        }))
    }
}

/// What a process has used, according to GNU `time`.
struct Usage {
    cpu_s: f64,
    peak_mb: u64,
}

impl Usage {
    /// Asks for the user seconds, the system seconds, and the peak memory in kilobytes.
    const FORMAT: &str = "%U %S %M";

    fn read(file: &Path) -> Result<Usage> {
        let text = std::fs::read_to_string(file).context("`time` must be that of GNU")?;
        let figures: Vec<f64> =
            text.split_whitespace().filter_map(|word| word.parse().ok()).collect();
        let [user_s, system_s, peak_kb] = figures[..] else {
            anyhow::bail!("`time` has written {text:?}")
        };
        Ok(Usage { cpu_s: user_s + system_s, peak_mb: peak_kb as u64 / 1024 })
    }
}
