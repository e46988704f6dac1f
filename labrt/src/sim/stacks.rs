//! Reuses the stacks of simulated tasks that have ended.
//!
//! A run spawns a task for every request, so a new stack must be cheap. Idle stacks are kept at two
//! levels: each simulation's OS thread has a list of its own, which needs no lock, and refills it
//! in batches from a pool that the whole process shares.

use std::cell::Cell;
use std::io;

use corosensei::stack::DefaultStack;
use parking_lot::Mutex;

/// A stack that no task uses, with the size that was requested for it.
struct IdleStack {
    size: usize,
    stack: DefaultStack,
}

/// The stacks of finished tasks of all simulations in the process. Allocating a stack takes three
/// system calls, whereas reusing one takes none.
///
/// A run never waits for this lock. On a busy machine, its holder may lack a processor for so long
/// that the watchdog would take the waiting run for one that sleeps.
static POOL: Mutex<Vec<IdleStack>> = Mutex::new(Vec::new());

/// The maximum number of idle stacks in a pool. Any others are unmapped.
const POOL_LIMIT: usize = 1024;

/// How many stacks a thread takes from [`POOL`] when it has none left.
const REFILL_BATCH: usize = 64;

thread_local! {
    /// This OS thread's part of the pool, so that most accesses take no lock.
    static IDLE: Cell<Vec<IdleStack>> = const { Cell::new(Vec::new()) };
}

/// Takes an idle stack of this size, or allocates a new one.
pub(super) fn take_stack(size: usize) -> io::Result<DefaultStack> {
    let mut idle = IDLE.with(Cell::take);
    if idle.is_empty()
        && let Some(mut pool) = POOL.try_lock()
    {
        let batch_start = pool.len().saturating_sub(REFILL_BATCH);
        idle.extend(pool.drain(batch_start..));
    }

    // Nearly all tasks use the same size, so the search usually ends at the last stack.
    let position = idle.iter().rposition(|candidate| candidate.size == size);
    let reused = position.map(|position| idle.swap_remove(position));
    IDLE.with(|cell| cell.set(idle));

    match reused {
        Some(IdleStack { stack, .. }) => Ok(stack),
        None => DefaultStack::new(size),
    }
}

/// Keeps a stack for reuse by this OS thread, or unmaps it if there are enough.
pub(super) fn release_stack(size: usize, stack: DefaultStack) {
    let mut idle = IDLE.with(Cell::take);
    if idle.len() < POOL_LIMIT {
        idle.push(IdleStack { size, stack });
    }
    IDLE.with(|cell| cell.set(idle));
}

/// Moves this OS thread's idle stacks to the pool of the process, when its simulation has ended.
pub(super) fn return_stacks() {
    // The stacks that remain here are unmapped after the lock is released, because that is slow.
    let mut idle = IDLE.with(Cell::take);
    let Some(mut pool) = POOL.try_lock() else { return };
    let free_space = POOL_LIMIT.saturating_sub(pool.len());
    pool.extend(idle.drain(..free_space.min(idle.len())));
}

#[cfg(test)]
mod tests {
    use crate::sim::{self, Config};

    /// With 128 runs on two cores, correct Rafts failed as if they had slept.
    #[test]
    fn a_run_does_not_wait_for_the_pool() {
        let _held_by_a_preempted_thread = super::POOL.lock();
        let run = sim::run(Config::new(1), || crate::spawn(|| ()).join());
        assert!(run.result.is_ok(), "{:?}", run.result);
    }
}
