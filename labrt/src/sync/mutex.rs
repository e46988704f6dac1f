//! A lock that the simulator controls and that is never poisoned.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::line::Line;
use crate::sim::{self, Context, Waiter};
use crate::threads;
use crate::wait::Wait;
use std::panic::Location;

/// A lock around a value.
///
/// A task that is killed or panics releases the lock without poisoning it. In a simulation, `lock`
/// is a switch point, and a deadlock between locks is reported with the source lines that created
/// and acquired them.
pub struct Mutex<T: ?Sized> {
    state: State,
    value: parking_lot::Mutex<T>,
}

/// The part of a lock that does not depend on the value. Its code is compiled once, not for each
/// type of value.
struct State {
    created: Line,
    /// False only if `waiters` is empty, in which case unlocking need not take the lock on that
    /// list.
    contended: AtomicBool,
    /// Simulated tasks that wait.
    waiters: parking_lot::Mutex<Vec<Waiter>>,
    /// Who took the lock last. An even value is twice the number of a simulation. An odd value is
    /// twice the number of a task on threads, plus one. 0 means nobody.
    holder: AtomicU64,
}

/// The interval at which a thread that waits for a lock records the holder of the lock.
const HOLDER_POLL_INTERVAL: Duration = Duration::from_millis(250);

impl<T> Mutex<T> {
    /// An unlocked lock around `value`. Reports name the lock by the calling line.
    #[track_caller]
    pub const fn new(value: T) -> Mutex<T> {
        let state = State {
            created: Location::caller(),
            contended: AtomicBool::new(false),
            waiters: parking_lot::Mutex::new(Vec::new()),
            holder: AtomicU64::new(0),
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
                self.state.taken(Location::caller());
                MutexGuard { mutex: self, guard: Some(guard) }
            }
            _ => self.lock_simulated(Location::caller()),
        }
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

    /// Takes the lock in a simulation if it is free.
    #[inline]
    fn take(&self, world: &mut sim::World, at: Line) -> Option<parking_lot::MutexGuard<'_, T>> {
        let guard = self.value.try_lock()?;
        world.tasks.took_lock(self.state.address(), self.state.created, at);
        Some(guard)
    }

    /// Passes the switch point before a lock. Takes the lock if the task does not yield there, and
    /// the lock is free.
    #[inline]
    fn take_or_yield(&self, at: Line) -> Option<parking_lot::MutexGuard<'_, T>> {
        let is_free = !self.value.is_locked();
        let holds = sim::lock_point(at, self.state.address(), self.state.created, is_free);
        // No other task has run since the lock was free.
        if holds { self.value.try_lock() } else { None }
    }

    fn lock_simulated(&self, at: Line) -> MutexGuard<'_, T> {
        let guard = self.take_or_yield(at).unwrap_or_else(|| self.acquire(at));
        self.state.taken(at);
        MutexGuard { mutex: self, guard: Some(guard) }
    }

    /// Takes the lock in a simulation. Waits until it is free.
    fn acquire(&self, at: Line) -> parking_lot::MutexGuard<'_, T> {
        loop {
            if let Some(guard) = sim::with(|world| self.take(world, at)) {
                return guard;
            }
            self.state.wait_simulated(at, &|| self.value.is_locked());
        }
    }

    /// Takes the lock if it is free.
    #[track_caller]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        let at = Location::caller();
        let guard = match sim::context() {
            Context::Threads => self.value.try_lock()?,
            _ => self.take_or_yield(at).or_else(|| sim::with(|world| self.take(world, at)))?,
        };
        self.state.taken(at);
        Some(MutexGuard { mutex: self, guard: Some(guard) })
    }

    /// The value. `&mut self` proves that no other task uses the lock.
    pub fn get_mut(&mut self) -> &mut T {
        self.value.get_mut()
    }
}

impl State {
    fn address(&self) -> usize {
        std::ptr::from_ref(self) as usize
    }

    /// Records, for reports of hangs, that the calling task holds the lock. If the lock belongs to
    /// another simulation, that simulation fails.
    #[inline]
    fn taken(&self, at: Line) {
        let holder = match sim::current_run() {
            0 => 2 * threads::task_number() + 1,
            run => 2 * run,
        };
        let before = self.holder.load(Ordering::Relaxed);
        if before != holder {
            self.holder.store(holder, Ordering::Relaxed);
            if before != 0 && before & 1 == 0 {
                sim::foreign_use(before / 2, "lock", at);
            }
        }
    }

    /// Waits on a thread until `take` succeeds.
    fn wait_on_threads(&self, at: Line, take: &mut dyn FnMut() -> bool) {
        let wait = Wait::Lock { address: self.address(), created: self.created };
        let blocked = threads::Blocked::on(wait, at, None);
        loop {
            let holder = self.holder.load(Ordering::Relaxed);
            match holder % 2 {
                0 => sim::foreign_use(holder / 2, "lock", at),
                _ => blocked.held_by(holder / 2),
            }
            if take() {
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
        let waiter = sim::with(|world| world.prepare());
        self.waiters.lock().push(waiter);
        self.contended.store(true, Ordering::Relaxed);
        let forward = ForwardWakeUp(self, is_locked);
        sim::block_on_lock(waiter, self.address(), self.created, at);
        std::mem::forget(forward);
    }

    /// Records in the simulation that the lock was released, and wakes one task that waits for it.
    #[inline]
    fn released(&self) {
        sim::with(|world| world.tasks.released_lock(self.address()));
        // An inspection callback only ever takes a lock that is free. Whoever released the lock
        // before has already woken the next waiter, so the callback must not wake another.
        if self.contended.load(Ordering::Relaxed) && !sim::is_looking() {
            self.wake_one();
        }
    }

    fn wake_one(&self) {
        let mut waiters = self.waiters.lock();
        sim::with(|world| world.wake_one(&mut waiters));
        self.contended.store(!waiters.is_empty(), Ordering::Relaxed);
    }
}

/// Passes a wake-up on to the next waiter if the task that received it is killed before it can take
/// the lock.
struct ForwardWakeUp<'a>(&'a State, &'a dyn Fn() -> bool);

impl Drop for ForwardWakeUp<'_> {
    fn drop(&mut self) {
        let ForwardWakeUp(state, is_locked) = self;
        if !is_locked() {
            state.wake_one();
        }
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
        self.mutex.state.released();
    }

    /// Acquires the lock again after the wait.
    pub(super) fn reacquire(&mut self, at: Line) {
        self.guard = Some(self.mutex.acquire(at));
        self.mutex.state.taken(at);
    }

    /// Records that a wait on threads has taken the lock again for this task.
    pub(super) fn reacquired(&self, at: Line) {
        self.mutex.state.taken(at);
    }

    /// The guard that a condition variable of the threads back end needs for waiting.
    pub(super) fn thread_guard(&mut self) -> &mut parking_lot::MutexGuard<'a, T> {
        self.guard.as_mut().expect("a guard outside a wait holds its lock")
    }
}

impl<T: ?Sized> Drop for MutexGuard<'_, T> {
    #[inline]
    fn drop(&mut self) {
        let held = self.guard.take();
        if held.is_some() {
            drop(held);
            if sim::context() != Context::Threads {
                self.mutex.state.released();
            }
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
