//! A *stall* is a long pause that the simulator imposes on one task, between two of its critical
//! sections, while all other tasks keep running. On threads, nothing stalls.

use std::time::Duration;

/// Where a task stalls, and for how long.
#[derive(Clone, Copy)]
pub struct Stall {
    /// Selects one of the coming points at which the task can be paused and holds no lock. The next
    /// such point is number 1.
    pub point: u32,
    pub length: Duration,
}

impl Stall {
    pub fn at_next_point(length: Duration) -> Stall {
        Stall { point: 1, length }
    }

    /// Plans this stall for the calling task, in place of any earlier plan.
    pub fn plan(self) {
        labrt::sim::stall_task(self.point, self.length);
    }

    /// Cancels the calling task's stall, if it has not happened yet.
    pub fn cancel_planned() {
        labrt::sim::stall_task(0, Duration::ZERO);
    }
}
