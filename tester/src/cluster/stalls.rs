//! Long delays for the tasks of one crate.

use std::time::Duration;

use labrt::sim::Stalls;

/// Stalls tasks of the code in `folder` (such as `"rsm/src"`) until the result is dropped. On
/// threads, nothing stalls, and the test is reported as [skipped](crate::verdicts::simulator_can).
///
/// A task can stall at a point where it holds no lock and is about to take one, send a message or
/// save state, provided that this point or the line that spawned the task is in `folder`. One in
/// `one_in` of these points stalls (none if it is 0), for between half of `longest` and all of it,
/// but at most an hour. An election fits into such a stall, so it exposes code that checks a
/// condition while it holds the lock, releases the lock, and then acts on the stale result.
pub fn stall_tasks(folder: &'static str, one_in: u32, longest: Duration) -> Stalling {
    if crate::verdicts::simulator_can("stall a task") {
        labrt::sim::set_stalls(Some(Stalls::new(folder, one_in, longest)));
    }
    Stalling(())
}

/// A guard for [`stall_tasks`]. No new stall begins after it is dropped.
#[derive(Debug)]
#[must_use = "tasks stall only as long as this exists"]
pub struct Stalling(());

impl Drop for Stalling {
    fn drop(&mut self) {
        labrt::sim::set_stalls(None);
    }
}
