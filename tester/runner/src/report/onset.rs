//! Traces the *onset* of a stuck run, which is the time at which it stopped making progress.
//!
//! A call that hangs retries for a minute. That fills the trace, or makes the run too expensive to
//! trace at all, although the cause lies before the first retry. Such a run is therefore repeated
//! only until shortly after its onset:
//!
//! ```text
//!                      cause  onset                                   failure
//! the run       ├────────●──────┼─ retry ─ retry ─ retry ─ … ─ retry ───┤
//! usual trace                                          ├────────────────┤
//! this trace    ├───────────────────────┤
//! ```
//!
//! The hash of a part of a run cannot be compared with that of the whole. So the part runs twice,
//! first without tracing, and is used only if both runs agree. It has a
//! [budget](crate::budget) of its own.

use std::io;
use std::path::Path;
use std::time::Duration;

use view::explain::{Evidence, Explanation, Topic};
use view::trace::Extent;

use super::repetition::{REPLAY_ADVICE, Traced, trace};
use crate::budget::STEPS_OF_REPORT;
use crate::evidence::evidence;
use crate::finding::nanos;
use crate::outcome::Outcome;
use crate::run::{Case, RunConfig, TestOptions, run_with};
use crate::settings::Backend;

/// A run is stuck if it has made no progress for this long when it fails.
const MIN_WAIT: Duration = Duration::from_secs(5);

/// The number of the task that runs the body of the test.
const ROOT_TASK: u64 = 0;

/// How long the trace continues after the onset. The first length shows a few timeouts and
/// elections. The second is for runs in which so many callers retry that the first costs too much.
const RETRY_SPANS: [Duration; 2] = [Duration::from_secs(2), Duration::from_millis(100)];

/// The time at which a failed run got stuck, and what is known about its failure.
pub(super) struct Onset {
    time: Duration,
    pub(super) evidence: Evidence,
}

/// The result of tracing an onset.
pub(super) struct TracedOnset {
    /// Whether the events could be written.
    pub(super) written: io::Result<()>,
    /// Whether the runs with and without tracing have taken the same path.
    pub(super) is_repeatable: bool,
}

impl Onset {
    /// Takes the time from the run's first finding or, after a timeout, from what the test was
    /// waiting for. `None` if the run is not known to be stuck.
    pub(super) fn find(outcome: &Outcome, page: &view::Run) -> Option<Onset> {
        let evidence = evidence(outcome)?;
        let is_timeout = evidence.is_over_time || evidence.topics.contains(&Topic::LongestWait);
        let (time, noticed_at) = match outcome.notes().first_finding() {
            Some(finding) => (finding.stuck_since?, finding.seen_at),
            None if is_timeout => (start_of_wait(outcome, page)?, outcome.time),
            None => return None,
        };
        (noticed_at.saturating_sub(time) >= MIN_WAIT).then_some(Onset { time, evidence })
    }

    /// Whether a trace has lost the onset, or any of the steps that the check has given.
    pub(super) fn is_missing_from(&self, extent: &Extent) -> bool {
        let step_times = self.evidence.steps.iter().map(|step| step.t);
        let earliest = step_times.fold(nanos(self.time), u64::min);
        extent.lost_until.is_some_and(|lost_until| earliest <= lost_until)
    }

    /// Repeats the run `first` until shortly after the onset, and replaces the log and the trace in
    /// `folder`. Returns `None`, and leaves the files alone, if even that part is too long.
    ///
    /// # Errors
    /// If the files cannot be created.
    pub(super) fn trace(
        &self,
        case: Case<'_>,
        first: &Outcome,
        folder: &Path,
    ) -> io::Result<Option<TracedOnset>> {
        let Some(seed) = first.seed else { return Ok(None) };
        for retry_span in RETRY_SPANS {
            // Only running the part shows its cost, so skip one that is probably far too long.
            let end = self.time + retry_span;
            let estimated_cost = first.cost as f64 * end.div_duration_f64(first.time);
            if estimated_cost > STEPS_OF_REPORT as f64 {
                continue;
            }

            let options = &TestOptions { stops_at: Some(end), ..case.options.clone() };
            let untraced = run_with(Backend::Sim, seed, options, RunConfig::default(), case.body);
            let traced =
                trace(Case { options, ..case }, &untraced, folder, Some(nanos(self.time)))?;
            let Some(Traced { outcome, extent, written }) = traced else { continue };

            let budget = first.run.report_budget();
            budget.retract_omissions(REPLAY_ADVICE);
            budget.ran_out(describe_omission(&extent, end));
            let is_repeatable = outcome.trace_hash == untraced.trace_hash;
            return Ok(Some(TracedOnset { written, is_repeatable }));
        }
        Ok(None)
    }

    /// Completes the explanation of the onset with that of the run's `ending`. If the check has
    /// given steps, both stories consist mostly of those, so one is enough.
    pub(super) fn add_ending(
        &self,
        mut explanation: Explanation,
        ending: Explanation,
    ) -> Explanation {
        explanation.clue = ending.clue;
        if self.evidence.steps.is_empty() || explanation.story.is_none() {
            explanation.lines.extend(ending.lines);
        }
        explanation
    }
}

/// When a run that has timed out began to wait, which is the call of the oldest unanswered
/// operation on its `page`. A test without a history, such as one of rsm, has the last wait of its
/// own task instead. If that task polls, the time is that of the test's last fault or check.
fn start_of_wait(outcome: &Outcome, page: &view::Run) -> Option<Duration> {
    let unanswered = page.ops.iter().filter(|op| op.returned.is_none());
    if let Some(called_at) = unanswered.map(|op| op.call).min() {
        return Some(Duration::from_nanos(called_at));
    }

    let is_long_ago = |time: &Duration| *time + MIN_WAIT <= outcome.time;
    let root = outcome.failure.as_ref()?.tasks.iter().find(|task| task.number == ROOT_TASK)?;
    if is_long_ago(&root.since) {
        return Some(root.since);
    }
    let annotated = page.annotations.iter().map(|item| Duration::from_nanos(item.start));
    annotated.filter(is_long_ago).max()
}

/// Says which part the log has of a run that was cut short at `end`.
fn describe_omission(extent: &Extent, end: Duration) -> String {
    let from = extent.lost_until.map_or(Duration::ZERO, Duration::from_nanos).as_secs_f64();
    let to = extent.ends_at.map_or(end, Duration::from_nanos).as_secs_f64();
    format!("the log covers only {from:.1} to {to:.1} s, when the run got stuck ({REPLAY_ADVICE})")
}
