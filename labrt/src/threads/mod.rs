//! The threads back end: OS threads and the wall clock.
//!
//! Only this module of the workspace starts threads, reads the clock and asks the system for
//! entropy. Tasks run on a [`pool`] of threads, short ones through a shared queue ([`brief`]), and
//! callbacks on one [`timer`] thread. Every wait is registered in [`waits`], for reports of hangs.
#![expect(
    clippy::disallowed_methods,
    reason = "this is the back end that the ban on threads and clocks points everyone else to"
)]

mod brief;
mod cpu_time;
mod pool;
mod timer;
mod waits;

use std::cell::RefCell;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng as _, SeedableRng};

pub(crate) use brief::start_brief;
pub(crate) use cpu_time::{ThreadSample, ThreadTimes};
pub(crate) use pool::start;
pub(crate) use timer::after;
#[cfg(test)]
pub(crate) use waits::Task;
pub(crate) use waits::{
    Blocked, NO_TASK, RunScope, RunStatus, Running, TaskStatus, Waiting, WatchedRun, current_run,
    new_run, run_status, task_number,
};

use crate::line::Line;
use crate::wait::Wait;

/// Time since the first use of the clock in this process.
pub(crate) fn now() -> Duration {
    static START: OnceLock<Instant> = OnceLock::new();
    START.get_or_init(Instant::now).elapsed()
}

/// Converts a deadline to the system's clock. Deadlines more than a century ahead are moved to a
/// century from now, because the system's clock cannot represent all of them.
pub(crate) fn instant_at(deadline: Duration) -> Instant {
    const CENTURY: Duration = Duration::from_hours(100 * 365 * 24);
    Instant::now() + deadline.saturating_sub(now()).min(CENTURY)
}

/// Blocks the calling thread. The report of a hang shows it as sleeping at the line `at`.
pub(crate) fn sleep(duration: Duration, at: Line) {
    let _blocked = Blocked::on(Wait::Sleep, at, Some(now().saturating_add(duration)));
    std::thread::sleep(duration);
}

pub(crate) fn yield_now() {
    std::thread::yield_now();
}

/// Starts an OS thread outside the pool.
pub(crate) fn start_os_thread(
    name: String,
    body: impl FnOnce() + Send + 'static,
) -> std::io::Result<()> {
    std::thread::Builder::new().name(name).spawn(body).map(drop)
}

thread_local! {
    static RNG: RefCell<Option<Xoshiro256PlusPlus>> = const { RefCell::new(None) };
}

/// A random number from this thread's generator, which the system has seeded.
pub(crate) fn draw() -> u64 {
    RNG.with(|cell| cell.borrow_mut().get_or_insert_with(seeded_generator).next_u64())
}

fn seeded_generator() -> Xoshiro256PlusPlus {
    // The keys of std's hasher are the only entropy that every platform offers without another
    // dependency.
    use std::hash::{BuildHasher, Hasher};
    let mut hasher = std::hash::RandomState::new().build_hasher();
    hasher.write_u128(now().as_nanos());
    Xoshiro256PlusPlus::seed_from_u64(hasher.finish())
}
