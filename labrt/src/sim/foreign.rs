//! Lets a *foreign* thread, one outside a simulation, fail the run whose objects it has used.
//!
//! The seed does not control such a thread, so the run could not be replayed. Locks, channels and
//! nodes remember the number of their run, by which this module finds it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::context::RunId;
use super::failure::FailureKind;
use super::progress::Progress;
use crate::line::{Line, Place};

/// The simulations of this process that have not ended, by number.
static LIVE_RUNS: Mutex<BTreeMap<RunId, Arc<Progress>>> = Mutex::new(BTreeMap::new());

/// Registers a run under its number until dropped.
pub(super) struct LiveRun {
    pub(super) id: RunId,
}

impl LiveRun {
    pub(super) fn new(progress: Arc<Progress>) -> LiveRun {
        static RUNS: AtomicU64 = AtomicU64::new(0);
        let run = RUNS.fetch_add(1, Ordering::Relaxed) + 1;
        LIVE_RUNS.lock().insert(run, progress);
        LiveRun { id: run }
    }
}

impl Drop for LiveRun {
    fn drop(&mut self) {
        LIVE_RUNS.lock().remove(&self.id);
    }
}

/// Fails run `run`, because a thread that does not belong to it has used its `object` at `line`.
/// Has no effect if the run has ended, because objects may be used and dropped after their run.
#[cold]
pub(crate) fn report_foreign_use(run: RunId, object: &'static str, line: Line) {
    let Some(progress) = LIVE_RUNS.lock().get(&run).map(Arc::clone) else { return };
    let line = Place(line);
    let message = format!(
        "a thread outside this simulation used its {object} at {line}: start tasks with \
         labrt::spawn, not as OS threads"
    );
    progress.request_stop(FailureKind::ForeignThread, message);
}

/// Names the task or callback that is running, if this process has exactly one simulation.
#[doc(hidden)] // for the runner, which ends a process that takes too much memory
#[must_use]
pub fn only_running_task() -> Option<String> {
    let runs = LIVE_RUNS.lock();
    let progress = runs.values().next().filter(|_| runs.len() == 1)?;
    Some(progress.culprit().description)
}
