//! Notices a test that starts two harnesses, but tests only one of them.
//!
//! Each harness is a cluster of its own, so it needs its own *nemesis*, the task that injects
//! faults, and its own call of `end`, which compares the replicas. That is easy to overlook:
//!
//! ```text
//! let controller = Harness::plain(…);
//! let shards = Harness::plain(…);
//! shards.run(…);    // the controller gets no faults
//! shards.end();     // and its replicas are not compared
//! ```
//!
//! Such a test is reported as skipped instead of passed.

use std::sync::Arc;

use parking_lot::Mutex;
use tester::verdicts::skip_check;

use super::REMEDY;

/// Tracks whether one harness has been tested.
#[derive(Default)]
pub(super) struct Coverage {
    progress: Mutex<Progress>,
}

/// How far the test has got with a harness.
#[derive(Clone, Copy, Default)]
struct Progress {
    /// How many groups had been started when its latest nemesis began. `None` before the first.
    groups_at_faults: Option<usize>,
    /// Whether it was running when the nemesis of another harness began.
    has_seen_other_faults: bool,
    /// Whether the test has called `end` since the latest nemesis began.
    has_ended: bool,
}

impl Progress {
    /// Whether the test seems to assume that the nemesis or the `end` of another harness also
    /// covers this one.
    fn relies_on_other_harness(self) -> bool {
        let was_tested = self.groups_at_faults.is_some() && self.has_ended;
        self.has_seen_other_faults && !was_tested
    }
}

/// All harnesses of a run.
#[derive(Default)]
struct Harnesses {
    all: Mutex<Vec<Arc<Coverage>>>,
}

impl Coverage {
    /// Adds a harness to the current run, which checks it when the body of the test returns.
    pub(super) fn register() -> Arc<Coverage> {
        let coverage = Arc::<Coverage>::default();
        runner::current().local::<Harnesses>().all.lock().push(Arc::clone(&coverage));

        let to_check = Arc::clone(&coverage);
        runner::on_return(move || to_check.skip_if_untested());
        coverage
    }

    /// Records that a nemesis begins on this harness, whose cluster has started this many groups.
    pub(super) fn record_start_of_faults(self: &Arc<Self>, group_count: usize) {
        let harnesses = runner::current().local::<Harnesses>();
        for other in harnesses.all.lock().iter().filter(|other| !Arc::ptr_eq(other, self)) {
            let mut progress = other.progress.lock();
            if !progress.has_ended {
                progress.has_seen_other_faults = true;
            }
        }

        let mut progress = self.progress.lock();
        progress.groups_at_faults = Some(group_count);
        progress.has_ended = false;
    }

    pub(super) fn record_end(&self) {
        self.progress.lock().has_ended = true;
    }

    pub(super) fn groups_at_faults(&self) -> Option<usize> {
        self.progress.lock().groups_at_faults
    }

    fn skip_if_untested(&self) {
        if self.progress.lock().relies_on_other_harness() {
            skip_check(&format!(
                "the faults and the `end` of one harness do not cover a second one: {REMEDY}"
            ));
        }
    }
}
