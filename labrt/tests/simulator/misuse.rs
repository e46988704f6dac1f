//! Code that bypasses the simulation is reported with its source line.
//!
//! Such code computes forever, sleeps on the real clock, or uses real threads. Each test makes one
//! of these mistakes in a simulation that must fail ([`failure_of`]). A trailing `marker:` comment
//! labels the line that the report must name.
//!
//! The simulator has three limits in real time, which the tests lower to fractions of a second:
//!
//! - `runaway`: how long one task may run without a switch to another.
//! - `standstill`: how long all tasks together may run while virtual time stands still.
//! - `asleep`: how long the simulation's OS thread may be blocked.
//!
//! Without [`has_thread_times`], only the first two apply, in wall-clock time and multiplied by 30
//! and by 10.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::sim::{self, Config, FailureKind};
use labrt::{Condvar, Mutex, Node, channel, oneshot};
use nix::time::ClockId;

use crate::{assert_contains, failure_of, has_thread_times, marked_line, ms, value_of};

/// How a report names the line of this file that has this marker.
fn place_of(marker: &str) -> String {
    let line = marked_line(include_str!("misuse.rs"), &format!("marker: {marker}"));
    format!("misuse.rs:{line}")
}

// ---- using real time ---------------------------------------------------------------------------

/// A real sleep, which tested code must not use.
#[expect(clippy::disallowed_methods, reason = "the misuse under test")]
pub fn really_sleep(duration: Duration) {
    std::thread::sleep(duration);
}

/// Each loop computes for a moment, takes a free lock, and yields to another task. So neither the
/// limit for CPU time without a switch nor the limit for switches applies.
#[test]
fn computing_without_end_at_one_instant_is_reported_with_the_busiest_line() {
    let start = labrt::now();
    let failure = failure_of(Config::new(1).standstill(ms(300)), || {
        let lock = Arc::new(Mutex::new(0_u64));
        for _ in 0..2 {
            let lock = Arc::clone(&lock);
            labrt::spawn_named("busy", move || {
                loop {
                    for _ in 0..10_000 {
                        std::hint::spin_loop();
                    }
                    *lock.lock() += 1; // marker: busiest
                }
            });
        }
        labrt::sleep(ms(5));
    });

    assert_eq!((failure.kind, failure.at), (FailureKind::Livelock, ms(0)), "{failure}");
    let limit = if has_thread_times() { "300ms of CPU time" } else { "3s of wall-clock time" };
    assert_contains(&failure.message, &format!("virtual time has not moved for {limit}"));
    assert!(failure.message.contains(&place_of("busiest")), "{failure}");
    assert!(failure.to_string().contains("test/busy: ready to run"), "{failure}");
    assert!(start.elapsed() >= ms(300));
}

/// The run has a single task, so it never switches. It is stopped although it uses almost no CPU.
#[test]
fn a_real_sleep_in_a_loop_that_takes_a_lock_is_reported_with_its_line() {
    let failure = failure_of(Config::new(1).runaway(ms(100)), || {
        let lock = Mutex::new(0_u64);
        loop {
            really_sleep(ms(5));
            *lock.lock() += 1; // marker: sleeper
        }
    });

    assert_eq!(failure.kind, FailureKind::Runaway, "{failure}");
    let limit = if has_thread_times() { "its OS thread slept" } else { "3s of wall-clock time" };
    assert_contains(&failure.message, limit);
    assert!(failure.message.contains(&place_of("sleeper")), "{failure}");
}

/// Two tasks take turns, so neither is a runaway. The run is stopped because virtual time stands
/// still.
#[test]
fn a_real_sleep_among_tasks_that_switch_is_reported_with_its_line() {
    let failure = failure_of(Config::new(1).standstill(ms(200)), || {
        let lock = Arc::new(Mutex::new(0_u64));
        for _ in 0..2 {
            let lock = Arc::clone(&lock);
            labrt::spawn(move || {
                loop {
                    really_sleep(ms(1));
                    *lock.lock() += 1; // marker: sleepers
                }
            });
        }
        labrt::sleep(ms(1));
    });

    assert_eq!(failure.kind, FailureKind::Livelock, "{failure}");
    assert!(failure.message.contains(&place_of("sleepers")), "{failure}");
}

/// A task alternates between a real sleep and a short virtual one. So virtual time advances, but
/// the run would take minutes. If the simulator cannot tell that from a busy machine, it must not
/// blame the task, and the run lasts until its limit of virtual time.
#[test]
fn real_sleeps_between_virtual_ones_end_the_run() {
    let mut config = Config::new(1);
    config.asleep = ms(400);
    if !has_thread_times() {
        config.time_limit = ms(50); // a second of real sleeps
    }
    let failure = failure_of(config, || {
        loop {
            really_sleep(ms(20));
            labrt::sleep(ms(1));
        }
    });

    if has_thread_times() {
        assert_eq!(failure.kind, FailureKind::Livelock, "{failure}");
        assert_contains(&failure.message, "in which its OS thread slept");
    } else {
        assert_eq!(failure.kind, FailureKind::TimeLimit, "{failure}");
    }
}

/// The simulation's thread is merely waiting for a processor, which must not fail the run. Three
/// times the limit passes in wall-clock time, but almost no CPU time.
#[test]
fn wall_clock_time_alone_is_not_a_runaway() {
    let config = Config::new(1).runaway(ms(400)).standstill(Duration::from_secs(60));
    let run = on_overloaded_machine(|| sim::run(config, || use_cpu_time(ms(300))));

    if let Err(failure) = run.result {
        panic!("{failure}");
    }
}

/// Calls `body` while so many threads spin that it gets only a fraction of a processor.
fn on_overloaded_machine<T>(body: impl FnOnce() -> T) -> T {
    let stop = Arc::new(AtomicBool::new(false));
    let rivals = 4 * std::thread::available_parallelism().map_or(1, usize::from);
    for _ in 0..rivals {
        let stop = Arc::clone(&stop);
        labrt::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                std::hint::spin_loop();
            }
        });
    }

    let result = body();
    stop.store(true, Ordering::Relaxed);
    result
}

/// Computes until the calling thread has used this much CPU time, however long that takes.
fn use_cpu_time(amount: Duration) {
    let mut sum = 0_u64;
    let cpu_at_start = cpu_time();
    while cpu_time() - cpu_at_start < amount {
        for number in 0..10_000_u64 {
            sum = std::hint::black_box(sum.wrapping_add(number));
        }
    }
}

/// The CPU time of the calling thread.
fn cpu_time() -> Duration {
    ClockId::CLOCK_THREAD_CPUTIME_ID.now().expect("the system has this clock").into()
}

// ---- using real threads ------------------------------------------------------------------------

/// Runs `body` on an OS thread that the simulation does not know, and waits for it.
#[expect(clippy::disallowed_methods, reason = "the misuse under test")]
fn on_os_thread(body: impl FnOnce() + Send + 'static) {
    std::thread::spawn(body).join().expect("the thread ends");
}

/// Checks that a run fails because `body` lets an OS thread use an `object` of the simulation, on
/// the line whose marker is the name of the object.
#[track_caller]
fn assert_foreign_use(object: &str, body: fn()) {
    let failure = failure_of(Config::new(1), move || {
        body();
        labrt::sleep(ms(1)); // the run stops at its next switch
    });

    assert_eq!(failure.kind, FailureKind::ForeignThread, "{failure}");
    assert!(failure.message.contains(&format!("used its {object} at")), "{failure}");
    let place = place_of(object);
    assert!(failure.message.contains(&place), "{place} is not in: {failure}");
}

#[test]
fn an_os_thread_that_uses_an_object_of_the_simulation_is_reported_with_its_line() {
    assert_foreign_use("lock", || {
        let lock = Arc::new(Mutex::new(1));
        drop(lock.lock());
        on_os_thread(move || *lock.lock() += 1); // marker: lock
    });
    assert_foreign_use("channel", || {
        let (sender, receiver) = channel::unbounded();
        labrt::spawn(move || receiver.recv());
        on_os_thread(move || assert!(sender.send(1).is_ok())); // marker: channel
    });
    assert_foreign_use("oneshot channel", || {
        let (sender, receiver) = oneshot::channel();
        labrt::spawn(move || receiver.recv());
        on_os_thread(move || assert!(sender.send(1).is_ok())); // marker: oneshot channel
    });
    assert_foreign_use("condition variable", || {
        let condition = Arc::new(Condvar::new());
        labrt::spawn({
            let condition = Arc::clone(&condition);
            move || condition.wait(&mut Mutex::new(()).lock())
        });
        labrt::sleep(ms(1));
        on_os_thread(move || condition.notify_all()); // marker: condition variable
    });
    assert_foreign_use("node", || {
        let node = Node::new("server");
        on_os_thread(move || node.spawn_detached("task", || ())); // marker: node
    });
}

/// Waiting for a channel that was created outside of the simulation would block the whole run.
#[test]
fn a_wait_for_a_channel_of_the_threads_back_end_is_reported_with_its_line() {
    let (_sender, receiver) = channel::bounded::<()>(1);
    let failure = failure_of(Config::new(1), move || {
        labrt::sleep(ms(3));
        let _ = receiver.recv(); // marker: outside
    });

    assert_eq!((failure.kind, failure.at), (FailureKind::ForeignThread, ms(3)));
    assert!(failure.message.contains(&place_of("outside")), "{failure}");
}

/// Objects of a run that has ended belong to no run, so any thread may use them.
#[test]
fn objects_of_a_run_that_has_ended_may_be_used() {
    let (lock, sender, receiver, task) = value_of(1, || {
        let lock = Arc::new(Mutex::new(1));
        *lock.lock() += 1;
        let (sender, receiver) = channel::unbounded();
        let task = labrt::spawn(|| 5);
        labrt::sleep(ms(1));
        (lock, sender, receiver, task)
    });

    assert_eq!(*lock.lock(), 2);
    assert!(sender.send(1).is_ok());
    assert_eq!(receiver.try_recv(), Ok(1));
    assert_eq!(task.join(), Ok(5));

    // A later run may use them too.
    assert_eq!(value_of(2, move || *lock.lock()), 2);
}
