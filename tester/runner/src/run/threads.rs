//! Executes the body of a test on OS threads and the wall clock (`LAB_BACKEND=threads`).
//!
//! In a simulation, the simulator detects hangs and stops all tasks at the first panic. Here a
//! watchdog has to detect the hangs, and after a panic the servers keep running until the
//! *clean-ups*, which the body has [registered](crate::on_clean_up), shut them down.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use labrt::events;
use labrt::hang::{HangKind, Limits};
use labrt::sim::FailureKind;

use super::verdict::{Ending, Problem, SimulationDetails, conclude};
use super::{Body, RunConfig, TestOptions};
use crate::clock::Stopwatch;
use crate::outcome::Outcome;
use crate::record::Run;
use crate::settings::Backend;
use crate::state::{CleanUps, RunScope};

/// How far a test may exceed its time limit before the watchdog gives up on it. This is longer than
/// [in the simulation](super::GRACE), because the machine may be busy.
const GRACE_ON_THREADS: Duration = Duration::from_secs(60);

/// Runs the body under a watchdog. If it hangs, its threads are left behind with everything that
/// they hold.
pub(super) fn run_on_threads(options: &TestOptions, config: RunConfig, body: &Body) -> Outcome {
    let run = Arc::new(Run::new(None, options));
    let stopwatch = Stopwatch::start();
    let marks_before = labrt::mark::counts();

    let time_limit = options.time_limit.saturating_add(GRACE_ON_THREADS);
    let limits = Limits::new(time_limit).patience(options.hang_after);
    let ended = labrt::hang::watched(limits, {
        let run = Arc::clone(&run);
        let body = Arc::clone(body);
        let listener = config.listener;
        move || {
            let _listening = listener.map(events::listen);
            let _scope = RunScope::enter(run);
            run_and_clean_up(&body)
        }
    });

    let (problem, stopped_by) = match ended {
        Ok(Ok(())) => (None, None),
        Ok(Err(Panic { text, place })) => {
            let at = run.record.lock().failed_at.clone().or(place);
            (Some(Problem::new(FailureKind::TaskPanic, at, text)), None)
        }
        Err(hang) => {
            let kind = match hang.kind {
                HangKind::TimeLimit => FailureKind::TimeLimit,
                _ => FailureKind::Deadlock,
            };
            (Some(Problem::new(kind, None, hang.to_string())), Some(kind))
        }
    };

    let marks = marks_since(&marks_before);
    run.record.lock().marks = marks;

    let wall = stopwatch.elapsed();
    let ending = Ending {
        backend: Backend::Threads,
        problem,
        stopped_by,
        time: wall,
        wall,
        simulation: SimulationDetails::default(),
    };
    conclude(&run, ending)
}

/// How often each [coverage point](labrt::mark) was reached since the counts `before` were taken.
/// On threads, the counters belong to the whole process.
fn marks_since(before: &BTreeMap<&'static str, u64>) -> BTreeMap<&'static str, u64> {
    let mut marks = labrt::mark::counts();
    for (name, count) in &mut marks {
        *count -= before.get(name).copied().unwrap_or(0);
    }
    marks
}

/// Runs the body and all its clean-ups on this thread, and returns the first panic among them.
fn run_and_clean_up(body: &Body) -> Result<(), Panic> {
    let clean_ups = CleanUps::of_run().unwrap_or_default();
    let mut result = catch_panic(|| {
        body();
        clean_ups.finish();
    });

    // A body that panicked has left its servers running. Their clean-ups may panic too, so repeat
    // until all have run.
    while let Err(panic) = catch_panic(|| clean_ups.run()) {
        result = result.and(Err(panic));
    }
    result
}

/// The message of a panic, and its source line.
struct Panic {
    text: String,
    place: Option<String>,
}

fn catch_panic(action: impl FnOnce()) -> Result<(), Panic> {
    catch_unwind(AssertUnwindSafe(action)).map_err(|payload| Panic {
        text: panic_text(&*payload),
        place: labrt::sim::take_panic_place(),
    })
}

fn panic_text(payload: &(dyn std::any::Any + Send)) -> String {
    match (payload.downcast_ref::<&str>(), payload.downcast_ref::<String>()) {
        (Some(text), _) => (*text).to_owned(),
        (_, Some(text)) => text.clone(),
        _ => "a panic without a message".to_owned(),
    }
}
