//! Reaches the verdict of a run that has ended, on either back end.
//!
//! A run passes unless it has a [`Problem`]. If it has several, the first in this list counts:
//!
//! 1. The back end has seen the body panic, hang or leak tasks.
//! 2. A check has failed without ending the body ([`Run::fail`]).
//! 3. The test has recorded a violation ([`Run::record_violation`]).
//!
//! The report of a problem also includes the test's *findings*, which are the broken rules that it
//! has noticed on the way. A failure may keep a test from checking the answers of its clients, so
//! that is [made up for](Run::check_answers_on_failure) here.

use std::sync::Arc;
use std::time::Duration;

use labrt::sim::{Event, Failure, FailureKind};

use crate::cause::Cause;
use crate::evidence::{HeldLock, held_lock};
use crate::finding::Warning;
use crate::outcome::{Outcome, Verdict};
use crate::record::{Record, Run, Totals};
use crate::settings::Backend;
use crate::wording::{MANY_TASKS, Stopped, is_in_test, task_lines};

/// The standard library's message for `todo!`. Only this text distinguishes it from other panics.
const TODO_MESSAGE: &str = "not yet implemented";

/// How a run has ended, as far as its back end knows.
pub(super) struct Ending {
    pub(super) backend: Backend,
    /// Why the body did not return, or that it has leaked tasks.
    pub(super) problem: Option<Problem>,
    /// The kind of failure for which the back end has stopped the run, if it has.
    pub(super) stopped_by: Option<FailureKind>,
    /// The duration on the clock of the run.
    pub(super) time: Duration,
    /// The duration on the wall clock.
    pub(super) wall: Duration,
    pub(super) simulation: SimulationDetails,
}

/// The fields of an [`Outcome`] that only a simulation supplies. On threads they are empty.
#[derive(Default)]
pub(super) struct SimulationDetails {
    pub(super) failure: Option<Arc<Failure>>,
    pub(super) trace_hash: Option<u64>,
    pub(super) switches: u64,
    pub(super) cost: u64,
    pub(super) has_polled: bool,
    pub(super) events: Vec<Event>,
}

/// Combines the ending of a run with what the test has recorded.
pub(super) fn conclude(run: &Arc<Run>, ending: Ending) -> Outcome {
    let Ending { backend, problem, stopped_by, time, wall, simulation } = ending;
    let body_problem = problem_of_body(run, problem);
    if body_problem.is_some() && run.record.lock().inconclusive.is_none() {
        run.check_answers();
    }

    let Totals { rpcs, bytes, ops } = run.totals();
    let record = run.record.lock();

    let violation = Problem::from_violation(&record).filter(|_| body_problem.is_none());
    // On threads, only a hang has a kind.
    let is_breach = violation.is_some() && backend == Backend::Sim;
    let kind = stopped_by.or(is_breach.then_some(FailureKind::Breach));

    let problem = body_problem.or(violation);
    let diagnosis = problem.as_ref().map(|problem| problem.diagnose(&record)).unwrap_or_default();
    let verdict =
        problem.as_ref().map_or(Verdict::Pass, |problem| problem.verdict(&record, &diagnosis));

    let warnings = match verdict {
        Verdict::Fail(_) => record.notes.warnings_of_failure(),
        _ => record.notes.warnings_without_failure(),
    };

    Outcome {
        output: output_with_warnings(&record, &verdict, &warnings),
        warnings,
        verdict,
        kind,
        cause: problem.map(|problem| problem.into_cause(&record)),
        failed_check: diagnosis.failed_check,
        is_unwritten: diagnosis.is_unwritten,
        is_check: diagnosis.is_check,
        held_lock: diagnosis.held_lock,

        run: Arc::clone(run),
        backend,
        seed: run.seed(),
        time,
        wall,
        rpcs,
        bytes,
        ops,
        cpu: record.cpu,
        marks: record.marks.clone(),
        skips: record.skips.clone(),

        failure: simulation.failure,
        trace_hash: simulation.trace_hash,
        switches: simulation.switches,
        cost: simulation.cost,
        has_polled: simulation.has_polled,
        events: Arc::new(simulation.events),
    }
}

/// The problem that the back end has seen, or else the checks that have failed.
fn problem_of_body(run: &Run, seen_by_backend: Option<Problem>) -> Option<Problem> {
    // A test that skips itself ends by unwinding, which looks like a panic to the back end.
    if run.record.lock().is_abandoned {
        return None;
    }
    seen_by_backend.or_else(|| Problem::from_failed_checks(run))
}

/// What the test has printed. Its warnings follow, unless a failure report has them.
fn output_with_warnings(record: &Record, verdict: &Verdict, warnings: &[Warning]) -> String {
    let mut output = record.output.clone();
    if !matches!(verdict, Verdict::Fail(_)) {
        output.extend(warnings.iter().map(|warning| format!("{}\n", warning.line)));
    }
    output
}

/// Why a run has not passed.
pub(super) struct Problem {
    cause: Cause,
    /// The report, without findings and hints.
    text: String,
    /// The details, if the simulator has stopped the run.
    failure: Option<Arc<Failure>>,
}

/// The properties of a problem on which the wording of its report depends.
#[derive(Default)]
struct Diagnosis {
    /// The first line of the problem, for the grader. An inconclusive run has none.
    failed_check: Option<String>,
    /// Whether the run has reached a `todo!`.
    is_unwritten: bool,
    /// Whether a check of the test or a `todo!` has stopped the run, rather than another panic.
    is_check: bool,
    /// The lock on which the run seems to be stuck.
    held_lock: Option<HeldLock>,
}

impl Problem {
    /// `at` is the source line of the failure or the name of the broken rule, if there is one.
    pub(super) fn new(kind: impl ToString, at: Option<String>, text: String) -> Problem {
        Problem { cause: Cause { kind: kind.to_string(), at }, text, failure: None }
    }

    pub(super) fn from_failure(failure: &Arc<Failure>) -> Problem {
        let problem = Problem::new(failure.kind, failure.cause.clone(), failure.to_string());
        Problem { failure: Some(Arc::clone(failure)), ..problem }
    }

    fn from_failed_checks(run: &Run) -> Option<Problem> {
        if !run.has_failed() {
            return None;
        }
        let at = run.record.lock().failed_at.clone();
        Some(Problem::new("check", at, run.failures()))
    }

    fn from_violation(record: &Record) -> Option<Problem> {
        let violation = record.notes.violation()?;
        let rule = violation.rule.to_owned();
        Some(Problem::new(FailureKind::Breach, Some(rule), violation.to_string()))
    }

    fn diagnose(&self, record: &Record) -> Diagnosis {
        let first_line = self.text.lines().next();
        let failed_check = first_line.filter(|_| record.inconclusive.is_none()).map(str::to_owned);
        let is_unwritten = first_line.is_some_and(|line| line.contains(TODO_MESSAGE));

        let failure = self.failure.as_deref();
        let panic_place = failure.and_then(|failure| failure.observation.place.as_ref());
        let is_check = panic_place.is_some_and(|place| {
            is_unwritten || record.failed_at.as_ref() == Some(place) || is_in_test(place)
        });

        // Missing code or a broken rule explains a failure better than a lock does.
        let is_explained = is_unwritten || record.notes.first_finding().is_some();
        let held_lock = if is_explained { None } else { failure.and_then(held_lock) };

        Diagnosis { failed_check, is_unwritten, is_check, held_lock }
    }

    /// A failure with its report, unless the test has declared itself inconclusive.
    fn verdict(&self, record: &Record, diagnosis: &Diagnosis) -> Verdict {
        if let Some(reason) = &record.inconclusive {
            return Verdict::Inconclusive(view::text::escaped(reason));
        }

        let lines = match &self.failure {
            Some(failure) => {
                let held_lock = diagnosis.held_lock.as_ref().map(|lock| lock.text.as_str());
                let stopped = Stopped { failure, is_check: diagnosis.is_check, held_lock };
                stopped.lines(&record.notes, None, task_lines(&failure.tasks, MANY_TASKS))
            }
            None => record.notes.report(self.text.lines().map(str::to_owned)),
        };
        Verdict::Fail(lines.join("\n"))
    }

    /// The cause by which this run is grouped with others.
    fn into_cause(self, record: &Record) -> Cause {
        match record.inconclusive {
            Some(_) => Cause { kind: "inconclusive".to_owned(), at: record.failed_at.clone() },
            None => self.cause,
        }
    }
}
