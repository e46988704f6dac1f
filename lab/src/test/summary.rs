//! Adds up the results of `lab test`, and prints the verdict and what to do next.
//!
//! Each test process yields its own [`Totals`]. The next step is meant for a learner in a *handout*
//! (a copy of the labs without solutions): examine a failure, try more seeds, or begin the next
//! part of the course.

use std::io::{self, Write as _};
use std::path::Path;

use anyhow::Result;
use runner::{Failed, OutOfMemory, Specificity};

use super::TestArgs;
use super::failures::{self, Failure};
use super::milestones;
use super::skips::Skips;
use super::warnings::{self, Warned};
use crate::binaries::root;
use crate::check;
use crate::inspect::last_run::LastRun;
use crate::options::command;
use crate::parts::PARTS;
use crate::rules::{self, Finding};

/// A part counts as finished once it has passed under this many seeds.
const ENOUGH_SEEDS: u64 = 100;

/// The results of one test process, or of several.
#[derive(Default)]
pub(super) struct Totals {
    pub passed: u64,
    pub failed: u64,
    /// Tests without a verdict: the memory ran out, another test hung, or a milestone has failed.
    pub unfinished: u64,
    /// Tests that were left out because they are marked `#[ignore]`.
    pub ignored: u64,
    pub skips: Skips,
    /// The number of lab tests that have ended. Only they report a cluster's time and its RPCs.
    pub lab_tests: u64,
    pub time_s: f64,
    pub rpcs: u64,
    /// Reasons for `FAIL` besides failed tests, such as a process that crashed.
    pub problems: Vec<String>,
    /// The failure for which the summary prints a command to repeat it.
    pub leading_failure: Option<Failure>,
    /// Failures that are still to be printed.
    pub unprinted: Vec<Failure>,
    /// Warnings that are still to be printed.
    pub warnings: Vec<Warned>,
    pub last_passed: Option<String>,
    /// The report of the first process that has ended at its memory limit.
    pub out_of_memory: Option<OutOfMemory>,
    /// After an endless loop or a crash: the command that shows where it happens.
    pub backtrace: Option<String>,
}

impl Totals {
    /// Adds the results of later tests.
    pub fn add(&mut self, later: Totals) {
        self.passed += later.passed;
        self.failed += later.failed;
        self.unfinished += later.unfinished;
        self.ignored += later.ignored;
        self.skips.add(later.skips);
        self.lab_tests += later.lab_tests;
        self.time_s += later.time_s;
        self.rpcs += later.rpcs;
        self.problems.extend(later.problems);
        self.leading_failure = self.leading_failure.take().or(later.leading_failure);
        self.unprinted.extend(later.unprinted);
        self.warnings.extend(later.warnings);
        self.out_of_memory = self.out_of_memory.take().or(later.out_of_memory);
        self.backtrace = self.backtrace.take().or(later.backtrace);
        self.last_passed = later.last_passed.or(self.last_passed.take());
    }

    pub fn is_pass(&self) -> bool {
        self.failed == 0 && self.unfinished == 0 && self.problems.is_empty()
    }

    /// Prints the failures that were held back and then the warnings, and makes the clearest of
    /// these failures the leading one.
    pub fn report_failures(&mut self) -> Result<()> {
        failures::print(&self.unprinted, &mut io::stdout())?;
        let clearest = failures::clearest(&self.unprinted);
        write!(io::stdout(), "{}", warnings::describe(&self.warnings, clearest))?;
        if let Some(clearest) = clearest {
            self.leading_failure = Some(clearest.clone());
        }
        Ok(())
    }

    /// Turns a pass into a failure if the grader would reject the code for these `findings`, and
    /// warns of changes to the handout at `root` that the grader would ignore.
    pub fn apply_grading_rules(&mut self, findings: &[Finding], root: &Path) {
        if self.is_pass() {
            self.problems.extend(check::objection(findings));
        }
        if let Some(warning) = check::ignored_changes_warning(root) {
            println!("warning: {warning}");
        }
    }

    /// If `LAB_MAY_SKIP` is set, turns each skip that it does not list into a problem. It is always
    /// a problem if no test is left that has passed.
    pub fn apply_skip_rules(&mut self) {
        if let Ok(allowed) = std::env::var("LAB_MAY_SKIP") {
            self.problems.extend(self.skips.problems_unless_allowed(&allowed));
        }
        if self.is_pass() && self.passed == 0 {
            self.problems.push("no test has passed: all were skipped or left out".to_owned());
        }
    }

    /// Prints why tests were skipped, and then all problems.
    pub fn print_skips_and_problems(&self) {
        for line in self.skips.lines() {
            println!("{line}");
        }
        for problem in &self.problems {
            println!("FAIL {problem}");
        }
    }

    /// Prints the line that begins with `PASS` or `FAIL`.
    pub fn print_verdict(&self, with_statistics: bool) {
        let verdict = if self.is_pass() { "PASS" } else { "FAIL" };
        let Totals { passed, failed, .. } = self;
        print!("{verdict}: {passed} tests passed, {failed} failed{}", self.suffix());
        if self.lab_tests > 0 && with_statistics {
            print!("; {:.1} s of cluster time, {} RPCs", self.time_s, self.rpcs);
        }
        println!();
    }

    /// The counts that follow those of passed and failed tests, unless they are 0.
    pub fn suffix(&self) -> String {
        match self.unfinished {
            0 => self.skips.suffix(),
            count => format!(", {count} interrupted or not run{}", self.skips.suffix()),
        }
    }

    /// The run that `lab log` should show: the leading failure, a run during which the memory ran
    /// out, or else the last test that passed.
    pub fn run_to_remember(&self, args: &TestArgs) -> Option<LastRun> {
        let (test, seed) = match (&self.leading_failure, &self.out_of_memory) {
            (Some(Failure { test, runs, .. }), _) => (test.as_str(), runs.seeds.first().copied()),
            (None, Some(report)) => report.oldest_run()?,
            (None, None) => (self.last_passed.as_deref()?, None),
        };
        Some(LastRun::new(args.parts.text(), test, seed))
    }

    /// Prints the closing lines, which say what to do next.
    pub fn print_next_step(&self, args: &TestArgs) {
        if let Some(command) = &self.backtrace {
            // `lab log` is of no use here, because it would end in the same loop or crash.
            println!("see where the code loops or crashes: {command}");
            if let Some(failure) = &self.leading_failure {
                println!("repeat with: {}", failure.runs.repeat);
            }
        } else if let Some(failure) = &self.leading_failure {
            println!("{}", step_after_failure(&failure.runs));
        } else if self.is_pass()
            && let Some(step) = step_after_pass(args)
        {
            println!("{step}");
        }
    }
}

/// Points to the `todo!` that a test has reached, or to the ways to examine its failure.
fn step_after_failure(failed: &Failed) -> String {
    if failed.specificity == Specificity::Unwritten
        && let Some(location) = &failed.cause.at
    {
        return format!("next: write this part of {location}, and run the tests again");
    }

    let is_log = |file: &String| file.starts_with("log: ") && !file.starts_with("log: none");
    if !failed.files.iter().any(is_log) {
        return format!("repeat with: {}", failed.repeat);
    }
    let log = command("log", "log", &[]);
    format!("see the messages of this run: {log}\nrepeat with: {}", failed.repeat)
}

/// Suggests the next milestone, more seeds or the next part. `None` unless one part was tested in a
/// handout, without a filter.
fn step_after_pass(args: &TestArgs) -> Option<String> {
    let name = args.parts.text();
    let position = PARTS.iter().position(|part| part.name.eq_ignore_ascii_case(&name))?;
    if args.filter.is_some() || !root().join(rules::EDITABLE).exists() {
        return None;
    }

    let next_command = |option, value: u64| {
        let value = value.to_string();
        let options = [(option, value.as_str())];
        format!("next: {}", command(&format!("test-{name}"), &format!("test {name}"), &options))
    };
    if let Some(next) = args.milestone.and_then(|number| milestones::next(&name, number)) {
        return Some(next_command("milestone", next));
    }
    if args.seeds.is_some_and(|seeds| seeds >= ENOUGH_SEEDS) {
        // The course leads through the numbered labs, so `kv3a` follows no other part.
        let next = PARTS.get(position + 1).filter(|next| next.lab.parse::<u64>().is_ok())?;
        return Some(format!("next: part {} ({})", next.name.to_uppercase(), next.guide));
    }
    Some(next_command("seeds", ENOUGH_SEEDS))
}
