//! The back end and the run to which the calling OS thread belongs.
//!
//! Nearly every function of the crate begins by asking [`context`] whether it is simulated. A
//! simulation has one OS thread to itself, so a thread-local has the answer, and simulations can
//! run in parallel with each other and with ordinary threads.

use std::cell::Cell;

/// The number of a simulation in this process, counted from 1. Objects remember it, so that their
/// use by another thread can be detected. It is only ever compared, so it cannot influence a run.
pub(crate) type RunId = u64;

/// The [`RunId`] of everything outside a simulation.
pub(crate) const NO_RUN: RunId = 0;

/// The kind of code that this OS thread is running.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Context {
    /// No simulation: the threads back end.
    Threads,
    /// The scheduler of a simulation, or a timer callback it runs.
    Scheduler,
    /// A simulated task. Unlike a callback, it has a stack of its own, and so can block.
    Task,
}

thread_local! {
    static CONTEXT: Cell<Context> = const { Cell::new(Context::Threads) };
    static RUN: Cell<RunId> = const { Cell::new(NO_RUN) };
}

/// Whether the calling code runs on threads, in the simulator's scheduler or in a simulated task.
// This and its frequent callers, such as `now`, are not marked `#[inline]`. The labs' tests are
// compiled without optimisation, where a copy of an access to a thread-local takes four calls.
pub(crate) fn context() -> Context {
    CONTEXT.with(Cell::get)
}

pub(super) fn set_context(context: Context) {
    CONTEXT.with(|cell| cell.set(context));
}

/// The simulation that this OS thread runs, or [`NO_RUN`].
#[inline]
pub(crate) fn current_run() -> RunId {
    RUN.with(Cell::get)
}

pub(super) fn set_run(run: RunId) {
    RUN.with(|cell| cell.set(run));
}
