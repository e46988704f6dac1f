//! A run that would never end is stopped at one of its limits, which the tests lower to save time.
//!
//! A *runaway* is a task that never lets another one run. In a *livelock*, tasks do switch, but
//! virtual time stands still. [`failure_of`] runs a simulation that must fail. Where its report
//! must name a source line, a trailing comment marks that line for [`place_of`].

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::Node;
use labrt::sim::{self, Config, FailureKind};

use super::tick_forever;
use crate::{assert_contains, failure_of, has_thread_times, marked_line, ms};

/// How a report names the line of this file that ends with the comment `marker`, up to the column.
fn place_of(marker: &str) -> String {
    format!("{}:{}:", file!(), marked_line(include_str!("endless.rs"), marker))
}

/// Each task starts the next one before it ends.
#[test]
fn tasks_that_multiply_are_counted_and_named() {
    fn spawn_successor() {
        labrt::spawn_named("heartbeats", spawn_successor);
        labrt::sleep(ms(100));
    }

    let failure = failure_of(Config::new(1).tasks(500), || {
        Node::new("server-4").spawn_detached("first", spawn_successor);
        labrt::sleep(Duration::from_secs(60));
    });

    assert_eq!(failure.kind, FailureKind::TooManyTasks);
    let message = &failure.message;
    assert!(message.starts_with("more than 500 tasks at the same time: "), "{message}");
    assert!(message.contains(" times server-4/heartbeats, "), "{message}");
    assert!(message.contains("spawned at labrt/tests/simulator/reports/endless.rs:"), "{message}");
}

/// Virtual time does not move while a task runs. The loop is stopped, and its line is named.
#[test]
fn a_loop_that_waits_for_the_clock_is_stopped_and_named() {
    let failure = failure_of(Config::new(1).runaway(ms(200)), || {
        let due = labrt::now() + ms(5);
        while labrt::now() < due {} // the clock
    });

    assert_eq!(failure.kind, FailureKind::Runaway);
    assert_contains(&failure.message, &place_of("the clock"));
}

/// Tasks wake each other all the time while virtual time stands still.
#[test]
fn time_that_never_moves_is_a_livelock_that_names_the_hottest_task() {
    let failure = failure_of(Config::new(1).switches_at_once(10_000), || {
        labrt::sleep(ms(3));
        let quiet = labrt::spawn_named("quiet", || labrt::sleep(ms(1)));
        labrt::spawn_named("hot", || {
            loop {
                labrt::yield_now(); // the loop
            }
        });
        let _ = quiet.join();
    });

    assert_eq!((failure.kind, failure.at), (FailureKind::Livelock, ms(3)));
    assert_eq!(failure.tasks[0].name, "hot");
    assert!(failure.tasks[0].recent_switches > 9_900, "{failure}");
    assert_contains(&failure.message, &place_of("the loop"));
}

/// The same happens with callbacks, which are not tasks.
#[test]
fn callbacks_that_call_each_other_without_delay_are_a_livelock() {
    fn set_next_timer() {
        labrt::after(Duration::ZERO, set_next_timer);
    }

    let failure = failure_of(Config::new(1).switches_at_once(10_000), || {
        set_next_timer();
        labrt::sleep(ms(1));
    });
    assert_eq!(failure.kind, FailureKind::Livelock);
}

#[test]
fn a_task_that_never_yields_is_a_runaway_and_named() {
    static STOP: AtomicBool = AtomicBool::new(false);
    let start = labrt::now();
    let failure = failure_of(Config::new(1).runaway(ms(200)), || {
        labrt::sleep(ms(30));
        let node = Node::new("server-2");
        let endless = node.spawn("endless", || {
            while !STOP.load(Ordering::Relaxed) {
                std::hint::spin_loop();
            }
        });
        let _ = endless.join();
    });
    // The simulator has abandoned its thread, which would otherwise spin until the process exits.
    STOP.store(true, Ordering::Relaxed);

    assert!(start.elapsed() >= ms(200));
    assert_eq!((failure.kind, failure.at), (FailureKind::Runaway, ms(30)));
    let text = failure.to_string();
    assert_contains(&text, "task #1 server-2/endless (spawned at");
    let limit = if has_thread_times() { "200ms of CPU time" } else { "6s of wall-clock time" };
    assert_contains(&text, limit);
}

/// The loop stops when it is asked to, but another task is slow to end, as when it has to free
/// millions of messages that the loop has sent.
#[test]
fn a_slow_clean_up_does_not_shift_the_blame_for_a_runaway() {
    static IS_REPORTED: AtomicBool = AtomicBool::new(false);
    struct SlowToFree;
    impl Drop for SlowToFree {
        fn drop(&mut self) {
            while !IS_REPORTED.load(Ordering::Relaxed) {
                std::hint::spin_loop();
            }
        }
    }

    let failure = failure_of(Config::new(1).runaway(ms(200)), || {
        let _queue = SlowToFree;
        let due = labrt::now() + ms(5);
        let _ = Node::new("server-2").spawn("looping", move || while labrt::now() < due {}).join();
    });
    IS_REPORTED.store(true, Ordering::Relaxed);

    assert_eq!(failure.node.as_deref(), Some("server-2"), "{failure}");
    assert_contains(&failure.to_string(), "in task #1 server-2/looping");
}

#[test]
fn the_time_limit_ends_a_run() {
    let config = Config::new(1).time_limit(Duration::from_secs(2));
    let failure = failure_of(config, || tick_forever(ms(300)));
    assert_eq!((failure.kind, failure.at), (FailureKind::TimeLimit, Duration::from_secs(2)));
    assert!(failure.to_string().contains("after 2 s"), "{failure}");

    // The default is the course's limit of 120 s. It can also be turned off.
    let default = failure_of(Config::new(1), || labrt::sleep(Duration::from_secs(121)));
    assert_eq!(default.at, Duration::from_secs(120));
    let endless = sim::run(Config::new(1).time_limit(Duration::MAX), || {
        labrt::sleep(Duration::from_secs(1_000_000));
    });
    assert!(endless.result.is_ok());
}
