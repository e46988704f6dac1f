//! Ends a simulated task early, by unwinding its stack.
//!
//! When a node crashes or a run ends, its tasks are marked as dying and resumed one last time. Each
//! then raises [`Killed`] with `resume_unwind`, which works like a panic but runs no panic hook.
//! The task's destructors run, and the lowest frame of its stack catches the unwinding.
//!
//! A task cannot be killed if it keeps catching the unwinding, or if one of its destructors waits
//! in a loop or needs a lock that another task holds. Such a task is abandoned: its stack is
//! leaked, and the report names it.

use std::panic;

use crate::sim::context::{Context, context};
use crate::sim::coroutine;
use crate::sim::world::{World, with_world};

/// A killed task is abandoned if it catches the unwinding this often.
const MAX_KILL_ATTEMPTS: u32 = 100;

/// The payload that unwinds a killed task.
pub(super) struct Killed;

/// The payload that unwinds a task in which the run has failed.
pub(super) struct Stopped;

/// Whether the running task is unwinding, because it was killed or panicked. Calls from its
/// destructors must then not fail.
///
/// `thread::panicking` is not enough: once a task was leaked while it was unwinding, it returns
/// true for the rest of the run.
#[inline]
pub(crate) fn is_unwinding() -> bool {
    match context() {
        Context::Task => std::thread::panicking() && with_world(World::is_really_unwinding),
        Context::Scheduler => with_world(|world| world.is_ending),
        Context::Threads => false,
    }
}

/// Unwinds the running task, which was killed.
#[cold]
pub(super) fn unwind_killed() -> ! {
    if with_world(World::count_kill_attempt) > MAX_KILL_ATTEMPTS {
        leak_current_task();
    }
    panic::resume_unwind(Box::new(Killed));
}

/// Unwinds the running task or callback, in which the run has failed.
#[cold]
pub(in crate::sim) fn unwind_stopped() -> ! {
    panic::resume_unwind(Box::new(Stopped));
}

/// Ends a task that cannot be unwound: its stack is leaked.
#[cold]
pub(crate) fn leak_current_task() -> ! {
    assert!(context() == Context::Task, "cannot take a lock that a leaked task holds");
    with_world(|world| world.tasks.expect_running().must_leak = true);
    coroutine::suspend();
    unreachable!("a leaked stack is never resumed");
}
