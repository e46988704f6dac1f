//! [`Mutex`] excludes other tasks, forgets no waiter, and is never poisoned. [`on_both`] runs each
//! test on threads and in the simulator.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use labrt::{Condvar, Mutex, channel};

use crate::{join_all, ms, on_both};

/// Each task reads, switches and writes. Without the lock, increments would be lost.
#[test]
fn only_one_task_has_the_lock() {
    const TASKS: u32 = 6;
    const INCREMENTS_EACH: u32 = 20;

    on_both(|| {
        let counter = Arc::new(Mutex::new(0));
        let tasks: Vec<_> = (0..TASKS)
            .map(|_| {
                let counter = Arc::clone(&counter);
                labrt::spawn(move || {
                    for _ in 0..INCREMENTS_EACH {
                        let mut value = counter.lock();
                        let seen = *value;
                        labrt::yield_now();
                        *value = seen + 1;
                    }
                })
            })
            .collect();

        join_all(tasks);
        assert_eq!(*counter.lock(), TASKS * INCREMENTS_EACH);
    });
}

#[test]
fn try_lock_fails_while_another_task_holds_it() {
    on_both(|| {
        let lock = Arc::new(Mutex::new(1));
        let (to_holder, from_test) = channel::bounded::<()>(0);
        let (to_test, from_holder) = channel::bounded::<()>(0);
        let task = labrt::spawn({
            let lock = Arc::clone(&lock);
            move || {
                let _guard = lock.lock();
                to_test.send(()).unwrap();
                from_test.recv().unwrap();
            }
        });

        // The task holds the lock between the two messages.
        from_holder.recv().unwrap();

        assert!(lock.try_lock().is_none());
        assert_eq!(format!("{lock:?}"), "Mutex(<locked>)");

        to_holder.send(()).unwrap();
        task.join().unwrap();
        assert_eq!(lock.try_lock().map(|value| *value), Some(1));
    });
}

/// Every waiting task gets the lock in the end, however long the queue is.
#[test]
fn every_waiter_gets_its_turn() {
    on_both(|| {
        let lock = Arc::new(Mutex::new(Vec::new()));
        let guard = lock.lock();
        let tasks: Vec<_> = (0..10)
            .map(|number| {
                let lock = Arc::clone(&lock);
                labrt::spawn(move || lock.lock().push(number))
            })
            .collect();

        // Give all tasks the time to queue up.
        labrt::sleep(ms(3));
        drop(guard);
        join_all(tasks);

        let mut order = lock.lock().clone();
        order.sort_unstable();
        assert_eq!(order, (0..10).collect::<Vec<_>>());
    });
}

#[test]
fn a_lock_whose_holder_unwinds_is_free_and_usable() {
    on_both(|| {
        let lock = Mutex::new(1);
        let caught = catch_unwind(AssertUnwindSafe(|| {
            let _guard = lock.lock();
            resume_unwind(Box::new("out"));
        }));
        assert!(caught.is_err());

        *lock.lock() += 1;
        assert_eq!(*lock.lock(), 2);
    });
}

#[test]
fn a_lock_can_hold_an_unsized_value() {
    on_both(|| {
        let mut boxed: Box<Mutex<[u8]>> = Box::new(Mutex::new([1, 2, 3]));
        boxed.get_mut()[0] = 9;
        assert_eq!(boxed.lock().iter().sum::<u8>(), 14);
    });
}

#[test]
fn a_lock_forwards_debug_and_default_to_its_value() {
    on_both(|| {
        assert_eq!(format!("{:?}", Mutex::new(5)), "Mutex(5)");
        assert_eq!(*Mutex::<u32>::default().lock(), 0);
    });
}

/// Unlocks a lock for which another thread has waited for `wait_millis`, and tells whether that
/// thread has it at once.
fn is_handed_over(wait_millis: u64) -> bool {
    let lock = Arc::new(Mutex::new(()));
    let guard = lock.lock();
    let (release, released) = channel::bounded::<()>(1);
    let waiter = labrt::spawn({
        let lock = Arc::clone(&lock);
        move || {
            let _guard = lock.lock();
            released.recv().unwrap();
        }
    });
    labrt::sleep(ms(wait_millis));

    drop(guard);
    let is_taken = lock.try_lock().is_none();

    release.send(()).unwrap();
    waiter.join().unwrap();
    is_taken
}

/// What makes a thread return from its wait on a condition variable.
#[derive(Clone, Copy)]
enum WakeUp {
    Notification,
    Timeout,
}

/// Like [`is_handed_over`], for a thread that needs the lock to return from a condition variable.
fn is_handed_over_after(wake_up: WakeUp, wait_millis: u64) -> bool {
    let is_done = Arc::new(Mutex::new(false));
    let changed = Arc::new(Condvar::new());
    let (announce_lock, has_locked) = channel::bounded::<()>(1);
    let (release, released) = channel::bounded::<()>(1);
    let waiter = labrt::spawn({
        let is_done = Arc::clone(&is_done);
        let changed = Arc::clone(&changed);
        move || {
            let mut guard = is_done.lock();
            announce_lock.send(()).unwrap();
            while !*guard {
                match wake_up {
                    WakeUp::Notification => changed.wait(&mut guard),
                    WakeUp::Timeout => _ = changed.wait_timeout(&mut guard, ms(1)),
                }
            }
            released.recv().unwrap();
        }
    });

    // From now on, the lock is free only while the other thread is inside its wait.
    has_locked.recv().unwrap();
    let mut guard = is_done.lock();
    *guard = true;
    if let WakeUp::Notification = wake_up {
        changed.notify_one();
    }
    labrt::sleep(ms(wait_millis));

    drop(guard);
    let is_taken = is_done.try_lock().is_none();

    release.send(()).unwrap();
    waiter.join().unwrap();
    is_taken
}

/// Without a handover, the waiter wins now and then by chance. With one, it loses only if a busy
/// machine has not let it fall asleep yet. So this asks for a run of wins, and gives the waiter
/// more time after a loss. A waiter also wakes up every 250 ms, so the long waits end before that.
fn wins_reliably(wins_after_millis: impl Fn(u64) -> bool) -> bool {
    const RUN: usize = 20;
    const WAITS_MILLIS: [u64; 7] = [10, 25, 50, 100, 225, 475, 975];

    let always_wins = |wait_millis| (0..RUN).all(|_| wins_after_millis(wait_millis));
    WAITS_MILLIS.into_iter().any(always_wins)
}

#[test]
fn a_thread_that_takes_a_lock_again_at_once_lets_a_waiting_thread_in() {
    assert!(wins_reliably(is_handed_over));
}

#[test]
fn a_notified_thread_does_not_starve() {
    assert!(wins_reliably(|millis| is_handed_over_after(WakeUp::Notification, millis)));
}

#[test]
fn a_thread_whose_wait_has_timed_out_does_not_starve() {
    assert!(wins_reliably(|millis| is_handed_over_after(WakeUp::Timeout, millis)));
}
