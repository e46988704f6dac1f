//! The loop that runs a simulation, and the functions by which a task gives up the processor.
//!
//! How a task is killed: the world marks it as dying, and the executor resumes it. [`block`] then
//! raises [`Killed`] in it with `resume_unwind`, so no panic hook runs. Destructors run while the
//! stack unwinds, and the bottom of the stack catches the unwinding.
//!
//! A task must not suspend itself while it unwinds: the count of panics belongs to the OS thread,
//! and other tasks would see it. So every blocking call first checks [`may_block`] and otherwise
//! returns at once.
//!
//! Some tasks cannot be killed: the task catches the unwinding, loops over blocking calls in a
//! destructor, or needs a lock that another task holds. Such a task is given up. Its stack is
//! leaked, and the report names it.

use std::panic::{self, AssertUnwindSafe};

use super::context::{self, Context, context};
use super::coroutine::{self, Coroutine, Outcome};
use super::failure::FailureKind;
use super::looks;
use super::panics::{Panic, drop_payload, take_panic};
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
                // In the common case, one borrow of the world serves both purposes.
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

/// [`drive`] with [looks](super::looks). It is a loop of its own, so that other runs pay nothing.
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

/// Lets a task run until it gives up the processor.
#[inline]
fn enter(coroutine: &mut Coroutine) -> Outcome {
    context::set_context(Context::Task);
    let outcome = coroutine.resume();
    context::set_context(Context::Scheduler);
    outcome
}

/// Gives up a task that can neither continue nor end.
#[cold]
fn leak(slot: u32, stuck: Coroutine) {
    with(|world| world.finished(slot));
    stuck.leak();
}

/// Lets a task run until it gives up the processor or ends.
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
        let Panic { text, line, .. } = take_panic(&*payload);
        let message = format!("in a timer callback: {text}");
        with(|world| world.fail_because(FailureKind::TaskPanic, line, message));
    }
    drop_payload(payload);
}

/// Kills all tasks of `node`. `None`: all tasks.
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
    // The frames below this one are few; a larger stack than asked for costs nothing, the root
    // task gets the same.
    let coroutine = Box::new(Coroutine::new(stack_size, move || bottom(body)));
    Some(with(|world| world.add_task(node, name, spawned, coroutine)))
}

/// The lowest frame of every task. All unwinding ends here.
fn bottom(body: Box<dyn FnOnce() + Send>) {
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
    let Panic { text, line, .. } = take_panic(&*payload);
    with(|world| world.fail_because(FailureKind::TaskPanic, line, text));
    drop_payload(payload);
}

// ---- giving up the processor -------------------------------------------------------------------

/// Whether the running code may wait. If a task that unwinds may not, the blocking call must return
/// at once.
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
                if with(|world| world.refuse()) {
                    give_up();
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
                return false; // destructors of what a run or a look left behind
            }
            panic!("a timer callback may not block");
        }
        Context::Threads => false, // an object that was carried out of its simulation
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
        give_up();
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
pub(crate) fn give_up() -> ! {
    assert!(context() == Context::Task, "a lock is needed that a leaked task holds");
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

/// Waits for a lock that another task holds. If such waits form a ring, it is reported at once.
pub(crate) fn block_on_lock(waiter: Waiter, address: usize, created: Line, at: Line) {
    let (ring, holder, since) = with(|world| match world.tasks.lock_ring(address) {
        Some(ring) => {
            world.report_ring(&ring, address, created, at);
            (true, None, 0)
        }
        None => (false, world.waiting_holder(address), world.now()),
    });
    if ring {
        stop();
    }
    block(waiter, Wait::Lock { address, created }, at, None);
    if let Some(holder) = holder {
        with(|world| world.had_to_wait(holder, since));
    }
}

/// The decision at a point where a task can let others run.
enum AtPoint {
    GoOn,
    Yield,
    /// Wait until this moment of the task's clock.
    Pause(Waiter, u64),
    Die,
    Stop,
}

/// Lets another task run first if the seed decides so. Otherwise returns the result of `go_on`,
/// which is called with the world borrowed.
#[inline]
fn maybe_yield<R>(
    at: Line,
    one_in: impl FnOnce(&World) -> u32,
    go_on: impl FnOnce(&mut World) -> Option<R>,
) -> Option<R> {
    if context() != Context::Task || is_unwinding() {
        return None;
    }
    let (then, result) = with(|world| {
        let one_in = one_in(world);
        let yields = one_in > 0 && world.chooses_to_yield(one_in);
        let yields = yields | world.crashes_here();
        if world.is_dying() {
            (AtPoint::Die, None)
        } else if world.passes(at) {
            (AtPoint::Stop, None)
        } else if let Some(length) = world.pause_here(at) {
            (AtPoint::Pause(world.prepare(), world.local_now() + length), None)
        } else if yields {
            (AtPoint::Yield, None)
        } else {
            (AtPoint::GoOn, go_on(world))
        }
    });
    match then {
        AtPoint::GoOn => {}
        AtPoint::Yield => reschedule(),
        AtPoint::Pause(waiter, until) => pause(waiter, until, at),
        AtPoint::Die => die(),
        AtPoint::Stop => stop(),
    }
    result
}

/// Shorter delays of a task, in nanoseconds, are too frequent to have an event.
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

/// A point at which a lock is taken. `take` tries to take it, unless another task runs first.
/// Returns the result of `take`.
#[inline]
pub(crate) fn lock_point<R>(at: Line, take: impl FnOnce(&mut World) -> Option<R>) -> Option<R> {
    maybe_yield(at, |world| world.config.lock_yield_one_in, take)
}

/// A point that takes time on a real machine, such as a save. Every second one lets another task
/// run first.
#[inline]
pub(crate) fn switch_point(at: Line) {
    maybe_yield(at, |_| 2, |_| None::<()>);
}

/// A point at which a task shows something to others without a lock, such as a send.
#[inline]
pub(crate) fn send_point(at: Line) {
    looks::abandon();
    maybe_yield(at, |_| 0, |_| None::<()>);
}

/// The time on the clock of the running code. A task may loop until this time has come, which it
/// never does. So the loop is named, and stopped, like one that takes locks.
#[inline]
pub(crate) fn read_clock(at: Line) -> u64 {
    let (now, stopped) = with(|world| (world.local_now(), world.passes(at)));
    if stopped && !is_unwinding() {
        stop();
    }
    now
}

/// Lets other ready tasks run.
pub(crate) fn yield_now(at: Line) {
    // The common case comes first, for speed: a task that is neither dying nor panicking.
    if context() == Context::Task && !std::thread::panicking() {
        let (lives, stopped) = with(|world| (world.yield_living(), world.passes(at)));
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

/// Gives up the processor while the task stays ready.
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
