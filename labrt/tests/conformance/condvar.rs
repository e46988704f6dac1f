//! Condition variables, tested by building a semaphore from one.
//!
//! [`on_both`] runs each test on threads and in the simulator. A lost notification makes a `join`
//! wait forever, which the simulator reports as a deadlock.

use std::sync::Arc;
use std::time::Duration;

use labrt::{Condvar, JoinHandle, Mutex, MutexGuard};

use crate::{join_all, ms, on_both};

/// The time that a test gives its tasks to begin their waits.
const TIME_TO_BLOCK: Duration = ms(2);

struct Semaphore {
    permits: Mutex<u32>,
    changed: Condvar,
}

impl Semaphore {
    fn empty() -> Arc<Semaphore> {
        Arc::new(Semaphore { permits: Mutex::new(0), changed: Condvar::new() })
    }

    /// Waits until there is a permit, and returns with the lock held.
    fn wait_for_permit(&self) -> MutexGuard<'_, u32> {
        let mut permits = self.permits.lock();
        while *permits == 0 {
            self.changed.wait(&mut permits);
        }
        permits
    }

    fn acquire(&self) {
        *self.wait_for_permit() -= 1;
    }

    /// Takes a permit, unless a wait times out first. Returns whether it has got one.
    fn acquire_within(&self, timeout: Duration) -> bool {
        let mut permits = self.permits.lock();
        while *permits == 0 {
            let timed_out = self.changed.wait_until(&mut permits, labrt::now() + timeout);
            if timed_out {
                return false;
            }
        }
        *permits -= 1;
        true
    }

    /// Adds permits, and notifies one waiter.
    fn release(&self, permits: u32) {
        *self.permits.lock() += permits;
        self.changed.notify_one();
    }

    /// Adds a permit, and notifies all waiters.
    fn release_to_all(&self) {
        *self.permits.lock() += 1;
        self.changed.notify_all();
    }

    /// Starts a task that uses this semaphore.
    fn spawn<T: Send + 'static>(self: &Arc<Self>, body: fn(&Semaphore) -> T) -> JoinHandle<T> {
        let semaphore = Arc::clone(self);
        labrt::spawn(move || body(&semaphore))
    }
}

#[test]
fn a_notified_task_continues_with_the_lock() {
    on_both(|| {
        let semaphore = Semaphore::empty();
        let task = semaphore.spawn(|semaphore| *semaphore.wait_for_permit() += 1);
        labrt::sleep(TIME_TO_BLOCK);

        semaphore.release(5);
        task.join().unwrap();
        assert_eq!(*semaphore.permits.lock(), 6);
    });
}

/// Three permits let three tasks continue, one at a time.
#[test]
fn notify_one_wakes_one_each() {
    on_both(|| {
        let semaphore = Semaphore::empty();
        let tasks = (0..3).map(|_| semaphore.spawn(Semaphore::acquire)).collect();

        for _ in 0..3 {
            labrt::sleep(TIME_TO_BLOCK);
            semaphore.release(1);
        }

        join_all(tasks);
        assert_eq!(*semaphore.permits.lock(), 0);
    });
}

/// The tasks leave the permit where it is, so one notification must let all of them finish.
#[test]
fn notify_all_wakes_all() {
    on_both(|| {
        let semaphore = Semaphore::empty();
        let observe = |semaphore: &Semaphore| drop(semaphore.wait_for_permit());
        let tasks = (0..5).map(|_| semaphore.spawn(observe)).collect();
        labrt::sleep(TIME_TO_BLOCK);

        semaphore.release_to_all();
        join_all(tasks);
    });
}

#[test]
fn wait_until_says_whether_the_time_was_up_and_has_the_lock_again() {
    on_both(|| {
        let semaphore = Semaphore::empty();
        let start = labrt::now();
        let mut permits = semaphore.permits.lock();

        // Without a notification, the wait times out. The loop skips spurious wake-ups.
        while !semaphore.changed.wait_until(&mut permits, labrt::now() + ms(3)) {}
        assert!(start.elapsed() >= ms(3));
        assert!(semaphore.permits.try_lock().is_none());

        // A notification ends it long before its deadline.
        let task = semaphore.spawn(Semaphore::release_to_all);
        while *permits == 0 {
            let deadline = labrt::now() + Duration::from_secs(60);
            assert!(!semaphore.changed.wait_until(&mut permits, deadline));
        }

        // A deadline in the past is a timeout.
        assert!(semaphore.changed.wait_until(&mut permits, start));
        drop(permits);
        task.join().unwrap();
    });
}

/// A notification reaches a waiting task, not one that has just given up.
#[test]
fn a_timed_out_waiter_takes_no_notification_with_it() {
    on_both(|| {
        let semaphore = Semaphore::empty();
        let patient = semaphore.spawn(Semaphore::acquire);
        let impatient = semaphore.spawn(|semaphore| semaphore.acquire_within(TIME_TO_BLOCK));

        // The permit comes at the very moment of the timeout, so either task may get it.
        labrt::sleep(TIME_TO_BLOCK);
        semaphore.release(1);

        let impatient_got_it = impatient.join().unwrap();
        if impatient_got_it {
            semaphore.release(1);
        }
        patient.join().unwrap();
    });
}
