//! Suspends a simulated task until it is woken. Locks, channels and sleeps are built on this.
//!
//! A task that is killed while it waits does not return from [`block`], but unwinds out of it. Its
//! destructors must not suspend it again, because Rust's panic count belongs to the OS thread, so
//! all other tasks would appear to be panicking too. Every blocking call therefore checks
//! [`may_block`] first, and returns immediately if it may not.
//!
//! The parameter `at` is always the user's source line, for reports.

use super::unwinding::{is_unwinding, leak_current_task, unwind_killed, unwind_stopped};
use crate::line::Line;
use crate::sim::context::{Context, context};
use crate::sim::world::{Waiter, World, with_world};
use crate::sim::{coroutine, inspection};
use crate::time::Instant;
use crate::wait::Wait;

/// An unwinding task is abandoned after this many blocking calls, because one of its destructors
/// evidently waits in a loop.
const MAX_BLOCKING_CALLS_IN_UNWIND: u32 = 100_000;

/// Whether the running code may block. A task that is unwinding may not, and the blocking call must
/// then return immediately.
///
/// # Panics
/// In a timer callback, because it has no stack on which to wait. In a task that was killed, this
/// starts the unwinding.
#[track_caller]
pub(crate) fn may_block() -> bool {
    match context() {
        Context::Task => {
            if is_unwinding() {
                if with_world(World::count_blocking_call) > MAX_BLOCKING_CALLS_IN_UNWIND {
                    leak_current_task();
                }
                return false;
            }
            if with_world(|world| world.is_dying()) {
                unwind_killed();
            }
            true
        }
        Context::Scheduler => {
            inspection::abort_if_running();
            if with_world(|world| world.is_ending || world.inspections.is_running) {
                return false; // destructors after a run, or in an aborted inspection callback
            }
            panic!("a timer callback may not block");
        }
        Context::Threads => false, // an object that has outlived its simulation
    }
}

/// Suspends the running task until `waiter` is woken or its clock shows `deadline`. Returns
/// whether the deadline was reached.
///
/// Before this call, the caller must check [`may_block`], create `waiter` with
/// [`World::begin_wait`], and store it where another task or a callback will wake it.
pub(crate) fn block(waiter: Waiter, wait: Wait, at: Line, deadline: Option<Instant>) -> bool {
    with_world(|world| world.block(waiter, wait, at, deadline));
    coroutine::suspend();

    let (is_dying, timed_out) = with_world(|world| {
        let task = world.tasks.expect_running();
        (task.is_dying, task.timed_out)
    });
    if is_dying {
        unwind_killed();
    }
    timed_out
}

/// Waits for a lock that another task holds. If that closes a cycle of waits, the deadlock is
/// reported immediately.
pub(crate) fn block_on_lock(waiter: Waiter, address: usize, created: Line, at: Line) {
    if let Some(cycle) = with_world(|world| world.tasks.lock_cycle(address)) {
        with_world(|world| world.fail_by_lock_cycle(&cycle, address, created, at));
        unwind_stopped();
    }

    // If the wait turns out to be long, a report can say what the holder was doing.
    let (holder, since) = with_world(|world| (world.blocked_holder(address), world.now()));
    block(waiter, Wait::Lock { address, created }, at, None);
    if let Some(holder) = holder {
        with_world(|world| world.record_lock_wait(holder, since));
    }
}
