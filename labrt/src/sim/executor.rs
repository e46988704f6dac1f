//! The loop that runs a simulation, and the functions by which a task yields to the scheduler.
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
use super::looks;
use super::panics::{drop_payload, take_panic};
use super::world::{Callback, Next, Waiter, World, with};
use crate::events::{self, Fault, Parts};
use crate::line::Line;
use crate::wait::Wait;

/// The payload that unwinds a killed task.
struct Killed;

/// The payload that unwinds a task in which the run has failed.
struct Stopped;

/// Runs tasks until the root task has returned or the run has failed.
pub(super) fn drive() {
    let mut next = with(World::next);
    loop {
        next = match next {
            Next::Run(slot, mut coroutine) => match enter(&mut coroutine) {
                // In the common case, one borrow of the world both stores this task and selects the
                // next action.
                Outcome::Suspended => {
                    match with(|world| world.suspended(slot, coroutine).ok_or_else(|| world.next()))
                    {
                        Err(next) => next,
                        Ok(stuck) => {
                            leak(slot, *stuck);
                            with(World::next)
                        }
                    }
                }
                Outcome::Finished => {
                    let next = with(|world| {
                        world.finished(slot);
                        world.next()
                    });
                    coroutine.recycle();
                    next
                }
            },
            Next::Call(callback) => {
                call(callback);
                with(World::next)
            }
            Next::Reap(node) => {
                reap(Some(node));
                with(World::next)
            }
            Next::Stop => return,
        }
    }
}

/// Like [`drive`], but runs the [inspection callbacks](super::looks) between the steps. It is a
/// separate loop so that runs without such callbacks are not slowed down.
pub(super) fn drive_with_looks() {
    loop {
        match with(World::next) {
            Next::Run(slot, coroutine) => {
                let node = with(|world| world.node_of_running());
                resume(slot, coroutine);
                looks::take(Some(node));
            }
            Next::Call(callback) => call(callback),
            Next::Reap(node) => reap(Some(node)),
            Next::Stop => break,
        }
    }
    looks::take(None);
}

/// Runs a task until it suspends itself or ends, and returns which of the two happened.
#[inline]
fn enter(coroutine: &mut Coroutine) -> Outcome {
    context::set_context(Context::Task);
    let outcome = coroutine.resume();
    context::set_context(Context::Scheduler);
    outcome
}

/// Abandons a task that can neither continue nor end.
#[cold]
fn leak(slot: u32, stuck: Coroutine) {
    with(|world| world.finished(slot));
    stuck.leak();
}

/// Runs a task until it suspends itself or ends, and updates the world accordingly.
fn resume(slot: u32, mut coroutine: Box<Coroutine>) {
    match enter(&mut coroutine) {
        Outcome::Suspended => {
            if let Some(stuck) = with(|world| world.suspended(slot, coroutine)) {
                leak(slot, *stuck);
            }
        }
        Outcome::Finished => {
            with(|world| world.finished(slot));
            coroutine.recycle();
        }
    }
}

/// Calls a timer callback. This is user code that runs on the executor's own stack.
pub(super) fn call(callback: Callback) {
    let Err(payload) = panic::catch_unwind(AssertUnwindSafe(callback)) else { return };
    if !payload.is::<Stopped>() {
        let mut panic = take_panic(&*payload);
        panic.text.insert_str(0, "in a timer callback: ");
        with(|world| world.fail_by_panic(panic));
    }
    drop_payload(payload);
}

/// Kills all tasks of `node`, or of all nodes if it is `None`.
pub(super) fn reap(node: Option<u32>) {
    for slot in with(|world| world.mark_killed(node)) {
        if let Some(coroutine) = with(|world| world.start_killed(slot)) {
            resume(slot, coroutine);
        }
    }
}

// ---- spawning ----------------------------------------------------------------------------------

/// Starts a task. Returns its slot and number, or `None` if it will never run because its node has
/// crashed or the run is ending.
///
/// `body` is boxed, so that this function and those below it are compiled once instead of once for
/// each task of each test. The allocation costs less than a hundredth of an RPC.
pub(crate) fn spawn_task(
    node: u32,
    name: &'static str,
    spawned: Line,
    body: Box<dyn FnOnce() + Send>,
) -> Option<(u32, u64)> {
    let stack_size = with(|world| world.accepts(node).then_some(world.config.stack_size))?;
    // Every task, including the root task, gets the configured stack size. Our own frames need
    // little of it, and unused pages cost nothing.
    let coroutine = Box::new(Coroutine::new(stack_size, move || task_entry(body)));
    Some(with(|world| world.add_task(node, name, spawned, coroutine)))
}

/// The lowest frame of every task. All unwinding ends here.
fn task_entry(body: Box<dyn FnOnce() + Send>) {
    let body = move || {
        if with(|world| world.is_dying()) {
            drop(body); // killed before it ever ran: what it captured is dropped on its own stack
        } else {
            body();
        }
    };
    let Err(payload) = panic::catch_unwind(AssertUnwindSafe(body)) else { return };
    if payload.is::<Killed>() || payload.is::<Stopped>() {
        return;
    }
    let panic = take_panic(&*payload);
    with(|world| world.fail_by_panic(panic));
    drop_payload(payload);
}

// ---- yielding to the scheduler -----------------------------------------------------------------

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
                if with(|world| world.count_blocking_call()) {
                    leak_current_task();
                }
                return false;
            }
            if with(|world| world.is_dying()) {
                die();
            }
            true
        }
        Context::Scheduler => {
            looks::abandon();
            if with(|world| world.ending || world.is_looking) {
                return false; // destructors after a run, or in an aborted inspection callback
            }
            panic!("a timer callback may not block");
        }
        Context::Threads => false, // an object that has outlived its simulation
    }
}

/// Whether the running task is unwinding, because it was killed or panicked. Calls from its
/// destructors must then not fail.
///
/// `thread::panicking` is not enough: once a task was leaked while it was unwinding, it returns
/// true for the rest of the run.
#[inline]
pub(crate) fn is_unwinding() -> bool {
    match context() {
        Context::Task => std::thread::panicking() && with(World::really_unwinds),
        Context::Scheduler => with(|world| world.ending),
        Context::Threads => false,
    }
}

/// Unwinds the running task, which was killed.
#[cold]
fn die() -> ! {
    if with(|world| world.count_kill()) {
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
    with(|world| world.tasks.current().stuck = true);
    coroutine::suspend();
    unreachable!("a leaked stack is never resumed");
}

/// Suspends the running task until `waiter` is woken or virtual time reaches `deadline`. Returns
/// whether the deadline was reached.
///
/// Before this call, the caller must check [`may_block`], create `waiter` with [`World::prepare`],
/// and store it where another task or a callback will wake it.
#[inline]
pub(crate) fn block(waiter: Waiter, wait: Wait, at: Line, deadline: Option<u64>) -> bool {
    with(|world| world.block(waiter, wait, at, deadline));
    coroutine::suspend();
    let (dying, timed_out) = with(|world| {
        let task = world.tasks.current();
        (task.dying, task.timed_out)
    });
    if dying {
        die();
    }
    timed_out
}

/// Waits for a lock that another task holds. If that closes a cycle of waits, the deadlock is
/// reported immediately.
pub(crate) fn block_on_lock(waiter: Waiter, address: usize, created: Line, at: Line) {
    let (cycle, holder, since) = with(|world| match world.tasks.lock_cycle(address) {
        Some(cycle) => {
            world.report_lock_cycle(&cycle, address, created, at);
            (true, None, 0)
        }
        None => (false, world.waiting_holder(address), world.now()),
    });
    if cycle {
        stop();
    }
    block(waiter, Wait::Lock { address, created }, at, None);
    if let Some(holder) = holder {
        with(|world| world.record_lock_wait(holder, since));
    }
}

/// The decision at a point where a task can let others run.
enum Decision {
    Continue,
    Yield,
    /// Pause until the task's clock shows this time.
    Pause(Waiter, u64),
    Die,
    Stop,
}

/// Lets another task run first if the seed says so. Otherwise calls `proceed`, with the world
/// borrowed.
#[inline]
fn maybe_yield(at: Line, one_in: impl FnOnce(&World) -> u32, proceed: impl FnOnce(&mut World)) {
    if context() != Context::Task || is_unwinding() {
        return;
    }
    let then = with(|world| {
        let one_in = one_in(world);
        let yields = one_in > 0 && world.chooses_to_yield(one_in);
        let yields = yields | world.crashes_here();
        if world.is_dying() {
            Decision::Die
        } else if world.check_watchdog(at) {
            Decision::Stop
        } else if let Some(length) = world.pause_here(at) {
            Decision::Pause(world.prepare(), world.local_now() + length)
        } else if yields {
            Decision::Yield
        } else {
            proceed(world);
            Decision::Continue
        }
    });
    match then {
        Decision::Continue => {}
        Decision::Yield => reschedule(),
        Decision::Pause(waiter, until) => pause(waiter, until, at),
        Decision::Die => die(),
        Decision::Stop => stop(),
    }
}

/// The shortest pause, in nanoseconds, that emits an event. Shorter ones are too frequent.
const REPORTED_PAUSE: u64 = 5_000_000;

#[cold]
fn pause(waiter: Waiter, until: u64, at: Line) {
    if events::listening(Parts::FAULT) {
        let nanos = with(|world| world.time_until(until));
        if nanos >= REPORTED_PAUSE {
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
    let mut holds = false;
    let take = |world: &mut World| {
        if is_free {
            world.tasks.took_lock(address, created, at);
            holds = true;
        }
    };
    maybe_yield(at, |world| world.config.lock_yield_one_in, take);
    holds
}

/// A switch point for an operation that takes time on a real machine, such as a save. Half of the
/// time, another task runs first.
#[inline]
pub(crate) fn switch_point(at: Line) {
    maybe_yield(at, |_| 2, |_| {});
}

/// A point at which a task communicates without a lock, such as a send. The task may be paused or
/// crashed here, but does not otherwise yield.
#[inline]
pub(crate) fn send_point(at: Line) {
    looks::abandon();
    maybe_yield(at, |_| 0, |_| {});
}

/// Reads the clock of the running code. A task that busy-waits for a certain time would spin
/// forever, because virtual time stands still while it runs. So the watchdog counts this line, and
/// can stop the task here, as it does at a lock.
#[inline]
pub(crate) fn read_clock(at: Line) -> u64 {
    let (now, stopped) = with(|world| (world.local_now(), world.check_watchdog(at)));
    if stopped && !is_unwinding() {
        stop();
    }
    now
}

/// Lets other ready tasks run.
pub(crate) fn yield_now(at: Line) {
    // The common case comes first, for speed: a task that is neither dying nor panicking.
    if context() == Context::Task && !std::thread::panicking() {
        let (lives, stopped) = with(|world| (world.yield_unless_dying(), world.check_watchdog(at)));
        if lives {
            suspend_ready();
            if stopped {
                stop();
            }
            return;
        }
    }
    if may_block() {
        reschedule();
    }
}

fn reschedule() {
    with(|world| world.yield_running());
    suspend_ready();
}

/// Yields to the scheduler while the task stays ready.
fn suspend_ready() {
    coroutine::suspend();
    if with(|world| world.is_dying()) {
        die();
    }
}

/// Crashes a node. Its tasks are unwound before anything else runs, including the caller if it
/// belongs to the node.
pub(crate) fn crash_node(node: u32) {
    with(|world| world.nodes.crash(node));
    if context() == Context::Task && may_block() {
        reschedule();
    }
}

/// Pauses a node. If the caller belongs to the node, it stops here until the node continues.
pub(crate) fn pause_node(node: u32) {
    with(|world| world.pause(node));
    if context() == Context::Task && may_block() {
        reschedule();
    }
}
