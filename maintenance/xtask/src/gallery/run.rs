//! Runs a lab test, and finds out how it has ended.
//!
//! [`Runs`] collects the short results that `lab`'s workers send. [`failure_of`] runs a test on its
//! own instead, which is slower but yields the full report that a learner would see.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Result;
use lab::binaries::Test;
use lab::drive::{Listener, Outcome};
use lab::worker::report_key;
use runner::Failed;
use runner::protocol::Line;

/// A test that runs on its own is killed after this time.
const REPORT_TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The name and the value of an environment variable.
pub type Variable = (&'static str, String);

/// The variable that selects the rules of the paper alone.
pub fn paper_rules() -> Variable {
    ("LAB_RULES", "paper".to_owned())
}

/// One run of a test.
pub struct Run {
    pub cpu_s: f64,
    /// The simulator's task switches: a measure of work that is the same on every machine.
    pub switches: u64,
    /// `None` if the run has passed.
    pub failure: Option<Failure>,
}

#[derive(Default)]
pub struct Failure {
    /// For example `time limit`.
    pub kind: String,
    /// The first line of the report.
    pub what: String,
    pub hints: Vec<String>,
    /// Whether it counts as a violation of safety.
    pub broke_safety: bool,
}

impl Run {
    pub fn from_outcome(outcome: Outcome) -> Run {
        let run = outcome.run;
        let cpu_s = run.cpu_s.unwrap_or(run.wall_s);
        let switches = run.switches;
        if run.verdict == "pass" {
            return Run { cpu_s, switches, failure: None };
        }

        let kind = run.kind.unwrap_or(run.verdict);
        let what = run.what.unwrap_or_default();
        let failure = Failure { kind, what, hints: run.hints, broke_safety: run.broke_safety };
        Run { cpu_s, switches, failure: Some(failure) }
    }
}

/// Collects all runs, in the order in which they end.
#[derive(Default)]
pub struct Runs {
    pub finished: Vec<(Test, Run)>,
}

impl Runs {
    pub fn all_passed(&self) -> bool {
        self.finished.iter().all(|(_, run)| run.failure.is_none())
    }
}

impl Listener for Runs {
    fn run(&mut self, test: &Test, _seed: u64, outcome: Outcome) {
        self.finished.push((test.clone(), Run::from_outcome(outcome)));
    }
}

/// Runs the command of a test, and returns its failure. `None` if the test passes, ends its
/// process, or is still running after a minute.
pub fn failure_of(mut command: Command) -> Result<Option<Failed>> {
    let key = report_key();
    let output = tempfile::NamedTempFile::new()?;
    command.env("LAB_REPORT", &key).stdout(output.reopen()?).stderr(Stdio::null());

    let began = labrt::now();
    let mut child = command.spawn()?;
    while child.try_wait()?.is_none() {
        if began.elapsed() > REPORT_TIMEOUT {
            child.kill()?;
        }
        labrt::sleep(POLL_INTERVAL);
    }

    let output = std::fs::read(&output)?;
    Ok(String::from_utf8_lossy(&output).lines().find_map(|line| match Line::parse(&key, line)? {
        Line::TestEnded { failures, .. } => failures.into_iter().next(),
        _ => None,
    }))
}
