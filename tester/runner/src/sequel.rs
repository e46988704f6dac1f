//! Lets a harness add to the story of a failure what it learns from one more repetition of the run.
//! That run is not traced, so it is affordable even if the trace is not, and runs that pass record
//! nothing.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use crate::record::Outcome;
use crate::run::{Body, Case, Keep, run_keeping};
use crate::settings::Backend;

/// A record of one run, which outlasts it.
pub trait Sequel: Send + Sync {
    /// Called in the simulation, before the body of the test.
    fn begin(self: Arc<Self>);

    /// The lines that follow the story. Files may be written to `folder`. `focus` is the time in
    /// seconds at which a history stops being linearizable, and `end` that of the failure.
    fn lines(self: Arc<Self>, folder: &Path, focus: Option<f64>, end: f64) -> Vec<String>;
}

type Registered = OnceLock<fn() -> Arc<dyn Sequel>>;

/// If the current run fails, it is repeated with a sequel from `new`. Only the first call counts.
pub fn add_sequel(new: fn() -> Arc<dyn Sequel>) {
    let _ = crate::current().local::<Registered>().set(new);
}

/// The lines of the run's sequel. There are none if the repetition takes another path.
pub(crate) fn lines(
    case: Case<'_>,
    first: &Outcome,
    folder: &Path,
    focus: Option<u64>,
) -> Vec<String> {
    let is_wanted = !first.verdict.is_pass() && !first.is_hung() && !first.is_unwritten;
    let new = first.run.local::<Registered>().get().copied().filter(|_| is_wanted);
    let Some((new, seed)) = new.zip(first.seed) else { return Vec::new() };
    let (sequel, test) = (new(), Arc::clone(case.body));
    let inside = Arc::clone(&sequel);
    let body: Body = Arc::new(move || {
        Arc::clone(&inside).begin();
        test();
    });
    first.run.report_budget().spend(first.cost);
    let again = run_keeping(Backend::Sim, seed, case.options, Keep::default(), &body);
    if again.trace_hash != first.trace_hash {
        return Vec::new();
    }
    let lines = sequel.lines(folder, focus.map(|it| it as f64 / 1e9), first.time.as_secs_f64());
    lines.iter().map(|line| view::text::escaped(line)).collect()
}
