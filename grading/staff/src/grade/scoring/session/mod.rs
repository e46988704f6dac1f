//! Executes the runs of one test, where a *run* is one execution under one seed.
//!
//! Starting a sandbox is slow, so one [`Process`] executes run after run. It is replaced after a
//! run that has failed, and before it comes near its CPU limit.

mod child;
mod output;
mod process;

use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::Result;
use lab::binaries::Test;
use runner::protocol::RunRecord;
use serde::{Deserialize, Serialize};

use super::sandbox::{Limits, Sandbox};
pub use child::wait;
use output::KEPT_BYTES;
use process::{Exit, Failure, PROCESS_CPU_S, Process};

/// Once this many runs of a test have had to be killed, its other runs are skipped. Otherwise one
/// submission could take days of CPU time.
const MAX_KILLED_RUNS: u32 = 5;

/// The cause of a failure in which a run has exceeded its CPU limit.
const OUT_OF_CPU: &str = "CPU time";
/// The cause of a failure in which the process has been silent for too long.
const NO_ANSWER: &str = "no answer";
/// The causes of runs that had to be killed. The simulator itself reports the first two.
const KILLED_CAUSES: [&str; 4] = ["runaway", "livelock", OUT_OF_CPU, NO_ANSWER];

/// The parameters of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RunSpec {
    pub seed: u64,
    /// Whether students know the seed.
    pub public: bool,
    /// Whether the run is repeated, to detect nondeterminism.
    pub twice: bool,
}

/// The result of a run. The fields are keys of `report.json`, so they keep their names.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Graded {
    #[serde(flatten)]
    pub spec: RunSpec,
    /// `pass`, `fail` or `inconclusive`.
    pub verdict: String,
    /// Identifies the cause of a failure, so that runs can be grouped by it. Empty for a pass.
    pub cause: String,
    /// The first line of the failure's message. It may contain a secret seed.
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
    /// The result of a run for which the process has sent no valid record.
    fn failed(spec: RunSpec, failure: Failure) -> Graded {
        let Failure { cause, what } = failure;
        Graded { spec, verdict: "fail".to_owned(), cause, what, ..Graded::default() }
    }

    /// The result that the process has reported. A failure is identified by its kind and location.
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

    fn not_run(spec: RunSpec) -> Graded {
        let message = format!("{MAX_KILLED_RUNS} other runs of this test had to be killed");
        Graded::failed(spec, Failure::new("not run", message))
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
        KILLED_CAUSES.contains(&self.cause.as_str())
    }
}

/// The results of consecutive runs of a test.
#[derive(Default)]
pub struct SessionOutput {
    pub runs: Vec<Graded>,
    /// What the runs have printed, truncated.
    pub printed: Vec<u8>,
}

/// Executes `specs` in as many processes as it takes, and returns a result for each. `killed`
/// counts the runs of this test that had to be killed, including those of other workers.
pub fn run(
    test: &Test,
    specs: &[RunSpec],
    sandbox: &Sandbox,
    limits: &Limits,
    killed: &AtomicU32,
) -> Result<SessionOutput> {
    let mut output = SessionOutput::default();
    while output.runs.len() < specs.len() {
        let remaining = &specs[output.runs.len()..];
        if killed.load(Ordering::SeqCst) >= MAX_KILLED_RUNS {
            output.runs.extend(remaining.iter().copied().map(Graded::not_run));
            break;
        }

        let process = Process::start(test, sandbox, limits)?;
        let SessionOutput { runs, printed } = run_in_process(process, test, remaining);
        if runs.last().is_some_and(Graded::was_killed) {
            killed.fetch_add(1, Ordering::SeqCst);
        }
        output.runs.extend(runs);
        if output.printed.len() < KEPT_BYTES {
            output.printed.extend(printed);
        }
    }
    Ok(output)
}

/// Executes runs until one fails or the process has used its CPU time, and then ends the process.
/// Returns at least one result, so the caller always makes progress.
fn run_in_process(mut process: Process, test: &Test, specs: &[RunSpec]) -> SessionOutput {
    let mut runs = Vec::new();
    let mut cpu_s = 0.0;
    for &spec in specs {
        let result = match process.execute(test, spec) {
            Ok(result) => result,
            Err(interruption) => {
                let Exit { failure, printed } = process.finish(Err(interruption));
                runs.extend(failure.map(|failure| Graded::failed(spec, failure)));
                return SessionOutput { runs, printed };
            }
        };

        cpu_s += result.cpu_s;
        // A failed run may have left state behind that would affect the next one.
        let is_last = !result.is_pass() || cpu_s > PROCESS_CPU_S as f64;
        runs.push(result);
        if is_last {
            break;
        }
    }

    // If a process does not exit cleanly, its last run fails.
    let shutdown = process.shut_down();
    let Exit { failure, printed } = process.finish(shutdown);
    if let Some(failure) = failure
        && let Some(last) = runs.last_mut()
        && last.is_pass()
    {
        *last = Graded::failed(last.spec, failure);
    }
    SessionOutput { runs, printed }
}
