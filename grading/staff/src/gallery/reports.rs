//! The failure reports of the planted bugs, in the build that `cargo lab test` makes. `--audit`
//! [checks](super::accusations) what they say, and `--reports` measures what a student waits for.
//!
//! For that, each test runs alone under GNU `time`. The cost of its report is the CPU time of the
//! process minus that of the failing run. The memory is the peak of the whole process.

use std::path::Path;

use anyhow::{Context as _, Result};
use lab::binaries::Test;
use lab::parts::PARTS;
use lab::worker::report_key;
use runner::protocol::RunRecord;

use super::accusations::Report;
use super::mutants::in_parallel;
use super::run::paper_rules;
use super::{Bug, Planted, VARIABLE, table};

/// No report should take more CPU seconds or megabytes than this.
const MAX_CPU_S: f64 = 5.0;
const MAX_MB: u64 = 300;

/// The tests whose reports are examined for each bug.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Which {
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

/// Measures the reports of the chosen bugs, and prints a line for each. `scores` is the text of
/// score.tsv.
pub fn measure(planted: &Planted, which: Which, scores: &str) -> Result<Vec<Cost>> {
    let folder = tempfile::tempdir()?;
    let mut costs = Vec::new();
    for &number in &planted.chosen {
        let bug = &planted.bugs[number];
        for (test, seed) in runs_of(bug, &planted.tests, which, scores) {
            if let Some(cost) = cost_of(bug, number, test, seed, folder.path())? {
                println!("{:5.1} s {:4} MB  {}", cost.cpu_s, cost.mb, cost.name);
                costs.push(cost);
            }
        }
    }
    Ok(costs)
}

/// Examines the reports of the chosen bugs, with `jobs` runs at a time.
pub fn audit(planted: &Planted, which: Which, scores: &str, jobs: usize) -> Result<Vec<Report>> {
    let mut runs = Vec::new();
    for &number in &planted.chosen {
        let bug = &planted.bugs[number];
        let own = runs_of(bug, &planted.tests, which, scores).into_iter();
        runs.extend(own.map(|(test, seed)| (number, bug.clone(), test.clone(), seed)));
    }

    let reports = in_parallel(runs, jobs, move |(number, bug, test, seed)| {
        let files: Vec<&str> = bug.edits.iter().map(|edit| edit.file.as_str()).collect();
        let mut variables = vec![(VARIABLE, number.to_string()), ("LAB_SEED", seed.to_string())];
        let report = Report::of(&bug.id, test, &variables, &files)?;
        if report.is_some() || which == Which::All {
            return Ok(report);
        }

        // score.tsv does not say whether the test has needed the rules of the paper.
        variables.push(paper_rules());
        Report::of(&bug.id, test, &variables, &files)
    })?;
    Ok(reports.into_iter().flatten().collect())
}

/// The tests to run on a bug, each with its seed.
fn runs_of<'a>(bug: &Bug, tests: &'a [Test], which: Which, scores: &str) -> Vec<(&'a Test, u64)> {
    let own = tests.iter().filter(|test| bug.tests.contains(&test.package));
    if which == Which::All {
        let part = PARTS.iter().find(|part| part.name == bug.part);
        let of_part = own.filter(|test| part.is_none_or(|part| test.name().contains(part.filter)));
        return of_part.map(|test| (test, 1)).collect();
    }
    let Some((name, seed)) = table::caught_by(scores, &bug.id) else { return Vec::new() };
    own.filter(|test| test.name() == name).map(|test| (test, seed)).collect()
}

/// Runs a test on the bug behind `switch`, with scratch files in `folder`. `None` if the run
/// passes, or ends its process.
fn cost_of(
    bug: &Bug,
    switch: usize,
    test: &Test,
    seed: u64,
    folder: &Path,
) -> Result<Option<Cost>> {
    let usage = folder.join("usage");
    let summary = folder.join("summary");
    std::fs::write(&summary, "")?;

    let mut command = test.process(Path::new("time"));
    command.args(["--quiet", "--format", "%U %S %M", "--output"]).arg(&usage);
    command.arg(&test.binary).args(test.command().get_args());
    command.env(VARIABLE, switch.to_string()).env("LAB_SEED", seed.to_string());
    command.env("LAB_REPORT", report_key()).env("LAB_SUMMARY", &summary);
    command.output().context("cannot start GNU `time`")?;

    let records = std::fs::read_to_string(&summary)?;
    let mut records = records.lines().filter_map(|line| serde_json::from_str(line).ok());
    let Some(run) = records.find(|run: &RunRecord| run.verdict != "pass") else { return Ok(None) };

    let usage = std::fs::read_to_string(&usage).context("`time` must be that of GNU")?;
    let figures: Vec<f64> = usage.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    let [user, system, kb] = figures[..] else { anyhow::bail!("`time` has written {usage:?}") };
    Ok(Some(Cost {
        name: format!("{} in {}", bug.id, test.name()),
        cpu_s: user + system - run.cpu_s.unwrap_or(run.wall_s),
        mb: kb as u64 / 1024,
    }))
}

/// Prints the slowest and the largest report. Returns whether all are within the limits.
pub fn summarise(costs: &[Cost]) -> bool {
    let slowest = costs.iter().max_by(|a, b| a.cpu_s.total_cmp(&b.cpu_s));
    let (Some(slowest), Some(largest)) = (slowest, costs.iter().max_by_key(|cost| cost.mb)) else {
        println!("no test has failed, so there is no report to measure");
        return false;
    };

    let over = costs.iter().filter(|cost| cost.cpu_s > MAX_CPU_S || cost.mb > MAX_MB).count();
    println!("\nslowest: {:.1} CPU s, {}", slowest.cpu_s, slowest.name);
    println!("largest: {} MB, {}", largest.mb, largest.name);
    println!("{over} of {} reports exceed {MAX_CPU_S} CPU s or {MAX_MB} MB", costs.len());
    over == 0
}
