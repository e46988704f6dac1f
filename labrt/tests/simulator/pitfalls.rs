//! Known problems of coroutines. A task that is killed or panics must not harm other tasks.
//! (`aborts.rs` has the problems that end the process.)
//!
//! The simulator kills a task by unwinding its stack, so most problems concern destructors, which
//! the tests write with [`on_drop`]. The rules are:
//!
//! - All tasks share one OS thread, and thus `thread::panicking`. So there is no switch to another
//!   task while one unwinds.
//! - The blocking calls of such a *dying* task therefore return immediately, and its sends succeed.
//! - A task that still cannot finish unwinding is *leaked*: its stack is abandoned, and the report
//!   of the run lists it.
//!
//! [`simulate`] runs a simulation that must pass, and [`failure_of`] one that must fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use labrt::sim::{self, Config, FailureKind, Run};
use labrt::{Condvar, Mutex, Node, channel, oneshot};

use crate::{failure_of, ms, on_drop, simulate, virtual_time};

/// A sleep that is still in progress when the test crashes the sleeper.
const LONG_SLEEP: Duration = Duration::from_secs(9);

/// The result of [`crash_with_destructor`].
struct Crash {
    run: Run<()>,
    /// How often the destructor has run to its end.
    finished_drops: u64,
}

/// Crashes a node whose task calls `in_drop` in a destructor. The run fails if the destructor lets
/// time pass, or affects a later task.
fn crash_with_destructor(mut in_drop: impl FnMut() + Send + 'static) -> Crash {
    let finished_drops = Arc::new(AtomicU64::new(0));
    let count = Arc::clone(&finished_drops);
    let run = sim::run(Config::new(1), move || {
        let node = Node::new("victim");
        node.spawn_detached("victim", move || {
            let _guard = on_drop(move || {
                in_drop();
                count.fetch_add(1, Ordering::Relaxed);
            });
            labrt::sleep(LONG_SLEEP);
        });

        labrt::sleep(ms(1));
        node.crash().unwrap();
        assert_eq!(virtual_time(), ms(1), "a destructor lets no time pass");

        labrt::sleep(ms(1));
        assert_new_task_runs_normally();
    });
    Crash { run, finished_drops: finished_drops.load(Ordering::Relaxed) }
}

fn assert_new_task_runs_normally() {
    let task = labrt::spawn(|| {
        assert!(!std::thread::panicking());
        labrt::sleep(ms(1));
        5
    });
    assert_eq!(task.join(), Ok(5));
}

/// Checks that a killed task can call `in_drop` in a destructor, and still unwinds completely.
#[track_caller]
fn assert_unwinds(in_drop: impl FnMut() + Send + 'static) {
    let Crash { run, finished_drops } = crash_with_destructor(in_drop);
    if let Err(failure) = run.result {
        panic!("{failure}");
    }
    assert_eq!(run.report.leaked, Vec::<String>::new());
    assert_eq!(finished_drops, 1);
}

// ---- unwinding a killed task -------------------------------------------------------------------

/// Unwinding a killed task poisons std's locks. Locks of labrt are released and usable,
/// and no panic hook is called.
#[test]
fn a_killed_tasks_lock_is_released_without_poison() {
    simulate(|| {
        let lock = Arc::new(Mutex::new(vec![1]));
        let holders_lock = Arc::clone(&lock);
        let node = Node::new("victim");
        node.spawn_detached("holder", move || {
            let mut guard = holders_lock.lock();
            guard.push(2);
            labrt::sleep(LONG_SLEEP);
            guard.push(3);
        });
        labrt::sleep(ms(1));

        let waiters_lock = Arc::clone(&lock);
        let waiting = labrt::spawn(move || waiters_lock.lock().clone());
        labrt::sleep(ms(1));

        node.crash().unwrap();
        assert_eq!(waiting.join().unwrap(), [1, 2]);
        assert_eq!(*lock.lock(), [1, 2]);
    });
}

/// If a destructor were suspended, the kill would be thrown again during the cleanup,
/// which would abort the process.
#[test]
fn blocking_calls_in_destructors_of_a_killed_task_return_at_once() {
    assert_unwinds(|| labrt::sleep(Duration::from_secs(5)));
    assert_unwinds(labrt::yield_now);
    assert_unwinds(|| {
        let (_sender, receiver) = channel::unbounded::<()>();
        assert!(receiver.recv_timeout(ms(5)).is_err());
    });
    assert_unwinds(|| {
        let (sender, receiver) = channel::bounded::<()>(0);
        assert!(receiver.recv().is_err());
        drop(sender);
    });
    assert_unwinds(|| {
        let (_sender, receiver) = oneshot::channel::<()>();
        assert!(receiver.recv().is_err());
    });
    assert_unwinds(|| {
        let lock = Mutex::new(());
        let condition = Condvar::new();
        condition.wait(&mut lock.lock());
        assert!(condition.wait_until(&mut lock.lock(), labrt::now() + ms(1)));
    });
    assert_unwinds(|| assert!(labrt::spawn(|| 1).join().is_err()));
    assert_unwinds(|| labrt::Persister::new().save(vec![1], None).unwrap());
    assert_unwinds(|| Node::new("another").crash().unwrap());
}

/// `send(..).unwrap()` in a destructor would panic during the unwinding if the other end
/// no longer exists.
#[test]
fn sends_to_closed_and_full_channels_in_destructors_of_a_killed_task_succeed() {
    assert_unwinds(|| channel::unbounded().0.send(1).unwrap());
    assert_unwinds(|| channel::unbounded().0.try_send(1).unwrap());
    assert_unwinds(|| oneshot::channel().0.send(1).unwrap());
    assert_unwinds(|| {
        let (sender, _receiver) = channel::bounded(0);
        sender.send(1).unwrap();
    });
    assert_unwinds(|| {
        let (sender, _receiver) = channel::bounded(1);
        sender.send(1).unwrap();
        sender.send(2).unwrap();
    });
}

// ---- tasks that cannot be unwound, and whose stacks are leaked ---------------------------------

/// A loop around `catch_unwind` catches every kill. After a hundred attempts the task is
/// leaked and reported.
#[test]
fn a_catch_unwind_loop_is_leaked_and_named() {
    let run = sim::run(Config::new(1), || {
        let node = Node::new("server-4");
        let (_sender, receiver) = channel::unbounded::<()>();
        let task = node.spawn("stubborn", move || {
            loop {
                let receiver = std::panic::AssertUnwindSafe(&receiver);
                let _ = std::panic::catch_unwind(|| receiver.recv());
            }
        });

        labrt::sleep(ms(1));
        node.crash().unwrap();
        assert_eq!(task.join().map(|_: ()| ()), Err(labrt::JoinError::Killed));
        labrt::sleep(ms(1));
    });

    assert!(run.result.is_ok(), "{:?}", run.result);
    let [leaked] = &run.report.leaked[..] else { panic!("{:?}", run.report.leaked) };
    assert!(leaked.contains("server-4/stubborn resisted") && leaked.contains("pitfalls.rs"));
}

/// The destructor polls for an event that cannot happen any more, so the unwinding never ends.
#[test]
fn an_endless_wait_in_a_destructor_is_leaked_and_named() {
    let Crash { run, finished_drops } = crash_with_destructor(|| {
        loop {
            labrt::sleep(ms(1));
        }
    });

    // The result of the run is not checked. The leak leaves `thread::panicking` true, so
    // `assert_new_task_runs_normally` fails.
    assert_eq!((run.report.leaked.len(), finished_drops), (1, 0));
    assert!(run.report.leaked[0].contains("victim/victim resisted"));
}

/// Leaks a task while it unwinds, after which `thread::panicking` is true on this OS thread for
/// good. Checks that other tasks are not treated as dying because of that. Takes 2 ms.
fn leak_a_task_and_carry_on() {
    // The victim's destructor needs a lock that we hold, so it can neither wait nor finish.
    let lock = Arc::new(Mutex::new(0));
    let node = Node::new("victim");
    node.spawn_detached("needs a lock", {
        let lock = Arc::clone(&lock);
        move || {
            let _guard = on_drop(move || *lock.lock() += 1);
            labrt::sleep(LONG_SLEEP);
        }
    });
    labrt::sleep(ms(1));
    let guard = lock.lock();
    node.crash().unwrap();
    drop(guard);
    assert!(std::thread::panicking(), "this is what the test is about");

    assert_channels_work_normally();
    *lock.lock() += 1;
}

/// Checks that channels do not treat the caller as a dying task. Takes 1 ms.
fn assert_channels_work_normally() {
    // A dying task could not complete a rendezvous.
    let (sender, receiver) = channel::bounded(0);
    let task = labrt::spawn(move || (receiver.recv(), labrt::now()));
    labrt::sleep(ms(1));
    sender.send(3).unwrap();
    assert_eq!(task.join(), Ok((Ok(3), labrt::now())));

    // Nor would it get errors from closed channels.
    assert!(sender.send(4).is_err());
    assert!(sender.try_send(4).is_err());
    let (sender, receiver) = oneshot::channel();
    drop(receiver);
    assert_eq!(sender.send(5), Err(5));
}

#[test]
fn a_task_leaked_in_mid_unwinding_does_not_infect_the_others() {
    let run = sim::run(Config::new(1), || {
        leak_a_task_and_carry_on();
        let start = labrt::now();
        labrt::sleep(ms(1));
        assert_eq!(start.elapsed(), ms(1));
    });
    assert!(run.result.is_ok(), "{:?}", run.result);
    assert!(run.report.leaked[0].contains("victim/needs a lock"), "{:?}", run.report.leaked);

    // The effect ends with the OS thread of that run.
    simulate(|| assert!(!std::thread::panicking()));
}

#[test]
fn a_real_panic_after_a_leak_is_still_recognised() {
    let failure = failure_of(Config::new(1), || {
        leak_a_task_and_carry_on();
        let _guard = on_drop(|| labrt::sleep(ms(5)));
        panic!("after all");
    });
    assert!(failure.message.starts_with("after all"), "{failure}");
    assert_eq!(failure.at, ms(2), "no time has passed in its destructors");
}

// ---- sharing one OS thread ---------------------------------------------------------------------

/// There must be no switch while a task unwinds from its own panic, because the next
/// task would see `panicking()`.
#[test]
fn nobody_else_runs_while_a_task_panics() {
    static SAW_PANICKING: AtomicBool = AtomicBool::new(false);
    let failure = failure_of(Config::new(1), || {
        // These tasks are always ready, and would notice the panic if they ran during it.
        let lock = Arc::new(Mutex::new(0));
        for _ in 0..4 {
            let lock = Arc::clone(&lock);
            labrt::spawn(move || {
                loop {
                    *lock.lock() += 1;
                    if std::thread::panicking() {
                        SAW_PANICKING.store(true, Ordering::Relaxed);
                    }
                    labrt::yield_now();
                }
            });
        }

        // While it unwinds, the root task passes every kind of switch point many times.
        let _guard = on_drop(move || {
            for _ in 0..50 {
                *lock.lock() += 1;
                labrt::yield_now();
                labrt::sleep(ms(1));
                channel::bounded(0).0.send(1).unwrap();
            }
        });
        labrt::yield_now();
        panic!("on its way out");
    });

    assert!(failure.message.starts_with("on its way out"), "{failure}");
    assert_eq!(failure.at, Duration::ZERO);
    assert!(!SAW_PANICKING.load(Ordering::Relaxed));
}

/// A lock of another library that is held across a switch blocks the only OS thread.
/// Only the watchdog outside can detect this.
#[test]
fn a_foreign_lock_held_across_a_switch_is_a_runaway_that_names_the_blocked_task() {
    static FOREIGN: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let failure = failure_of(Config::new(1).runaway(ms(150)), || {
        let node = Node::new("server-5");
        let task = node.spawn("blocked", || {
            labrt::sleep(ms(1));
            drop(FOREIGN.lock());
        });
        let _guard = FOREIGN.lock();
        let _ = task.join();
    });

    assert_eq!((failure.kind, failure.at), (FailureKind::Runaway, ms(1)));
    let text = failure.to_string();
    assert!(text.contains("server-5/blocked"), "{text}");
    assert!(text.contains("a lock that is not labrt's held by another task"), "{text}");
}
