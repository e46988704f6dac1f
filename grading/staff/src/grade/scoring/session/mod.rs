//! Executes the runs of one test, where a *run* is one execution under one seed.
//!
//! Starting a sandbox is slow, so one [`Process`] executes run after run. It is replaced after a
//! run that has failed, and before it comes near its CPU limit.

mod output;
mod process;

use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::Result;
use lab::binaries::Test;
use runner::protocol::RunRecord;
use serde::{Deserialize, Serialize};

use super::sandbox::{Limits, Sandbox};
use output::KEPT_BYTES;
pub use process::wait;
use process::{Exit, Failure, PROCESS_CPU_S, Process};

/// Once this many runs of a test have had to be killed, its other runs are skipped. Otherwise one
/// submission could take days of CPU time.
const MAX_KILLED_RUNS: u32 = 5;

/// The parameters of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RunSpec {
    pub seed: u64,
    /// Whether students know the seed.
    pub public: bool,
    /// Whether the run is repeated, to detect nondeterminism.
    pub twice: bool,
}

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Graded {
    #[serde(flatten)]
    pub spec: RunSpec,
    /// `pass`, `fail` or `inconclusive`.
    pub verdict: String,
    /// Identifies the cause of a failure, so that runs can be grouped by it. Empty for a pass.
    pub cause: String,
    /// First line of the report.
    pub what: String,
    /// Whether a second run with the same seed took another path.
    pub unrepeatable: bool,
    /// Whether it violated safety, for example with wrong data or a second leader.
    #[serde(default)]
    pub broke_safety: bool,
    /// Why checks were skipped. The verdict covers only the other checks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
    pub cpu_s: f64,
}

impl Graded {
    fn failed(spec: RunSpec, failure: Failure) -> Graded {
        let Failure { cause, what } = failure;
        Graded { spec, verdict: "fail".to_owned(), cause, what, ..Graded::default() }
    }

    fn new(spec: RunSpec, record: RunRecord) -> Graded {
        let kind = record.kind.unwrap_or_else(|| "check".to_owned());
        let what = record.what.unwrap_or_default();
        let cause = match (record.verdict.as_str(), record.at) {
            ("pass", _) => String::new(),
            (_, Some(at)) => format!("{kind}: {at}"),
            (_, None) => kind,
        };
        Graded {
            spec,
            broke_safety: record.broke_safety,
            verdict: record.verdict,
            skipped: record.skipped,
            cause,
            unrepeatable: record.divergence.is_some(),
            what: if what.is_empty() { record.divergence.unwrap_or_default() } else { what },
            cpu_s: record.cpu_s.unwrap_or(record.wall_s),
        }
    }

    pub fn is_pass(&self) -> bool {
        self.verdict == "pass"
    }

    /// The first line of the report, without a seed that students must not know.
    pub fn message_for_student(&self) -> String {
        match self.spec {
            RunSpec { public: true, .. } => self.what.clone(),
            RunSpec { seed, .. } => self.what.replace(&seed.to_string(), "secret"),
        }
    }

    fn was_killed(&self) -> bool {
        ["runaway", "livelock", "CPU time", "no answer"].contains(&self.cause.as_str())
    }
}

/// Executes the runs of a test in as many processes as it takes, and returns a result for each run
/// together with the truncated output. `killed` counts the runs of this test that had to be killed.
pub fn run(
    test: &Test,
    runs: &[RunSpec],
    sandbox: &Sandbox,
    limits: &Limits,
    killed: &AtomicU32,
) -> Result<(Vec<Graded>, Vec<u8>)> {
    let mut results: Vec<Graded> = Vec::new();
    let mut printed = Vec::new();
    while results.len() < runs.len() {
        if killed.load(Ordering::SeqCst) >= MAX_KILLED_RUNS {
            let what = format!("{MAX_KILLED_RUNS} other runs of this test had to be killed");
            for spec in &runs[results.len()..] {
                results.push(Graded::failed(*spec, Failure::new("not run", &what)));
            }
            break;
        }

        let process = Process::start(test, sandbox, limits)?;
        let output = run_in_process(process, test, &runs[results.len()..], &mut results);
        if results.last().is_some_and(Graded::was_killed) {
            killed.fetch_add(1, Ordering::SeqCst);
        }
        if printed.len() < KEPT_BYTES {
            printed.extend(output);
        }
    }
    Ok((results, printed))
}

/// Executes runs until one fails or the process has used its CPU time, and then ends the process.
/// Adds at least one result to `results`, and returns the output.
fn run_in_process(
    mut process: Process,
    test: &Test,
    specs: &[RunSpec],
    results: &mut Vec<Graded>,
) -> Vec<u8> {
    let mut cpu_s = 0.0;
    for &spec in specs {
        let graded = match process.execute(test, spec) {
            Ok(graded) => graded,
            Err(interruption) => {
                let Exit { failure, printed } = process.finish(Err(interruption));
                results.extend(failure.map(|failure| Graded::failed(spec, failure)));
                return printed;
            }
        };

        cpu_s += graded.cpu_s;
        // A run that was stopped may have left something behind.
        let is_last = !graded.is_pass() || cpu_s > PROCESS_CPU_S as f64;
        results.push(graded);
        if is_last {
            break;
        }
    }

    // If a process does not exit cleanly, its last run fails.
    let shutdown = process.shut_down();
    let Exit { failure, printed } = process.finish(shutdown);
    if let Some(failure) = failure
        && let Some(last) = results.last_mut()
        && last.is_pass()
    {
        *last = Graded::failed(last.spec, failure);
    }
    printed
}
