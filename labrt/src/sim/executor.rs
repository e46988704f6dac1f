//! The main loop of a simulation, which runs its tasks and timer callbacks one at a time.
//!
//! The [`World`] holds the state of the run and decides what happens next. The executor carries
//! that out, because user code must not run while the world is borrowed ([`with_world`]).
//!
//! Each task is a coroutine, which runs until it hands control back. The submodules contain the
//! task's side of that: it waits for something ([`blocking`]), lets other tasks go first
//! ([`switch_points`]), or has been killed and unwinds its stack ([`unwinding`]).

mod blocking;
mod switch_points;
mod unwinding;

use std::panic::{self, AssertUnwindSafe};

use super::context::{self, Context};
use super::coroutine::{Coroutine, Outcome};
use super::ids::{NodeId, TaskId, TaskSlot};
use super::inspection;
use super::panics::{drop_payload, take_panic};
use super::world::{Callback, Next, World, with_world};
use crate::line::Line;
pub(crate) use blocking::{block, block_on_lock, may_block};
pub(crate) use switch_points::{
    crash_node, feigns_contention, fine_point, lock_point, pause_node, read_clock, send_point,
    snapshot_point, switch_point, yield_now,
};
pub(super) use unwinding::unwind_stopped;
use unwinding::{Killed, Stopped};
pub(crate) use unwinding::{is_unwinding, leak_current_task};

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

/// Starts a task. Returns `None` if it will never run because its node has crashed, the run is
/// ending, or the system has no stack for it, which fails the run.
///
/// `body` is boxed, so that this function and those below it are compiled once instead of once for
/// each task of each test. The allocation costs less than a hundredth of an RPC.
pub(crate) fn spawn_task(
    node: NodeId,
    name: &'static str,
    spawned: Line,
    body: Box<dyn FnOnce() + Send>,
) -> Option<TaskId> {
    let stack_size = with_world(|world| world.accepts_tasks(node).then(|| world.reserve_stack()))?;
    // Every task, including the root task, gets the configured stack size. Our own frames need
    // little of it, and unused pages cost nothing.
    match Coroutine::new(stack_size, move || task_entry(body)).map(Box::new) {
        Ok(coroutine) => Some(with_world(|world| world.add_task(node, name, spawned, coroutine))),
        Err(error) => {
            with_world(|world| world.fail_by_lack_of_stacks(&error));
            None
        }
    }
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
