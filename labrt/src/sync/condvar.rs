//! Condition variables.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::mutex::MutexGuard;
use crate::line::Line;
use crate::sim::{self, Context, Waiter, World};
use crate::threads::{self, Blocked};
use crate::time::Instant;
use crate::wait::Wait;
use std::panic::Location;

/// Makes tasks wait, with a lock released, until another task notifies them.
///
/// A wait may end without a notification, so wait in a loop that checks the condition. A
/// notification without a waiter is lost, so change the condition under the lock.
#[derive(Debug, Default)]
pub struct Condvar {
    threads: parking_lot::Condvar,
    /// Simulated tasks that wait.
    waiters: parking_lot::Mutex<Vec<Waiter>>,
    /// The simulation of the task that waited last; 0 on threads.
    run: AtomicU64,
}

impl Condvar {
    /// A condition variable without waiters.
    pub const fn new() -> Condvar {
        Condvar {
            threads: parking_lot::Condvar::new(),
            waiters: parking_lot::Mutex::new(Vec::new()),
            run: AtomicU64::new(0),
        }
    }

    /// Releases the lock, waits for a notification, and then takes the lock again.
    #[track_caller]
    pub fn wait<T: ?Sized>(&self, guard: &mut MutexGuard<'_, T>) {
        self.wait_for(guard, None, Location::caller());
    }

    /// [`wait`](Condvar::wait) for at most `timeout`. Returns `true` if this time has passed.
    #[track_caller]
    pub fn wait_timeout<T: ?Sized>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        timeout: Duration,
    ) -> bool {
        self.wait_until(guard, crate::now() + timeout)
    }

    /// [`wait`](Condvar::wait) with a deadline. Returns `true` if the deadline has passed.
    #[track_caller]
    pub fn wait_until<T: ?Sized>(&self, guard: &mut MutexGuard<'_, T>, deadline: Instant) -> bool {
        self.wait_for(guard, Some(deadline.as_nanos()), Location::caller())
    }

    fn wait_for<T: ?Sized>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        deadline: Option<u64>,
        at: Line,
    ) -> bool {
        if sim::context() != Context::Threads {
            return self.wait_simulated(guard, deadline, at);
        }
        let deadline = deadline.map(Duration::from_nanos);
        let blocked = Blocked::on(Wait::Condvar, at, deadline);
        let timed_out = match deadline.map(threads::instant_at) {
            Some(until) => self.threads.wait_until(guard.thread_guard(), until).timed_out(),
            None => {
                self.threads.wait(guard.thread_guard());
                false
            }
        };
        drop(blocked);
        guard.reacquired(at);
        timed_out
    }

    fn wait_simulated<T: ?Sized>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        deadline: Option<u64>,
        at: Line,
    ) -> bool {
        if !sim::may_block() {
            return deadline.is_some();
        }
        let waiter = sim::with(|world| world.prepare());
        self.waiters.lock().push(waiter);
        self.run.store(sim::current_run(), Ordering::Relaxed);
        guard.release();
        let timed_out = sim::block(waiter, Wait::Condvar, at, deadline);
        if timed_out {
            self.waiters.lock().retain(|other| *other != waiter);
        }
        guard.reacquire(at);
        timed_out
    }

    /// Fails the run whose tasks wait on this condition variable, if the calling thread does not
    /// belong to that run.
    #[inline]
    fn check_thread(&self, at: Line) {
        let run = self.run.load(Ordering::Relaxed);
        if run != 0 && run != sim::current_run() {
            sim::foreign_use(run, "condition variable", at);
        }
    }

    /// Wakes one of the waiting tasks.
    #[track_caller]
    pub fn notify_one(&self) {
        self.check_thread(Location::caller());
        match sim::context() {
            Context::Threads => _ = self.threads.notify_one(),
            _ => self.wake(|world, waiters| _ = world.wake_one(waiters)),
        }
    }

    /// Wakes all waiting tasks.
    #[track_caller]
    pub fn notify_all(&self) {
        self.check_thread(Location::caller());
        match sim::context() {
            Context::Threads => _ = self.threads.notify_all(),
            _ => self.wake(World::wake_all),
        }
    }

    fn wake(&self, wake: impl FnOnce(&mut World, &mut Vec<Waiter>)) {
        let mut waiters = self.waiters.lock();
        if !waiters.is_empty() {
            sim::with(|world| wake(world, &mut waiters));
        }
    }
}
