//! Shares the process's room for stacks among the simulations that run at the same time.
//!
//! A task's stack takes two memory mappings, and Linux allows a process only `vm.max_map_count` of
//! them. That is enough for any one run, but not for one on each core of a large machine. So a run
//! takes its [`Share`] of stacks from a [`Budget`], and when that is used up, its OS thread waits
//! for other runs to end. The tasks cannot notice this, because virtual time stands still.
//!
//! The oldest run never waits, so every wait ends once the runs before it have, and those have
//! limits of their own. The others are served in the order of their age, which keeps new runs from
//! starting while earlier ones lack stacks.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};

use parking_lot::{Condvar, Mutex};

/// Linux's default for `vm.max_map_count`. It also serves on systems without that setting.
const DEFAULT_MAX_MAPPINGS: usize = 65_530;

/// The stack itself, and its guard page.
const MAPPINGS_PER_STACK: usize = 2;

/// A share grows by this many stacks at a time, so that few spawns take the budget's lock.
const SHARE_STEP: usize = 64;

/// The budget gets half of the mappings. The rest is for what the oldest run takes beyond it, for
/// idle stacks, for threads and for the allocator.
pub(super) static PROCESS_BUDGET: LazyLock<Budget> =
    LazyLock::new(|| Budget::new(max_mappings() / 2 / MAPPINGS_PER_STACK));

fn max_mappings() -> usize {
    let setting = std::fs::read_to_string("/proc/sys/vm/max_map_count").unwrap_or_default();
    setting.trim().parse().unwrap_or(DEFAULT_MAX_MAPPINGS)
}

/// One run's part of a [`Budget`].
#[derive(Default)]
pub(super) struct Share {
    /// The most stacks that the run may use at a time. It grows under the budget's lock.
    stacks: AtomicUsize,
    is_waiting: AtomicBool,
}

impl Share {
    #[inline]
    pub(super) fn stacks(&self) -> usize {
        self.stacks.load(Ordering::Relaxed)
    }

    /// Whether the run is waiting for a larger share.
    pub(super) fn is_waiting(&self) -> bool {
        self.is_waiting.load(Ordering::Relaxed)
    }
}

/// The stacks that concurrent runs may use together.
pub(super) struct Budget {
    /// Only the oldest run can take the sum of the shares beyond this.
    max_stacks: usize,
    /// The shares of the runs in progress, the oldest first.
    shares: Mutex<Vec<Arc<Share>>>,
    /// Notified when a run ends or its share has grown.
    changed: Condvar,
}

impl Budget {
    fn new(max_stacks: usize) -> Budget {
        Budget { max_stacks, shares: Mutex::default(), changed: Condvar::new() }
    }

    /// Counts `share` as that of the youngest run, until the result is dropped.
    pub(super) fn register<'a>(&'a self, share: &'a Arc<Share>) -> Registration<'a> {
        self.shares.lock().push(Arc::clone(share));
        Registration { budget: self, share }
    }

    /// Enlarges `share`, and blocks the calling OS thread until that is possible.
    #[cold]
    pub(super) fn grow(&self, share: &Arc<Share>) {
        // On a busy machine, even the wait for the lock can be long.
        share.is_waiting.store(true, Ordering::Relaxed);
        let mut shares = self.shares.lock();
        while !self.may_grow(share, &shares) {
            self.changed.wait(&mut shares);
        }

        share.stacks.fetch_add(SHARE_STEP, Ordering::Relaxed);
        share.is_waiting.store(false, Ordering::Relaxed);
        self.changed.notify_all();
    }

    fn may_grow(&self, share: &Arc<Share>, shares: &[Arc<Share>]) -> bool {
        // An abandoned run is no longer listed, and nobody waits for its result.
        let Some(position) = shares.iter().position(|other| Arc::ptr_eq(other, share)) else {
            return true;
        };
        let older = &shares[..position];

        let taken: usize = shares.iter().map(|other| other.stacks()).sum();
        let has_room = taken + SHARE_STEP <= self.max_stacks;
        let is_next = !older.iter().any(|other| other.is_waiting());
        older.is_empty() || (has_room && is_next)
    }
}

/// Returns a run's share to the budget when it is dropped.
pub(super) struct Registration<'a> {
    budget: &'a Budget,
    share: &'a Arc<Share>,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.budget.shares.lock().retain(|other| !Arc::ptr_eq(other, self.share));
        self.budget.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::sim::Config;
    use crate::sim::progress::Progress;
    use crate::sim::watchdog::{Verdict, Watchdog};

    fn may_grow(budget: &Budget, share: &Arc<Share>) -> bool {
        budget.may_grow(share, &budget.shares.lock())
    }

    #[test]
    fn only_the_oldest_run_may_exceed_the_budget() {
        let budget = Budget::new(2 * SHARE_STEP);
        let [first, second, third]: [Arc<Share>; 3] = Default::default();
        let first_run = budget.register(&first);
        let _later_runs = [budget.register(&second), budget.register(&third)];

        budget.grow(&second);
        budget.grow(&third);
        assert!(may_grow(&budget, &first));
        assert!(!may_grow(&budget, &second));

        drop(first_run);
        assert!(may_grow(&budget, &second));
        assert!(!may_grow(&budget, &third));
    }

    #[test]
    fn free_stacks_go_to_the_oldest_run_that_waits() {
        let budget = Budget::new(SHARE_STEP);
        let shares: [Arc<Share>; 3] = Default::default();
        let _runs = shares.each_ref().map(|share| budget.register(share));
        assert!(may_grow(&budget, &shares[2]));

        shares[1].is_waiting.store(true, Ordering::Relaxed);
        assert!(may_grow(&budget, &shares[1]));
        assert!(!may_grow(&budget, &shares[2]));
    }

    /// Nor may the wait count once it is over, when the run goes on with its limits unused.
    #[test]
    #[expect(clippy::disallowed_methods, reason = "a run waits for stacks on its OS thread")]
    fn the_watchdog_does_not_take_a_wait_for_stacks_for_a_hang() {
        let budget = Budget::new(0);
        let config = Config::new(1);
        let progress = Progress::new();
        let oldest_share = Arc::default();
        let oldest_run = budget.register(&oldest_share);
        let _watched_run = budget.register(&progress.stack_share);

        let mut watchdog = Watchdog::new(&config, &progress);
        let checks_in_an_hour =
            Duration::from_hours(1).as_millis() / watchdog.interval().as_millis();
        let mut is_content = || matches!(watchdog.check(), Verdict::KeepWaiting);

        let was_content_while_waiting = std::thread::scope(|scope| {
            scope.spawn(|| budget.grow(&progress.stack_share));
            let deadline = crate::now() + Duration::from_secs(30);
            while !progress.stack_share.is_waiting() && crate::now() < deadline {
                crate::sleep(Duration::from_millis(1));
            }

            let was_content = (0..checks_in_an_hour).all(|_| is_content());
            drop(oldest_run); // this ends the wait
            was_content
        });
        assert!(was_content_while_waiting);
        assert!(is_content() && !progress.is_stop_requested());

        // The excuse has ended with the wait, so a real hang is noticed again.
        assert!(!(0..checks_in_an_hour).all(|_| is_content()));
    }
}
