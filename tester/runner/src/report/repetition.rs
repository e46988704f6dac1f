//! Repeats a run with tracing, and checks that it takes the same path.
//!
//! The path must be the same, because tracing never waits and uses no random numbers. Lists of
//! events are large, so the hashes of the two runs are compared first. Only if they differ is the
//! run repeated again, with its events kept, to show the user where the code is not deterministic.
//!
//! The traced run also [polls](labrt::sim::look_between_steps) its servers between steps, so it may
//! have further findings for the report. If polling changes the course of the run, the run is
//! repeated without polling.
//!
//! All runs are charged to the [budget](crate::budget) of the first run's report. A replay goes on
//! when that has run out, because the user has asked for everything.

use std::io;
use std::path::Path;
use std::sync::Arc;

use labrt::sim::Divergence;
use view::trace::{Extent, Writer};

use crate::budget::{MIN_EVENTS, ReportBudget, STEPS_PER_EVENT};
use crate::outcome::Outcome;
use crate::run::{Case, RunConfig, run_with};
use crate::settings::{Backend, Mode};

/// What the user can do if the budget has not been enough for the trace.
pub(super) const REPLAY_ADVICE: &str = "LAB_REPLAY=1 writes everything";

/// The conclusion if two runs have differed, but the first difference cannot be shown.
pub(super) const NOT_DETERMINISTIC: &str =
    "The code under test is not deterministic: see docs/testing/simulator-rules.md";

/// The number of runs after which the search for a difference gives up.
const MAX_COMPARED_RUNS: usize = 4;

/// A run that was repeated with tracing.
pub(super) struct Traced {
    pub(super) outcome: Outcome,
    /// The part of its events that the files have.
    pub(super) extent: Extent,
    /// Whether these events could be written.
    pub(super) written: io::Result<()>,
}

/// Repeats a run, and writes its events into `folder`. If the budget does not allow all of them, it
/// writes those up to the time `focus`, in nanoseconds. Returns `None` if the run cannot be
/// repeated: it ran on threads, it hung, or it costs more than the budget has left.
///
/// # Errors
/// If the files cannot be created.
pub(super) fn trace(
    case: Case<'_>,
    first: &Outcome,
    folder: &Path,
    focus: Option<u64>,
) -> io::Result<Option<Traced>> {
    let Some(seed) = first.seed else { return Ok(None) };
    if first.is_hung() {
        return Ok(None);
    }
    let budget = first.run.report_budget();
    let cost_with_tracing = 2 * first.cost;
    if !is_replay(case) && !budget.try_spend(cost_with_tracing) {
        budget.ran_out(format!("the run is too long to repeat with tracing ({REPLAY_ADVICE})"));
        return Ok(None);
    }

    let tracer = Tracer { case, seed, folder, focus, max_events: affordable_events(first) };
    let polled = tracer.run(RunConfig { polls_nodes: true, ..RunConfig::default() })?;
    let may_be_disturbed =
        polled.outcome.has_polled && polled.outcome.trace_hash != first.trace_hash;
    let Attempt { outcome, writer } = if may_be_disturbed {
        budget.spend(cost_with_tracing);
        drop(polled); // closes the files before they are created again
        tracer.run(RunConfig::default())?
    } else {
        polled
    };

    let extent = writer.extent();
    charge_for_events(&budget, &extent);
    Ok(Some(Traced { outcome, extent, written: writer.finish() }))
}

/// The run that [`trace`] repeats, and which of its events go where.
struct Tracer<'a> {
    case: Case<'a>,
    seed: u64,
    folder: &'a Path,
    focus: Option<u64>,
    max_events: usize,
}

/// A traced run whose files are not finished yet, because it may still be discarded.
struct Attempt {
    outcome: Outcome,
    writer: Arc<Writer>,
}

impl Tracer<'_> {
    /// Executes the run once, replacing the files of any earlier attempt.
    fn run(&self, config: RunConfig) -> io::Result<Attempt> {
        let writer = Arc::new(if is_replay(self.case) {
            Writer::create(self.folder)?
        } else {
            Writer::with_limit(self.folder, self.max_events, self.focus)?
        });
        let config = RunConfig { listener: Some(Arc::clone(&writer) as _), ..config };
        let outcome = run_with(Backend::Sim, self.seed, self.case.options, config, self.case.body);
        Ok(Attempt { outcome, writer })
    }
}

/// Charges the budget for the events that were kept, and tells the user if any were left out.
fn charge_for_events(budget: &ReportBudget, extent: &Extent) {
    budget.spend(extent.kept * STEPS_PER_EVENT);
    if extent.before + extent.after > 0 {
        let from = extent.before + 1;
        let to = extent.before + extent.kept;
        let total = to + extent.after;
        let omission = format!("the log has only events {from} to {to} of {total}");
        budget.ran_out(format!("{omission} ({REPLAY_ADVICE})"));
    }
}

/// The number of events that the trace may have. If the run has a schedule to shrink, half of the
/// remaining budget is reserved for shrinking.
fn affordable_events(first: &Outcome) -> usize {
    let will_shrink = !first.run.record.lock().on_failure.is_empty();
    let steps_left = first.run.report_budget().left();
    let steps = if will_shrink { steps_left / 2 } else { steps_left };
    (steps / STEPS_PER_EVENT).max(MIN_EVENTS) as usize
}

fn is_replay(case: Case<'_>) -> bool {
    matches!(case.settings.mode, Mode::Replay { .. })
}

/// Says how the second run differed from the first, or returns `None` if they were equal.
pub(super) fn find_divergence(case: Case<'_>, first: &Outcome, second: &Outcome) -> Option<String> {
    let expected = first.trace_hash?;
    let got = second.trace_hash?;
    if expected == got {
        return None;
    }

    let verdict = second.verdict.word();
    let difference = find_first_difference(case, first, first.seed?);
    Some(format!(
        "a second run with the same seed took another path \
         (trace {expected:016x}, then {got:016x} with the verdict {verdict}). {difference}"
    ))
}

/// Runs `seed` until two consecutive runs differ, and describes the first event in which they do.
fn find_first_difference(case: Case<'_>, original: &Outcome, seed: u64) -> String {
    let budget = original.run.report_budget();
    let mut previous: Option<Outcome> = None;
    for _ in 0..MAX_COMPARED_RUNS {
        if !is_replay(case) && !budget.try_spend(original.cost) {
            budget.ran_out("the first difference was not found (LAB_REPLAY=1 looks for it)");
            return NOT_DETERMINISTIC.to_owned();
        }

        let config = RunConfig { keeps_events: true, ..RunConfig::default() };
        let run = run_with(Backend::Sim, seed, case.options, config, case.body);
        if let Some(previous) = previous
            && let Some(divergence) = Divergence::between(seed, &previous.events, &run.events)
        {
            return divergence.to_string();
        }
        previous = Some(run);
    }

    format!(
        "{MAX_COMPARED_RUNS} further runs were identical, so the difference is intermittent. \
         {NOT_DETERMINISTIC}"
    )
}
