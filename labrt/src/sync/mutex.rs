//! A lock that the simulator controls and that is never poisoned.
//!
//! The value is always inside a real lock, on which threads simply block. Simulated tasks share one
//! OS thread, so they only ever *try* that lock. If it is taken, a task adds a [`Waiter`] to a list
//! and suspends itself. Unlocking wakes one waiter, chosen by the seed, which then tries again, so
//! the lock is as unfair as a real one.
//!
//! The simulator is told who holds which lock, so that it can find cycles. Its reports show the
//! user's source lines, which is why most functions here pass on a line `at`.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::panic::Location;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::line::Line;
use crate::sim::{self, Context, NO_RUN, RunId, Waiter};
use crate::threads;
use crate::wait::Wait;

/// The interval at which a thread that waits for a lock records the holder of the lock.
const HOLDER_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A lock around a value.
///
/// A task that is killed or panics releases the lock without poisoning it. In a simulation, `lock`
/// is a switch point, and a deadlock between locks is reported with the source lines that created
/// and acquired them.
pub struct Mutex<T: ?Sized> {
    state: State,
    value: parking_lot::Mutex<T>,
}

impl<T> Mutex<T> {
    /// An unlocked lock around `value`. Reports name the lock by the calling line.
    #[track_caller]
    pub const fn new(value: T) -> Mutex<T> {
        let state = State {
            created: Location::caller(),
            has_waiters: AtomicBool::new(false),
            waiters: parking_lot::Mutex::new(Vec::new()),
            holder: AtomicU64::new(Holder::NOBODY.encode()),
        };
        Mutex { state, value: parking_lot::Mutex::new(value) }
    }

    /// The value, without the lock.
    pub fn into_inner(self) -> T {
        self.value.into_inner()
    }
}

impl<T: ?Sized> Mutex<T> {
    /// Waits until the lock is free and takes it.
    ///
    /// If a task locks it again while it holds the lock, this is a deadlock: a simulation reports
    /// it, and on threads the task hangs.
    #[track_caller]
    #[inline]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        match sim::context() {
            Context::Threads => {
                let guard = match self.value.try_lock() {
                    Some(guard) => guard,
                    None => self.lock_on_threads(Location::caller()),
                };
                self.state.record_holder(Location::caller());
                MutexGuard { mutex: self, guard: Some(guard) }
            }
            _ => self.lock_simulated(Location::caller()),
        }
    }

    /// Takes the lock if it is free.
    #[track_caller]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        let at = Location::caller();
        let guard = match sim::context() {
            Context::Threads => self.value.try_lock()?,
            _ => self
                .acquire_or_yield(at)
                .or_else(|| sim::with_world(|world| self.try_acquire(world, at)))?,
        };
        self.state.record_holder(at);
        Some(MutexGuard { mutex: self, guard: Some(guard) })
    }

    /// The value. `&mut self` proves that no other task uses the lock.
    pub fn get_mut(&mut self) -> &mut T {
        self.value.get_mut()
    }

    /// Waits for a lock that another thread holds.
    #[cold]
    fn lock_on_threads(&self, at: Line) -> parking_lot::MutexGuard<'_, T> {
        let mut guard = None;
        self.state.wait_on_threads(at, &mut || {
            guard = self.value.try_lock_for(HOLDER_POLL_INTERVAL);
            guard.is_some()
        });
        guard.expect("the wait ends with the lock")
    }

    fn lock_simulated(&self, at: Line) -> MutexGuard<'_, T> {
        let guard = self.acquire_or_yield(at).unwrap_or_else(|| self.acquire(at));
        self.state.record_holder(at);
        MutexGuard { mutex: self, guard: Some(guard) }
    }

    /// Passes the switch point before a lock. Takes the lock if the task does not yield there, and
    /// the lock is free.
    #[inline]
    fn acquire_or_yield(&self, at: Line) -> Option<parking_lot::MutexGuard<'_, T>> {
        let is_free = !self.value.is_locked();
        let is_holder = sim::lock_point(at, self.state.address(), self.state.created, is_free);
        // No other task has run since the lock was free.
        if is_holder { self.value.try_lock() } else { None }
    }

    /// Takes the lock in a simulation. Waits until it is free.
    fn acquire(&self, at: Line) -> parking_lot::MutexGuard<'_, T> {
        loop {
            if let Some(guard) = sim::with_world(|world| self.try_acquire(world, at)) {
                return guard;
            }
            self.state.wait_simulated(at, &|| self.value.is_locked());
        }
    }

    /// Takes the lock in a simulation if it is free.
    #[inline]
    fn try_acquire(
        &self,
        world: &mut sim::World,
        at: Line,
    ) -> Option<parking_lot::MutexGuard<'_, T>> {
        let guard = self.value.try_lock()?;
        world.tasks.record_lock(self.state.address(), self.state.created, at);
        Some(guard)
    }
}

impl<T: Default> Default for Mutex<T> {
    #[track_caller]
    fn default() -> Mutex<T> {
        Mutex::new(T::default())
    }
}

impl<T: ?Sized + fmt::Debug> fmt::Debug for Mutex<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.value.try_lock() {
            Some(value) => f.debug_tuple("Mutex").field(&&*value).finish(),
            None => f.write_str("Mutex(<locked>)"),
        }
    }
}

// ---- holders and waiters -----------------------------------------------------------------------

/// The part of a lock that does not depend on the value. Its code is compiled once, not for each
/// type of value.
struct State {
    created: Line,
    /// False only if `waiters` is empty, in which case unlocking need not take the lock on that
    /// list.
    has_waiters: AtomicBool,
    /// Simulated tasks that wait.
    waiters: parking_lot::Mutex<Vec<Waiter>>,
    /// The [encoded](Holder::encode) holder that took the lock last.
    holder: AtomicU64,
}

impl State {
    /// Identifies the lock, which cannot move while it is held or awaited.
    fn address(&self) -> usize {
        std::ptr::from_ref(self) as usize
    }

    /// Records, for reports of hangs, that the calling task holds the lock. If the lock belongs to
    /// another simulation, that simulation fails.
    #[inline]
    fn record_holder(&self, at: Line) {
        let holder = match sim::current_run() {
            NO_RUN => Holder::ThreadTask(threads::task_number()).encode(),
            run => Holder::Simulation(run).encode(),
        };
        let previous = self.holder.load(Ordering::Relaxed);
        if previous == holder {
            return;
        }

        self.holder.store(holder, Ordering::Relaxed);
        if let Holder::Simulation(run) = Holder::decode(previous)
            && run != NO_RUN
        {
            sim::report_foreign_use(run, "lock", at);
        }
    }

    /// Waits on a thread until `try_lock` succeeds. Before each attempt, records who holds the
    /// lock.
    fn wait_on_threads(&self, at: Line, try_lock: &mut dyn FnMut() -> bool) {
        let wait = Wait::Lock { address: self.address(), created: self.created };
        let blocked = threads::Blocked::on(wait, at, None);
        loop {
            match Holder::decode(self.holder.load(Ordering::Relaxed)) {
                Holder::Simulation(run) => sim::report_foreign_use(run, "lock", at),
                Holder::ThreadTask(number) => blocked.record_holder(number),
            }
            if try_lock() {
                return;
            }
        }
    }

    /// Waits in a simulation until the task is woken for the lock.
    fn wait_simulated(&self, at: Line, is_locked: &dyn Fn() -> bool) {
        if !sim::may_block() {
            // A task that is being killed needs a lock that another task holds. It can neither
            // wait nor continue.
            sim::leak_current_task();
        }

        let waiter = sim::with_world(|world| world.begin_wait());
        self.waiters.lock().push(waiter);
        self.has_waiters.store(true, Ordering::Relaxed);

        // The guard is dropped only if the task is killed, and so unwinds out of the wait.
        let forward = ForwardWakeUp { state: self, is_locked };
        sim::block_on_lock(waiter, self.address(), self.created, at);
        std::mem::forget(forward);
    }

    /// Records in the simulation that the lock was released, and wakes one task that waits for it.
    #[inline]
    fn on_release(&self) {
        sim::with_world(|world| world.tasks.record_unlock(self.address()));
        // An inspection callback only ever takes a lock that is free. Whoever released the lock
        // before has already woken the next waiter, so the callback must not wake another.
        if self.has_waiters.load(Ordering::Relaxed) && !sim::is_inspecting() {
            self.wake_one();
        }
    }

    fn wake_one(&self) {
        let mut waiters = self.waiters.lock();
        sim::with_world(|world| world.wake_one(&mut waiters));
        self.has_waiters.store(!waiters.is_empty(), Ordering::Relaxed);
    }
}

/// Who has taken a lock. It is stored in one atomic word, whose lowest bit selects the variant.
#[derive(Clone, Copy)]
enum Holder {
    /// Some task of this simulation.
    Simulation(RunId),
    /// The task with this number, on threads.
    ThreadTask(u64),
}

impl Holder {
    const NOBODY: Holder = Holder::Simulation(NO_RUN);

    #[inline]
    const fn encode(self) -> u64 {
        match self {
            Holder::Simulation(run) => run << 1,
            Holder::ThreadTask(number) => (number << 1) | 1,
        }
    }

    #[inline]
    fn decode(word: u64) -> Holder {
        if word & 1 == 0 { Holder::Simulation(word >> 1) } else { Holder::ThreadTask(word >> 1) }
    }
}

/// Passes a wake-up on to the next waiter if the task that received it is killed before it can take
/// the lock.
struct ForwardWakeUp<'a> {
    state: &'a State,
    is_locked: &'a dyn Fn() -> bool,
}

impl Drop for ForwardWakeUp<'_> {
    fn drop(&mut self) {
        let ForwardWakeUp { state, is_locked } = self;
        if !is_locked() {
            state.wake_one();
        }
    }
}

// ---- the guard ---------------------------------------------------------------------------------

/// Gives access to the value. Releases the lock when it is dropped.
#[must_use = "the lock is released as soon as the guard is dropped"]
pub struct MutexGuard<'a, T: ?Sized> {
    mutex: &'a Mutex<T>,
    /// `None` only while a condition variable waits with the lock released.
    guard: Option<parking_lot::MutexGuard<'a, T>>,
}

impl<'a, T: ?Sized> MutexGuard<'a, T> {
    /// Releases the lock during a wait in a simulation.
    pub(super) fn release(&mut self) {
        drop(self.guard.take());
        self.mutex.state.on_release();
    }

    /// Acquires the lock again after the wait.
    pub(super) fn reacquire(&mut self, at: Line) {
        self.guard = Some(self.mutex.acquire(at));
        self.mutex.state.record_holder(at);
    }

    /// Records that a wait on threads has taken the lock again for this task.
    pub(super) fn record_reacquired(&self, at: Line) {
        self.mutex.state.record_holder(at);
    }

    /// The guard that a condition variable of the threads back end needs for waiting.
    pub(super) fn thread_guard(&mut self) -> &mut parking_lot::MutexGuard<'a, T> {
        self.guard.as_mut().expect("a guard outside a wait holds its lock")
    }
}

impl<T: ?Sized> Drop for MutexGuard<'_, T> {
    #[inline]
    fn drop(&mut self) {
        // A task that is killed while it waits on a condition variable does not hold the lock.
        let Some(guard) = self.guard.take() else { return };
        drop(guard);
        if sim::context() != Context::Threads {
            self.mutex.state.on_release();
        }
    }
}

impl<T: ?Sized> Deref for MutexGuard<'_, T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        self.guard.as_ref().expect("a guard outside a wait holds its lock")
    }
}

impl<T: ?Sized> DerefMut for MutexGuard<'_, T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        self.guard.as_mut().expect("a guard outside a wait holds its lock")
    }
}

impl<T: ?Sized + fmt::Debug> fmt::Debug for MutexGuard<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}
