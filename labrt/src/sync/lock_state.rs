//! The holder of a [`Mutex`](super::Mutex), and the tasks that wait for it.
//!
//! Mutual exclusion does not depend on this state, because the value is inside a real lock. The
//! holder is recorded for two kinds of report. On threads, that of a hang says who has the lock.
//! A simulation fails if a thread outside it uses one of its locks, because its seed would no
//! longer determine the run. The parameter `at` is the user's source line, for those reports.

use std::mem::DropGuard;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::fine;
use crate::line::Line;
use crate::sim::{self, NO_RUN, RunId, Waiter};
use crate::threads;
use crate::wait::Wait;

/// The part of a lock that does not depend on the value. Its code is compiled once, not for each
/// type of value.
pub(super) struct LockState {
    /// The source line that created the lock, by which reports name it.
    pub(super) created: Line,
    /// False only if `waiters` is empty, in which case unlocking need not take the lock on that
    /// list.
    has_waiters: AtomicBool,
    /// Simulated tasks that wait.
    waiters: parking_lot::Mutex<Vec<Waiter>>,
    /// The [encoded](Holder::encode) holder that took the lock last.
    holder: AtomicU64,
}

impl LockState {
    pub(super) const fn new(created: Line) -> LockState {
        LockState {
            created,
            has_waiters: AtomicBool::new(false),
            waiters: parking_lot::Mutex::new(Vec::new()),
            holder: AtomicU64::new(Holder::NOBODY.encode()),
        }
    }

    /// Identifies the lock, which cannot move while it is held or awaited.
    pub(super) fn address(&self) -> usize {
        std::ptr::from_ref(self) as usize
    }

    /// Records, for reports of hangs, that the calling task holds the lock. If the lock belongs to
    /// another simulation, that simulation fails.
    pub(super) fn record_holder(&self, at: Line) {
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

    /// Whether the calling task has taken the lock last. All threads that labrt has not started
    /// count as one task.
    pub(super) fn is_caller_last_holder(&self) -> bool {
        let in_simulation =
            sim::if_simulated(|world| world.tasks.is_held_by_running_task(self.address()));
        in_simulation.unwrap_or_else(|| {
            let caller = Holder::ThreadTask(threads::task_number());
            self.holder.load(Ordering::Relaxed) == caller.encode()
        })
    }

    /// Waits on a thread until `try_lock` succeeds. Before each attempt, records who holds the
    /// lock.
    pub(super) fn wait_on_threads(&self, at: Line, try_lock: &mut dyn FnMut() -> bool) {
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
    pub(super) fn wait_simulated(&self, at: Line, is_locked: &dyn Fn() -> bool) {
        if !sim::may_block() {
            // A task that is being killed needs a lock that another task holds. It can neither
            // wait nor continue.
            sim::leak_current_task();
        }

        let waiter = sim::with_world(|world| world.begin_wait());
        self.waiters.lock().push(waiter);
        self.has_waiters.store(true, Ordering::Relaxed);

        // A task that is killed unwinds out of the wait. It may have received a wake-up, which it
        // must then pass on to the next waiter.
        let forward_if_killed = DropGuard::new((), |()| {
            if !is_locked() {
                self.wake_one();
            }
        });
        sim::block_on_lock(waiter, self.address(), self.created, at);
        DropGuard::dismiss(forward_if_killed);
    }

    /// Records in the simulation that the lock was released, and wakes one task that waits for it.
    #[inline]
    pub(super) fn on_release(&self) {
        sim::with_world(|world| world.tasks.record_unlock(self.address()));
        // An inspection callback only ever takes a lock that is free. Whoever released the lock
        // before has already woken the next waiter, so the callback must not wake another.
        if self.has_waiters.load(Ordering::Relaxed) && !sim::is_inspecting() {
            self.wake_one();
        }
    }

    /// [`on_release`](LockState::on_release) for a task that does not go on to wait. The fine mode
    /// has a point afterwards, which belongs to the line that has taken the lock.
    pub(super) fn on_unlock(&self) {
        if fine::is_on() { self.on_unlock_in_fine_mode() } else { self.on_release() }
    }

    #[cold]
    fn on_unlock_in_fine_mode(&self) {
        let taken_at = sim::with_world(|world| world.tasks.taken_at(self.address()));
        self.on_release();
        if let Some(at) = taken_at {
            fine::point(at);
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
