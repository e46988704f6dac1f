//! The result of one run of a test's body.
//!
//! A failed run is a value and not a panic, because the runner goes on to repeat it, compare it
//! with other runs, and write its report.
//!
//! The public fields of an [`Outcome`] are for tests and tools, and the private ones are the raw
//! material of the report. That includes *findings*, the broken rules that a test notices before
//! any of its checks fails. A run on OS threads cannot be repeated, so it has no seed, trace hash
//! or events.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use labrt::sim::FailureKind;

use crate::cause::Cause;
use crate::evidence::HeldLock;
use crate::finding::{HINT, Notes, Warning};
use crate::protocol::RunRecord;
use crate::record::Run;
use crate::settings::Backend;
use crate::test_id::TestId;
use crate::wording::Stopped;

/// The message of raft-core's assertion against voting twice in a term, which a learner's rules can
/// fail. That crate knows nothing of tests, so it cannot say that this concerns safety.
const SECOND_VOTE: &str = "second vote in T";

/// A run that makes no progress is still worth repeating if it was stopped sooner than this.
const HANG_WALL_TIME: Duration = Duration::from_secs(2);

/// What the checks of a run have concluded.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Verdict {
    /// All checks passed.
    Pass,
    /// A check failed. The text is the report.
    Fail(String),
    /// The test has no verdict, for this reason. This is never a pass.
    Inconclusive(String),
}

impl Verdict {
    pub fn is_pass(&self) -> bool {
        matches!(self, Verdict::Pass)
    }

    /// `pass`, `fail` or `inconclusive`.
    pub fn word(&self) -> &'static str {
        match self {
            Verdict::Pass => "pass",
            Verdict::Fail(_) => "fail",
            Verdict::Inconclusive(_) => "inconclusive",
        }
    }

    /// The report; empty for a pass.
    pub fn report(&self) -> &str {
        match self {
            Verdict::Pass => "",
            Verdict::Fail(report) | Verdict::Inconclusive(report) => report,
        }
    }

    pub(crate) fn first_line(&self) -> Option<&str> {
        self.report().lines().next()
    }
}

/// The outcome of one run: its verdict, its output and its statistics.
#[derive(Clone)]
#[non_exhaustive]
#[must_use = "a failed run is a value, not a panic"]
pub struct Outcome {
    /// Pass, fail or inconclusive.
    pub verdict: Verdict,
    /// Why checks were [skipped](crate::skip_check). The verdict covers only the other checks.
    #[doc(hidden)] // for our own tests
    pub skips: BTreeSet<String>,
    /// The back end of the run.
    pub backend: Backend,
    /// The kind of failure that stopped the run, if any. On threads, only a hang stops a run.
    ///
    /// `None` does not imply a pass, because a check can fail without stopping the body. If a
    /// simulated run fails only because it has recorded a violation, the kind is `Breach`.
    pub kind: Option<FailureKind>,
    /// The cause of the failure; `None` if the run passed.
    pub cause: Option<Cause>,
    /// The seed; `None` on threads, where a seed has no effect.
    pub seed: Option<u64>,
    /// The lines that the test has printed.
    pub output: String,
    /// Duration on the clock of the run.
    pub time: Duration,
    /// Duration on the wall clock.
    pub wall: Duration,
    /// CPU time, if the system measures it. Simulated runs only.
    pub cpu: Option<Duration>,
    /// RPCs of all clusters of the run. They are counted when a cluster ends, so a failed run may
    /// have made more.
    pub rpcs: u64,
    /// Bytes of these RPCs.
    pub bytes: u64,
    /// Operations that clients have finished.
    pub ops: u64,
    /// Hash over all steps of a simulated run. Runs with equal hashes are equal.
    pub trace_hash: Option<u64>,
    /// The number of context switches in a simulated run.
    pub switches: u64,
    /// The [coverage points](labrt::mark) that the code of the run has declared, each with its
    /// count. On threads, runs that overlap in time are counted together.
    pub marks: BTreeMap<&'static str, u64>,

    /// What the test has recorded while it ran.
    pub(crate) run: Arc<Run>,
    /// The warnings that the output or the report ends with.
    pub(crate) warnings: Vec<Warning>,
    /// The failure in one line, for the grader. Unlike the report, it never begins with a finding.
    pub(crate) failed_check: Option<String>,
    /// Whether the run has reached a `todo!`.
    pub(crate) is_unwritten: bool,
    /// Whether a check of the test or a `todo!` has stopped the run, rather than another panic.
    pub(crate) is_check: bool,
    /// The lock on which the run seems to be stuck.
    pub(crate) held_lock: Option<HeldLock>,
    /// The cost of repeating the run, in steps of a [`ReportBudget`](crate::ReportBudget).
    pub(crate) cost: u64,
    /// Whether the run may have [polled](labrt::sim::look_between_steps) its nodes between steps.
    pub(crate) has_polled: bool,
    /// The failure that stopped a simulated run, with all details.
    pub(crate) failure: Option<Arc<labrt::sim::Failure>>,
    /// Every event, if events were to be kept.
    pub(crate) events: Arc<Vec<labrt::sim::Event>>,
}

impl std::fmt::Debug for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Outcome")
            .field("verdict", &self.verdict)
            .field("seed", &self.seed)
            .field("output", &self.output)
            .finish_non_exhaustive()
    }
}

impl Outcome {
    /// The name of the run within its test: the seed, or `threads`.
    pub(crate) fn name(&self) -> String {
        self.seed.map_or_else(|| Backend::Threads.to_string(), |seed| seed.to_string())
    }

    /// Whether the run was stopped because it burned seconds of CPU time without making progress.
    /// Repeating it would take just as long.
    pub(crate) fn is_hung(&self) -> bool {
        matches!(self.kind, Some(FailureKind::Runaway | FailureKind::Livelock))
            && self.wall >= HANG_WALL_TIME
    }

    /// Whether the run may have left a thread behind: a task that never yields, or on threads
    /// anything that hangs.
    pub(crate) fn may_still_be_running(&self) -> bool {
        match self.backend {
            Backend::Sim => self.kind == Some(FailureKind::Runaway),
            Backend::Threads => self.kind.is_some(),
        }
    }

    /// The failure that has stopped a simulated run.
    pub(crate) fn stopped(&self) -> Option<Stopped<'_>> {
        let held_lock = self.held_lock.as_ref().map(|lock| lock.text.as_str());
        Some(Stopped { failure: self.failure.as_deref()?, is_check: self.is_check, held_lock })
    }

    /// The findings and hints of the run.
    pub(crate) fn notes(&self) -> Notes {
        self.run.record.lock().notes.clone()
    }

    /// The directory for the files of this run.
    pub(crate) fn folder(&self, test: &TestId) -> PathBuf {
        crate::target::folder_of(test.name(), &self.name())
    }

    /// Whether the run has failed, and has broken a safety rule: in the check that has ended it, in
    /// a violation that it has recorded on the way, or in an answer that it had not checked yet.
    #[doc(hidden)]
    pub fn broke_safety(&self) -> bool {
        let Verdict::Fail(report) = &self.verdict else { return false };
        let record = self.run.record.lock();
        if record.notes.safety_violation().is_some() || record.notes.wrong_answer_line().is_some() {
            return true;
        }
        if let Some(declared_by_check) = record.concerns_safety {
            return declared_by_check;
        }

        let has_broken_invariant =
            self.failure.as_ref().is_some_and(|failure| failure.kind == FailureKind::Breach);
        let has_voted_twice = self.failed_check.as_ref().unwrap_or(report).contains(SECOND_VOTE);
        has_broken_invariant || has_voted_twice
    }

    /// A line about the failure, followed by any wrong answer that the failure has hidden.
    pub(crate) fn with_wrong_answer(&self, failure: &str) -> String {
        match self.run.record.lock().notes.wrong_answer_line() {
            Some(wrong_answer) => format!("{failure}; {wrong_answer}"),
            None => failure.to_owned(),
        }
    }

    /// The summary that tools get as JSON. The fields about a second run are left empty.
    pub(crate) fn to_run_record(&self, test: &TestId) -> RunRecord {
        let reached = self.marks.iter().filter(|(_, count)| **count > 0);
        let hints = self.verdict.report().lines().filter_map(|line| line.strip_prefix(HINT));
        RunRecord {
            test: test.name().to_owned(),
            package: test.package().to_owned(),
            backend: self.backend,
            seed: self.seed,
            verdict: self.verdict.word().to_owned(),
            skipped: self.skips.iter().cloned().collect(),
            kind: self.kind.map(|kind| kind.to_string()),
            at: self.cause.as_ref().and_then(|cause| cause.at.clone()),
            what: self.verdict.first_line().map(|line| self.with_wrong_answer(line)),
            broke_safety: self.broke_safety(),
            hints: hints.map(str::to_owned).collect(),
            twice: false,
            divergence: None,
            virtual_s: self.trace_hash.map(|_| self.time.as_secs_f64()),
            wall_s: self.wall.as_secs_f64(),
            cpu_s: self.cpu.map(|cpu| cpu.as_secs_f64()),
            rpcs: self.rpcs,
            bytes: self.bytes,
            ops: self.ops,
            trace_hash: self.trace_hash.map(|hash| format!("{hash:016x}")),
            switches: self.switches,
            marks: reached.map(|(name, count)| ((*name).to_owned(), *count)).collect(),
        }
    }
}

/// A failed run, for the [actions](crate::Run::on_failure) after a failure.
#[non_exhaustive]
pub struct FailedRun<'a> {
    pub test: &'a TestId,
    pub outcome: &'a Outcome,
    pub folder: &'a Path,
    /// Whether the run got its input from its options or a file.
    pub input_given: bool,
    /// The time limit for shrinking the input: see [`Settings::shrink`](crate::Settings::shrink).
    pub shrink: Option<Duration>,
    pub(crate) rerun: &'a dyn Fn(u64, &str) -> Outcome,
}

impl FailedRun<'_> {
    /// Runs the same body in simulation under another seed, with another input.
    pub fn rerun(&self, seed: u64, input: &str) -> Outcome {
        (self.rerun)(seed, input)
    }
}
