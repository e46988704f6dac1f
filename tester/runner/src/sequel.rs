//! Lets a test harness append its own analysis, a *sequel*, to the report of a failure.
//!
//! For example, the harness for services lists the calls that have led to a wrong answer. Recording
//! those in every run would be too slow, so it only calls [`add_sequel`]. If the run fails,
//! [`run_sequel`] repeats it under the same seed with the [`Sequel`] watching. That repetition is
//! not traced, so it is affordable even for a run that is too long to trace.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use crate::outcome::Outcome;
use crate::run::{Body, Case, RunConfig, run_with};
use crate::settings::Backend;

/// Observes the repetition of a failed run, and then continues the story of its report, hence the
/// name. An example is the journal of a service's calls. It outlives the simulation.
pub trait Sequel: Send + Sync {
    /// Called in the simulation, before the body of the test.
    fn begin(self: Arc<Self>);

    /// The lines that follow the story. Files may be written to `folder`. `focus` is the time in
    /// seconds at which a history stops being linearizable, and `end` that of the failure.
    fn lines(self: Arc<Self>, folder: &Path, focus: Option<f64>, end: f64) -> Vec<String>;
}

/// The slot in which a run keeps the argument of [`add_sequel`].
type SequelConstructor = OnceLock<fn() -> Arc<dyn Sequel>>;

/// If the current run fails, it is repeated with a sequel from `new`. Only the first call counts.
pub fn add_sequel(new: fn() -> Arc<dyn Sequel>) {
    let _ = crate::current().local::<SequelConstructor>().set(new);
}

/// Repeats a failed run with its sequel, if it has one, and returns the sequel's lines. There are
/// none if the repetition takes another path.
pub(crate) fn run_sequel(
    case: Case<'_>,
    first: &Outcome,
    folder: &Path,
    focus_nanos: Option<u64>,
) -> Vec<String> {
    if first.verdict.is_pass() || first.is_hung() || first.is_unwritten {
        return Vec::new();
    }
    let Some(seed) = first.seed else { return Vec::new() };
    let Some(&new_sequel) = first.run.local::<SequelConstructor>().get() else { return Vec::new() };

    let sequel = new_sequel();
    let observed_body: Body = {
        let sequel = Arc::clone(&sequel);
        let body = Arc::clone(case.body);
        Arc::new(move || {
            Arc::clone(&sequel).begin();
            body();
        })
    };

    first.run.report_budget().spend(first.cost);
    let second = run_with(Backend::Sim, seed, case.options, RunConfig::default(), &observed_body);
    if second.trace_hash != first.trace_hash {
        return Vec::new();
    }

    let focus_secs = focus_nanos.map(|nanos| nanos as f64 / 1e9);
    let lines = sequel.lines(folder, focus_secs, first.time.as_secs_f64());
    lines.iter().map(|line| view::text::escaped(line)).collect()
}
