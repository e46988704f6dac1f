//! The loop that runs a simulation, and the functions by which a task yields to the scheduler.
//!
//! The [`World`] holds the state of the run and decides what happens next. The executor carries
//! that out, because user code must not run while the world is borrowed ([`with_world`]). Each task
//! is a coroutine, which returns control when it blocks, or at a *switch point*, such as a lock, if
//! the seed says so. The parameter `at` is always the user's source line, for reports.
//!
//! How a task is killed: the world marks it as dying, and the executor resumes it. [`block`] then
//! raises [`Killed`] in it with `resume_unwind`, so no panic hook runs. Destructors run while the
//! stack unwinds, and the bottom of the stack catches the unwinding.
//!
//! A task must not suspend itself while it unwinds, because Rust's panic count belongs to the OS
//! thread, so other tasks would appear to be panicking too. Every blocking call therefore checks
//! [`may_block`] first, and returns immediately if it may not.
//!
//! Some tasks cannot be killed: the task catches the unwinding, loops over blocking calls in a
//! destructor, or needs a lock that another task holds. Such a task is abandoned: its stack is
//! leaked, and the report names it.

use std::panic::{self, AssertUnwindSafe};

use super::context::{self, Context, context};
use super::coroutine::{self, Coroutine, Outcome};
use super::ids::{NodeId, TaskId, TaskSlot};
use super::inspection;
use super::panics::{drop_payload, take_panic};
use super::world::{Callback, Next, Waiter, World, with_world};
use crate::events::{self, Fault, Parts};
use crate::line::Line;
use crate::time::Instant;
use crate::wait::Wait;

/// A killed task is abandoned if it catches the unwinding this often.
const MAX_KILL_ATTEMPTS: u32 = 100;

/// An unwinding task is abandoned after this many blocking calls, because one of its destructors
/// evidently waits in a loop.
const MAX_BLOCKING_CALLS_IN_UNWIND: u32 = 100_000;

/// The payload that unwinds a killed task.
struct Killed;

/// The payload that unwinds a task in which the run has failed.
struct Stopped;

// ---- the main loop -----------------------------------------------------------------------------

/// Runs tasks until the root task has returned or the run has failed.
pub(super) fn drive() {
    let mut next = with_world(World::next);
    loop {
        next = match next {
            Next::Run(slot, coroutine) => resume_then(slot, coroutine, World::next),
            Next::Call(callback) => {
                run_callback(callback);
                with_world(World::next)
            }
            Next::Kill(node) => {
                kill_tasks(Some(node));
                with_world(World::next)
            }
            Next::Stop => return,
        }
    }
}

/// Like [`drive`], but runs the [inspection callbacks](super::inspection) between the steps. It is
/// a separate loop so that runs without such callbacks are not slowed down.
pub(super) fn drive_with_inspection() {
    loop {
        match with_world(World::next) {
            Next::Run(slot, coroutine) => {
                let node = with_world(|world| world.current_node());
                resume(slot, coroutine);
                inspection::inspect_after_step(node);
            }
            Next::Call(callback) => run_callback(callback),
            Next::Kill(node) => kill_tasks(Some(node)),
            Next::Stop => break,
        }
    }
    inspection::inspect_at_end();
}

/// Runs a task until it suspends itself or ends, and updates the world accordingly.
fn resume(slot: TaskSlot, coroutine: Box<Coroutine>) {
    resume_then(slot, coroutine, |_| ());
}

/// Like [`resume`], but also calls `follow_up` on the updated world. This saves the main loop a
/// second borrow for each switch.
#[inline]
fn resume_then<R>(
    slot: TaskSlot,
    mut coroutine: Box<Coroutine>,
    follow_up: impl FnOnce(&mut World) -> R,
) -> R {
    context::set_context(Context::Task);
    let outcome = coroutine.resume();
    context::set_context(Context::Scheduler);

    match outcome {
        Outcome::Suspended => with_world(|world| {
            if let Some(coroutine) = world.on_suspended(slot, coroutine) {
                leak(world, slot, *coroutine);
            }
            follow_up(world)
        }),
        Outcome::Finished => {
            let result = with_world(|world| {
                world.on_finished(slot);
                follow_up(world)
            });
            coroutine.recycle();
            result
        }
    }
}

/// Abandons a task that can neither continue nor end. No destructor runs, so the world may be
/// borrowed.
#[cold]
fn leak(world: &mut World, slot: TaskSlot, coroutine: Coroutine) {
    world.on_finished(slot);
    coroutine.leak();
}

/// Calls a timer callback. This is user code that runs on the executor's own stack.
pub(super) fn run_callback(callback: Callback) {
    let Err(payload) = panic::catch_unwind(AssertUnwindSafe(callback)) else { return };
    if !payload.is::<Stopped>() {
        let mut panic = take_panic(&*payload);
        panic.text.insert_str(0, "in a timer callback: ");
        with_world(|world| world.fail_by_panic(panic));
    }
    drop_payload(payload);
}

/// Kills all tasks of `node`, or of all nodes if it is `None`.
pub(super) fn kill_tasks(node: Option<NodeId>) {
    for slot in with_world(|world| world.mark_killed(node)) {
        if let Some(coroutine) = with_world(|world| world.start_killed(slot)) {
            resume(slot, coroutine);
        }
    }
}

// ---- spawning ----------------------------------------------------------------------------------

/// Starts a task. Returns `None` if it will never run because its node has crashed or the run is
/// ending.
///
/// `body` is boxed, so that this function and those below it are compiled once instead of once for
/// each task of each test. The allocation costs less than a hundredth of an RPC.
pub(crate) fn spawn_task(
    node: NodeId,
    name: &'static str,
    spawned: Line,
    body: Box<dyn FnOnce() + Send>,
) -> Option<TaskId> {
    let stack_size =
        with_world(|world| world.accepts_tasks(node).then_some(world.config.stack_size))?;
    // Every task, including the root task, gets the configured stack size. Our own frames need
    // little of it, and unused pages cost nothing.
    let coroutine = Box::new(Coroutine::new(stack_size, move || task_entry(body)));
    Some(with_world(|world| world.add_task(node, name, spawned, coroutine)))
}

/// The lowest frame of every task. All unwinding ends here.
fn task_entry(body: Box<dyn FnOnce() + Send>) {
    let body = move || {
        if with_world(|world| world.is_dying()) {
            // The task was killed before it ever ran. What it captured is dropped on its own stack.
            drop(body);
        } else {
            body();
        }
    };

    let Err(payload) = panic::catch_unwind(AssertUnwindSafe(body)) else { return };
    if payload.is::<Killed>() || payload.is::<Stopped>() {
        return;
    }
    let panic = take_panic(&*payload);
    with_world(|world| world.fail_by_panic(panic));
    drop_payload(payload);
}

// ---- unwinding ---------------------------------------------------------------------------------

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
fn die() -> ! {
    if with_world(World::count_kill_attempt) > MAX_KILL_ATTEMPTS {
        leak_current_task();
    }
    panic::resume_unwind(Box::new(Killed));
}

/// Unwinds the running task or callback, in which the run has failed.
#[cold]
pub(super) fn stop() -> ! {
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

// ---- blocking ----------------------------------------------------------------------------------

/// Whether the running code may block. A task that is unwinding may not, and the blocking call must
/// then return immediately.
///
/// # Panics
/// In a timer callback, because it has no stack on which to wait. In a task that was killed, this
/// starts the unwinding.
#[inline]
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
                die();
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
#[inline]
pub(crate) fn block(waiter: Waiter, wait: Wait, at: Line, deadline: Option<Instant>) -> bool {
    with_world(|world| world.block(waiter, wait, at, deadline));
    coroutine::suspend();

    let (is_dying, timed_out) = with_world(|world| {
        let task = world.tasks.expect_running();
        (task.is_dying, task.timed_out)
    });
    if is_dying {
        die();
    }
    timed_out
}

/// Waits for a lock that another task holds. If that closes a cycle of waits, the deadlock is
/// reported immediately.
pub(crate) fn block_on_lock(waiter: Waiter, address: usize, created: Line, at: Line) {
    if let Some(cycle) = with_world(|world| world.tasks.lock_cycle(address)) {
        with_world(|world| world.fail_by_lock_cycle(&cycle, address, created, at));
        stop();
    }

    // If the wait turns out to be long, a report can say what the holder was doing.
    let (holder, since) = with_world(|world| (world.blocked_holder(address), world.now()));
    block(waiter, Wait::Lock { address, created }, at, None);
    if let Some(holder) = holder {
        with_world(|world| world.record_lock_wait(holder, since));
    }
}

// ---- switch points -----------------------------------------------------------------------------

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

/// The odds of yielding at a switch point, as "one in this many", where 0 means never.
type YieldOdds = u32;
const NEVER: YieldOdds = 0;
const HALF_THE_TIME: YieldOdds = 2;

/// Passes a switch point, at which the task may yield, be delayed or be crashed. If none of that
/// happens, calls `proceed` while the world is still borrowed.
#[inline]
fn maybe_yield(at: Line, odds: impl FnOnce(&World) -> YieldOdds, proceed: impl FnOnce(&mut World)) {
    if context() != Context::Task || is_unwinding() {
        return;
    }

    let decision = with_world(|world| {
        let odds = odds(world);
        let wants_to_yield = odds != NEVER && world.choose_to_yield(odds);
        // Every point counts towards a planned crash. After one, the task yields to be killed.
        let has_crashed = world.count_down_to_crash();

        if world.is_dying() {
            Decision::Die
        } else if world.check_watchdog(at) {
            Decision::Stop
        } else if let Some(nanos) = world.draw_delay(at) {
            let waiter = world.begin_wait();
            Decision::Pause(waiter, Instant::from_nanos(world.local_now().as_nanos() + nanos))
        } else if wants_to_yield || has_crashed {
            Decision::Yield
        } else {
            proceed(world);
            Decision::Continue
        }
    });

    match decision {
        Decision::Continue => {}
        Decision::Yield => reschedule(),
        Decision::Pause(waiter, until) => pause(waiter, until, at),
        Decision::Die => die(),
        Decision::Stop => stop(),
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

/// The switch point before a lock is acquired. If the task goes on without yielding and the lock
/// `is_free`, this records the task as its holder and returns true, and the caller must take it.
///
/// It takes no closure, which each type of lock would compile again, or call indirectly.
pub(crate) fn lock_point(at: Line, address: usize, created: Line, is_free: bool) -> bool {
    let mut is_holder = false;
    let record_holder = |world: &mut World| {
        if is_free {
            world.tasks.record_lock(address, created, at);
            is_holder = true;
        }
    };
    maybe_yield(at, |world| world.config.lock_yield_one_in, record_holder);
    is_holder
}

/// A switch point for an operation that takes time on a real machine, such as a save. Half of the
/// time, another task runs first.
#[inline]
pub(crate) fn switch_point(at: Line) {
    maybe_yield(at, |_| HALF_THE_TIME, |_| {});
}

/// A point at which a task communicates without a lock, such as a send. The task may be paused or
/// crashed here, but does not otherwise yield.
#[inline]
pub(crate) fn send_point(at: Line) {
    inspection::abort_if_running();
    maybe_yield(at, |_| NEVER, |_| {});
}

/// Reads the clock of the running code. A task that busy-waits for a certain time would spin
/// forever, because virtual time stands still while it runs. So the watchdog counts this line, and
/// can stop the task here, as it does at a lock.
#[inline]
pub(crate) fn read_clock(at: Line) -> Instant {
    let (now, must_stop) = with_world(|world| (world.local_now(), world.check_watchdog(at)));
    if must_stop && !is_unwinding() {
        stop();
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
                stop();
            }
            return;
        }
    }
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
        die();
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
