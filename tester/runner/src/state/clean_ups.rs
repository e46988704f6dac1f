//! The actions that a test registers for the end of its body.
//!
//! When the body returns, the last checks ([`on_return`]) run first, in the order of their
//! registration. The clean-ups ([`on_clean_up`]) follow in reverse order, like destructors. A
//! cluster uses one to shut down its servers, so a test does not have to.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::CURRENT;

/// Identifies a clean-up for [`cancel_clean_up`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CleanUp(u64);

/// Matches no clean-up, because their numbers start at 1.
const UNREGISTERED: CleanUp = CleanUp(0);

/// Registers a clean-up for the current run, such as shutting down a cluster. It runs when the body
/// has returned or, on threads, panicked. Outside of a run, nothing is registered.
pub fn on_clean_up(action: impl FnOnce() + Send + 'static) -> CleanUp {
    let Some(clean_ups) = CleanUps::of_run() else { return UNREGISTERED };
    let number = clean_ups.last_number.fetch_add(1, Ordering::SeqCst) + 1;
    clean_ups.registered.lock().insert(number, Box::new(action));
    CleanUp(number)
}

/// Registers a last check for the current run. It runs before the clean-ups, but unlike them not
/// after a panic, whose cause it would hide. Outside of a run, nothing is registered.
pub fn on_return(check: impl FnOnce() + Send + 'static) {
    if let Some(clean_ups) = CleanUps::of_run() {
        clean_ups.checks.lock().push(Box::new(check));
    }
}

/// Removes a clean-up, because the test has cleaned up itself. Further calls have no effect.
pub fn cancel_clean_up(clean_up: CleanUp) {
    let Some(clean_ups) = CleanUps::of_run() else { return };
    let removed = clean_ups.registered.lock().remove(&clean_up.0);
    // Drop the closure outside of the lock, because what it has captured may have destructors.
    drop(removed);
}

/// The clean-ups to run when the body returns. The closures refer to objects of the simulation, so
/// they must be dropped when it ends.
#[derive(Default)]
pub(crate) struct CleanUps {
    /// The key is the number of the registration, starting at 1.
    registered: Mutex<BTreeMap<u64, Box<dyn FnOnce() + Send>>>,
    last_number: AtomicU64,
    /// The checks from [`on_return`].
    checks: Mutex<Vec<Box<dyn FnOnce() + Send>>>,
}

impl CleanUps {
    /// The clean-ups of the current run. On threads, `None` if the caller is outside of a run.
    pub(crate) fn of_run() -> Option<Arc<CleanUps>> {
        // A simulation owns its clean-ups, so that they are dropped with it. On threads they are
        // kept with the current run.
        labrt::sim::local().or_else(|| {
            CURRENT.with(|cell| cell.borrow().as_ref().map(|run| Arc::clone(&run.clean_ups)))
        })
    }

    /// Runs the checks and then the clean-ups, after the body has returned.
    pub(crate) fn finish(&self) {
        let checks = std::mem::take(&mut *self.checks.lock());
        for check in checks {
            check();
        }
        self.run();
    }

    /// Runs the clean-ups in reverse order of registration.
    pub(crate) fn run(&self) {
        loop {
            // Release the lock first, because a clean-up may register or cancel others.
            let next = self.registered.lock().pop_last();
            let Some((_, clean_up)) = next else { return };
            clean_up();
        }
    }
}
