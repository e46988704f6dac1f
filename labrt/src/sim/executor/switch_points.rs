//! The points at which the simulator can interrupt a task that has no need to wait.
//!
//! A real thread can be preempted anywhere, but other threads can only tell where it touches shared
//! state. So the simulator interrupts tasks only at such *switch points*. At each of them, a task
//! may be delayed or its node may crash, if the test has asked for that. They differ in how often
//! the task *yields*, that is, lets the scheduler choose among the ready tasks again:
//!
//! ```text
//!   lock_point      before a lock    as often as the run's configuration says
//!   switch_point    around I/O       half of the time
//!   send_point      before a send    never
//! ```
//!
//! A read of the snapshot is no such point, unless a test [asks for stalls there](snapshot_point).
//! The library's own tests can turn on [further points](crate::fine).
//!
//! The [`World`] is the state of the run, and must not be borrowed while a task is suspended. So a
//! point first reaches a [`Decision`], and then acts on it. The parameter `at` is always the user's
//! source line, for reports.

use std::time::Duration;

use super::blocking::{block, may_block};
use super::unwinding::{is_unwinding, unwind_killed, unwind_stopped};
use crate::events::{self, Fault, Parts};
use crate::line::Line;
use crate::sim::context::{Context, context};
use crate::sim::ids::NodeId;
use crate::sim::world::{Interruption, Waiter, World, with_world};
use crate::sim::{coroutine, inspection};
use crate::time::Instant;
use crate::wait::Wait;

/// The odds of yielding at a switch point, as "one in this many", where 0 means never.
type YieldOdds = u32;
const NEVER: YieldOdds = 0;
const HALF_THE_TIME: YieldOdds = 2;

/// The switch point before a lock is acquired. If the task goes on without yielding and the lock
/// `is_free`, this records the task as its holder and returns true, and the caller must take it.
///
/// The lock is identified by its `address`, and reports name it by the line that `created` it. We
/// do not take the lock through a closure, which would be compiled again for each type of lock.
pub(crate) fn lock_point(at: Line, address: usize, created: Line, is_free: bool) -> bool {
    if !can_be_interrupted() {
        return false;
    }

    let (decision, is_holder) = with_world(|world| {
        let decision = decide(world, world.config.lock_yield_one_in, at);
        let is_holder = is_free && matches!(decision, Decision::Continue);
        if is_holder {
            world.tasks.record_lock(address, created, at);
        }
        (decision, is_holder)
    });
    carry_out(decision, at);
    is_holder
}

/// A switch point for an operation that takes time on a real machine, such as a save. Half of the
/// time, another task runs first.
#[inline]
pub(crate) fn switch_point(at: Line) {
    pass_point(HALF_THE_TIME, at);
}

/// A point at which a task communicates without a lock, such as a send. The task may be paused or
/// crashed here, but does not otherwise yield.
#[inline]
pub(crate) fn send_point(at: Line) {
    inspection::abort_if_running();
    pass_point(NEVER, at);
}

/// The point before a read of the saved snapshot. Nothing happens here unless the test has called
/// [`stall_snapshot_reads`](crate::sim::stall_snapshot_reads), and then only a stall.
pub(crate) fn snapshot_point(at: Line) {
    if !can_be_interrupted() {
        return;
    }

    let decision = with_world(|world| match world.snapshot_read_stall() {
        Some(nanos) if !world.is_dying() => begin_pause(world, nanos),
        _ => Decision::Continue,
    });
    carry_out(decision, at);
}

/// A point of the [fine mode](crate::fine), which must be on. It does not count towards a planned
/// crash or stall, but the task's node may crash while the task is suspended here.
#[cold]
pub(crate) fn fine_point(at: Line) {
    if !can_be_interrupted() {
        return;
    }

    let decision = with_world(|world| {
        // A dying task goes on to its next usual point, because this one may be in a destructor.
        if world.is_dying() { Decision::Continue } else { decide_finely(world, at) }
    });
    carry_out(decision, at);
}

/// Whether the fine mode makes a timer callback's `try_lock` fail, as it can on threads.
pub(crate) fn feigns_contention(at: Line) -> bool {
    crate::fine::is_on()
        && context() == Context::Scheduler
        && !inspection::is_inspecting()
        && with_world(|world| world.draw_contention(at))
}

// ---- what happens at a point --------------------------------------------------------------------

/// The decision at a point where a task can let others run.
enum Decision {
    Continue,
    /// Stay ready, but let the scheduler choose again.
    Yield,
    /// Pause until the task's clock shows this time.
    Pause(Waiter, Instant),
    /// Unwind, because the task has been killed.
    Die,
    /// Unwind, because the run has been asked to stop.
    Stop,
}

#[inline]
fn pass_point(odds: YieldOdds, at: Line) {
    if can_be_interrupted() {
        let decision = with_world(|world| decide(world, odds, at));
        carry_out(decision, at);
    }
}

/// Whether the caller can be suspended. A timer callback or an unwinding task cannot.
#[inline]
fn can_be_interrupted() -> bool {
    context() == Context::Task && !is_unwinding()
}

/// Decides what the running task does at a switch point.
#[inline]
fn decide(world: &mut World, odds: YieldOdds, at: Line) -> Decision {
    let wants_to_yield = odds != NEVER && world.choose_to_yield(odds);
    // Every point counts towards a planned crash. After one, the task yields to be killed.
    let has_crashed = world.count_down_to_crash();

    if world.is_dying() {
        Decision::Die
    } else if world.check_watchdog(at) {
        Decision::Stop
    } else if let Some(nanos) = world.draw_delay(at) {
        begin_pause(world, nanos)
    } else if wants_to_yield || has_crashed {
        Decision::Yield
    } else if world.interruptions.is_some() {
        decide_finely(world, at)
    } else {
        Decision::Continue
    }
}

/// Decides what the fine mode does to the running task.
fn decide_finely(world: &mut World, at: Line) -> Decision {
    match world.draw_interruption(at) {
        None => Decision::Continue,
        Some(Interruption::Yield) => Decision::Yield,
        Some(Interruption::Stall { nanos }) => begin_pause(world, nanos),
    }
}

/// Begins the wait of a task that is to be delayed by `nanos` on its own clock.
#[inline]
fn begin_pause(world: &mut World, nanos: u64) -> Decision {
    let waiter = world.begin_wait();
    Decision::Pause(waiter, world.local_now() + Duration::from_nanos(nanos))
}

#[inline]
fn carry_out(decision: Decision, at: Line) {
    match decision {
        Decision::Continue => {}
        Decision::Yield => reschedule(),
        Decision::Pause(waiter, until) => pause(waiter, until, at),
        Decision::Die => unwind_killed(),
        Decision::Stop => unwind_stopped(),
    }
}

/// The shortest pause that emits an event. Shorter ones are too frequent.
const MIN_REPORTED_PAUSE_NANOS: u64 = 5_000_000;

/// Delays the running task until its clock shows `until`.
#[cold]
fn pause(waiter: Waiter, until: Instant, at: Line) {
    if events::listening(Parts::FAULT) {
        let nanos = with_world(|world| world.virtual_nanos_until(until));
        if nanos >= MIN_REPORTED_PAUSE_NANOS {
            events::emit(|| Fault::Stalls { at: format!("{}:{}", at.file(), at.line()), nanos });
        }
    }
    block(waiter, Wait::Pause, at, Some(until));
}

// ---- calls with which a task may busy-wait ------------------------------------------------------

/// Reads the clock of the running code. A task that busy-waits for a certain time would spin
/// forever, because virtual time stands still while it runs. So the watchdog counts this line, and
/// can stop the task here, as it does at a lock.
#[inline]
pub(crate) fn read_clock(at: Line) -> Instant {
    let (now, must_stop) = with_world(|world| (world.local_now(), world.check_watchdog(at)));
    if must_stop && !is_unwinding() {
        unwind_stopped();
    }
    now
}

/// Lets other ready tasks run.
pub(crate) fn yield_now(at: Line) {
    // The common case comes first, for speed: a task that is neither dying nor panicking.
    if context() == Context::Task && !std::thread::panicking() {
        let (has_yielded, must_stop) = with_world(|world| {
            let has_yielded = world.yield_unless_dying();
            (has_yielded, world.check_watchdog(at))
        });
        if has_yielded {
            suspend_ready();
            if must_stop {
                unwind_stopped();
            }
            return;
        }
    }

    // Everything else is treated like any blocking call, so a dying task begins to unwind here.
    if may_block() {
        reschedule();
    }
}

/// Puts the running task back into the ready list, and lets the scheduler choose again.
fn reschedule() {
    with_world(|world| world.yield_running());
    suspend_ready();
}

/// Suspends the running task, which the caller has already made ready.
fn suspend_ready() {
    coroutine::suspend();
    if with_world(|world| world.is_dying()) {
        unwind_killed();
    }
}

// ---- faults of nodes ---------------------------------------------------------------------------

/// Crashes a node. Its tasks are unwound before anything else runs, including the caller if it
/// belongs to the node.
pub(crate) fn crash_node(node: NodeId) {
    with_world(|world| world.nodes.crash(node));
    if context() == Context::Task && may_block() {
        reschedule();
    }
}

/// Pauses a node. If the caller belongs to the node, it stops here until the node continues.
pub(crate) fn pause_node(node: NodeId) {
    with_world(|world| world.pause(node));
    if context() == Context::Task && may_block() {
        reschedule();
    }
}
