//! A run that cannot continue is stopped, and the report explains why.
//!
//! Each test makes a typical mistake in a simulation, which must fail ([`failure_of`]), and checks
//! the report. Where that must name a source line, a trailing comment marks it for [`place_of`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::sim::{self, Config, FailureKind};
use labrt::{Condvar, Mutex, Node, Persister, channel, oneshot};

use crate::{failure_of, marked_line, ms, value_of};

/// How a report names the line of this file that has the comment `marker`, up to the column.
fn place_of(marker: &str) -> String {
    let line = marked_line(include_str!("reports.rs"), marker);
    format!("labrt/tests/simulator/reports.rs:{line}:")
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part} is not in: {text}");
}

/// Never returns. While a task does this, a stuck run ends at its time limit, not as a deadlock.
fn tick_forever(interval: Duration) {
    loop {
        labrt::sleep(interval);
    }
}

fn receive_forever() {
    let (_sender, receiver) = channel::unbounded::<()>();
    let _ = receiver.recv();
}

fn await_answer_forever() {
    let (_sender, receiver) = oneshot::channel::<()>();
    let _ = receiver.recv();
}

// ---- deadlocks ---------------------------------------------------------------------------------

/// Two tasks each take one lock, and then request the other's. The cycle closes after 20 ms.
fn take_locks_in_opposite_orders() {
    let first = Arc::new(Mutex::new("first")); // the lock of forth
    let second = Arc::new(Mutex::new("second")); // the lock of back
    let node = Node::new("server-7");

    let forth = node.spawn("forth", {
        let first = Arc::clone(&first);
        let second = Arc::clone(&second);
        move || {
            let _first = first.lock(); // forth takes
            labrt::sleep(ms(10));
            let _second = second.lock(); // forth waits
        }
    });
    let back = node.spawn("back", move || {
        let _second = second.lock(); // back takes
        labrt::sleep(ms(20));
        let _first = first.lock(); // back waits
    });

    let _ = forth.join();
    let _ = back.join();
}

/// The classic deadlock: two locks are taken in different orders. The report comes at once. It
/// names both tasks, both locks, and the lines that created, took and requested them.
#[test]
fn a_deadlock_of_two_locks_names_tasks_locks_and_lines() {
    let start = labrt::now();
    let failure = failure_of(Config::new(1), take_locks_in_opposite_orders);
    assert!(start.elapsed() < Duration::from_secs(1));
    assert_eq!((failure.kind, failure.seed, failure.at), (FailureKind::Deadlock, 1, ms(20)));

    let message = &failure.message;
    let text = failure.to_string();
    for (task, other) in [("forth", "back"), ("back", "forth")] {
        // The message says where each task waits, and where the other one took that lock.
        let waits_at = place_of(&format!("{task} waits"));
        let (_, rest) =
            message.split_once(&format!("server-7/{task} at {waits_at}")).expect(message);
        let (_, rest) = rest.split_once(" for the lock taken at ").expect(message);
        assert!(rest.starts_with(&place_of(&format!("{other} takes"))), "{message}");

        // The task's own line names the lock that it wants, and who holds it.
        let heading = format!("server-7/{task}: waits");
        let line = text.lines().find(|line| line.contains(&heading)).expect(&text);
        let wanted_lock = place_of(&format!("the lock of {other}"));
        assert_contains(line, &format!("waits for the lock of {wanted_lock}"));
        assert_contains(line, &format!("server-7/{other}) at {waits_at}"));

        // It also names the lock that the task holds.
        let held_lock = place_of(&format!("the lock of {task}"));
        assert_contains(line, &format!("holds the lock of {held_lock}"));
        assert_contains(line, &place_of(&format!("{task} takes")));
    }
}

/// The deadlock is reported as soon as the cycle of waits is complete, even if other tasks could
/// still run.
#[test]
fn a_deadlock_of_locks_is_found_among_tasks_that_run() {
    let failure = failure_of(Config::new(1), || {
        labrt::spawn(|| tick_forever(ms(1)));
        let lock = Mutex::new(());
        labrt::sleep(ms(5));
        let _held = lock.lock();
        let _held_again = lock.lock();
    });

    assert_eq!((failure.kind, failure.at), (FailureKind::Deadlock, ms(5)));
    let message = &failure.message;
    assert!(message.starts_with("a task waits at ") && message.contains("already took at "));
    assert_eq!(message.matches("simulator/reports.rs:").count(), 2, "{failure}");
    assert!(failure.tasks.len() == 1 && failure.tasks[0].name == "root", "{failure}");
    assert!(failure.tasks[0].spawned.file().ends_with("simulator/reports.rs"), "{failure}");
}

#[test]
fn nothing_runnable_lists_every_task_and_its_wait() {
    let failure = failure_of(Config::new(1), || {
        let (_sender, receiver) = channel::bounded::<()>(0);
        labrt::spawn_named("receiver", move || receiver.recv());
        labrt::spawn_named("asker", await_answer_forever);
        labrt::spawn_named("waiter", || Condvar::new().wait(&mut Mutex::new(()).lock()));

        let (full, _never_read) = channel::bounded(1);
        let sending = labrt::spawn_named("sender", move || {
            full.send(1)?;
            full.send(2)
        });
        labrt::sleep(ms(4));
        let _ = sending.join();
    });

    assert_eq!((failure.kind, failure.at), (FailureKind::Deadlock, ms(4)));
    let text = failure.to_string();
    for wait in [
        "#0 test/root: waits for task #4 to end",
        "#1 test/receiver: waits to receive at",
        "#2 test/asker: waits for an answer at",
        "#3 test/waiter: waits to be notified at",
        "#4 test/sender: waits to send at",
    ] {
        assert_contains(&text, wait);
    }
    assert!(text.contains("since 0.000000 s") && text.contains("since 0.004000 s"), "{text}");
}

/// A consumer checks for an item, finds none, and only then begins to wait. A notification in
/// between is lost. Some seed below 1,000 shows the bug, and shows it again when repeated.
#[test]
fn a_lost_wake_up_is_found_by_some_seed_and_again_by_the_same() {
    fn buggy() {
        let items = Arc::new(Mutex::new(0_u32));
        let added = Arc::new(Condvar::new());
        let consumer = labrt::spawn_named("consumer", {
            let items = Arc::clone(&items);
            let added = Arc::clone(&added);
            move || {
                if *items.lock() == 0 {
                    // The lock is free for a moment here, which is the bug.
                    added.wait(&mut items.lock());
                }
                *items.lock() -= 1;
            }
        });

        *items.lock() += 1;
        added.notify_one();
        consumer.join().unwrap();
    }

    let failure_under = |seed| sim::run(Config::new(seed), buggy).result.err();
    let seeds: Vec<u64> = (0..1000).filter(|seed| failure_under(*seed).is_some()).collect();
    let seed = *seeds.first().expect("some seed below 1,000 finds it");
    assert!(seeds.len() < 900, "and not nearly every one does: {}", seeds.len());

    for _ in 0..3 {
        let failure = failure_under(seed).expect("the seed that found it finds it again");
        assert_eq!(failure.kind, FailureKind::Deadlock);
        assert!(failure.to_string().contains("test/consumer: waits to be notified"), "{failure}");
    }
}

// ---- the likely cause of a stuck run -----------------------------------------------------------

/// The message of a run that gets stuck, which begins with the most likely cause. The time limit
/// leaves room for a wait to become suspicious, which takes 5 s.
fn diagnosis_of(body: impl FnOnce() + Send + 'static) -> String {
    let failure = failure_of(Config::new(1).time_limit(Duration::from_secs(9)), body);
    assert!(matches!(failure.kind, FailureKind::Deadlock | FailureKind::TimeLimit));
    failure.message
}

#[test]
fn a_stuck_run_blames_a_blocked_task_whose_lock_is_needed() {
    let message = diagnosis_of(|| {
        let lock = Arc::new(Mutex::new(()));
        labrt::spawn_named("holder", {
            let lock = Arc::clone(&lock);
            move || {
                let _held = lock.lock();
                receive_forever();
            }
        });
        labrt::sleep(ms(1));
        drop(lock.lock());
    });

    assert_contains(&message, "test/holder waits to receive at");
    assert_contains(&message, "for which 1 tasks wait; no task can run");
}

#[test]
fn a_stuck_run_blames_a_request_that_is_not_answered() {
    fn send_unanswered_request() {
        // The network spawns a task for each request in a timer callback.
        let server = Node::new("server-1");
        labrt::after(ms(1), move || {
            server.enter(|| labrt::spawn_named("Put", await_answer_forever));
        });
        receive_forever();
    }

    let at_deadlock = diagnosis_of(send_unanswered_request);
    let at_time_limit = diagnosis_of(|| {
        labrt::spawn(|| tick_forever(ms(100)));
        send_unanswered_request();
    });

    for message in [at_deadlock, at_time_limit] {
        assert!(message.starts_with("a request is not answered: task #"), "{message}");
        assert_contains(&message, "server-1/Put");
    }
}

#[test]
fn a_stuck_run_otherwise_blames_the_task_that_the_test_joins() {
    let message = diagnosis_of(|| {
        let _ = labrt::spawn_named("client", await_answer_forever).join();
    });
    assert!(message.starts_with("task #1 test/client waits for an answer at "), "{message}");
}

/// The diagnosis of a stuck run in which a server keeps sending to a channel. The server gives the
/// receiver to `use_receiver`, whose result lives until the end of the run.
fn diagnosis_with_receiver<T: 'static>(use_receiver: fn(channel::Receiver<u8>) -> T) -> String {
    diagnosis_of(move || {
        let _kept = Node::new("server-1").enter(|| {
            let (sender, receiver) = channel::unbounded(); // the channel
            labrt::spawn_named("applier", move || {
                while sender.send(1).is_ok() {
                    labrt::sleep(ms(100));
                }
                tick_forever(ms(100));
            });
            use_receiver(receiver)
        });

        // The test behaves like a client that asks again and again.
        let (_sender, answer) = oneshot::channel::<()>();
        while answer.recv_timeout(ms(500)).is_err() {}
    })
}

#[test]
fn a_channel_that_nobody_reads_is_named() {
    let channel = format!("the channel created at {}", place_of("the channel"));

    let message = diagnosis_with_receiver(|receiver| receiver);
    assert!(message.starts_with(&format!("server-1 never receives from {channel}")), "{message}");

    let message = diagnosis_with_receiver(drop);
    let expected = format!("server-1 has dropped the receiver of {channel}");
    assert!(message.starts_with(&expected), "{message}");
}

#[test]
fn a_channel_that_is_read_is_not_blamed() {
    let message = diagnosis_with_receiver(|receiver| labrt::spawn(move || receiver.iter().count()));
    assert!(!message.contains("channel"), "{message}");
}

// ---- runs that never end -----------------------------------------------------------------------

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
    assert!(message.contains("spawned at labrt/tests/simulator/reports.rs:"), "{message}");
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
    assert!(text.contains("task #1 server-2/endless (spawned at") && text.contains("200ms"));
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

// ---- panics ------------------------------------------------------------------------------------

/// The report gives the node, the task, the virtual time, the message and the source line.
#[test]
fn a_panicking_task_stops_the_run() {
    let failure = failure_of(Config::new(9), || {
        labrt::sleep(ms(12));
        let node = Node::new("server-3");
        let task = node.spawn("applier", || panic!("index {} is not there", 5));
        let _ = task.join();
        unreachable!("nobody runs after the panic");
    });

    assert_eq!((failure.kind, failure.at), (FailureKind::TaskPanic, ms(12)));
    assert_eq!(failure.task.as_deref(), Some("task #1 server-3/applier"));
    let text = failure.to_string();
    assert!(text.contains("index 5 is not there at labrt/tests/simulator/reports.rs:"), "{text}");
    assert!(text.starts_with("task panic at 0.012000 s (seed 9)"), "{text}");

    assert_eq!(failure.observation.text, "index 5 is not there");
    let place = failure.observation.place.unwrap();
    assert!(place.starts_with("labrt/tests/simulator/reports.rs:"), "{place}");
}

/// The first failure is reported. Failures that its unwinding causes are not.
#[test]
fn the_first_failure_counts() {
    struct BusyOnDrop;
    impl Drop for BusyOnDrop {
        fn drop(&mut self) {
            labrt::sleep(ms(1));
            sim::message("late", b"");
        }
    }

    let failure = failure_of(Config::new(1), || {
        labrt::spawn(|| {
            let _guard = BusyOnDrop;
            labrt::sleep(ms(50));
        });
        let _guard = BusyOnDrop;
        labrt::sleep(ms(1));
        panic!("first");
    });
    assert!(failure.message.starts_with("first"), "{failure}");
}

/// The log of a server that has saved a snapshot does not begin at index 1.
#[test]
fn an_index_out_of_range_after_a_snapshot_is_explained() {
    let message_of = |snapshot: Option<Vec<u8>>, base: usize| {
        let failure = failure_of(Config::new(1), move || {
            let task = Node::new("server-3").spawn("applier", move || {
                Persister::new().save(vec![1], snapshot.clone()).expect("a sound disk");
                let log = snapshot.unwrap_or_default();
                log[log.len() - base]
            });
            let _ = task.join();
        });
        failure.message
    };

    // The log has one entry, so a base of 0 gives an index beyond it, and 2 a negative one.
    let hint = "; server-3 has saved a snapshot\nhint: ";
    assert!(message_of(Some(vec![5]), 0).contains(&format!("{hint}is the snapshot's index")));
    assert!(message_of(Some(vec![5]), 2).contains(&format!("{hint}does the index lie before")));
    assert!(!message_of(None, 0).contains(hint));
    assert!(!message_of(Some(Vec::new()), 0).contains(hint), "no bytes are no snapshot");
}

#[test]
fn a_caught_panic_is_neither_reported_nor_confused_with_a_later_one() {
    let failure = failure_of(Config::new(1), || {
        assert!(std::panic::catch_unwind(|| panic!("caught")).is_err());
        labrt::sleep(ms(1));
        std::panic::resume_unwind(Box::new("not caught"));
    });
    assert!(failure.message.starts_with("not caught"), "{failure}");
}

#[test]
fn a_panicking_callback_stops_the_run() {
    let failure = failure_of(Config::new(1), || {
        labrt::after(ms(2), || panic!("too late"));
        labrt::sleep(ms(5));
    });
    assert_eq!((failure.kind, failure.at), (FailureKind::TaskPanic, ms(2)));
    assert!(failure.message.contains("in a timer callback: too late at"), "{failure}");
}

/// If a callback that acts for a node panics or violates an invariant, the report names the node.
#[test]
fn a_callback_that_fails_for_a_node_names_it() {
    let fail_with = |fail: fn()| {
        failure_of(Config::new(1), move || {
            let node = Node::new("server-3");
            labrt::after(ms(2), move || node.enter(fail));
            labrt::sleep(ms(5));
        })
    };

    for fail in [|| panic!("too late"), || labrt::sim::breach("order", "2 before 1")] {
        let failure = fail_with(fail);
        assert_eq!(failure.task.as_deref(), Some("a callback of server-3"), "{failure}");
        assert_eq!(failure.node.as_deref(), Some("server-3"), "{failure}");
    }
}

/// A callback has no stack and therefore cannot wait. The report names the line that tried to.
#[test]
fn a_callback_that_waits_is_told_that_it_may_not() {
    let failure = failure_of(Config::new(1), || {
        labrt::after(ms(2), || labrt::sleep(ms(1)));
        labrt::sleep(ms(5));
    });
    assert!(failure.message.contains("a timer callback may not block"), "{failure}");
    assert!(failure.message.contains("simulator/reports.rs"), "{failure}");
}

// ---- broken invariants and misuse --------------------------------------------------------------

/// A monitor stops the run at the point where an invariant is violated, in a task or in a callback.
#[test]
fn a_breach_stops_the_run_by_name() {
    for in_callback in [false, true] {
        let failure = failure_of(Config::new(4), move || {
            let broken = || -> () { sim::breach("election safety", "two leaders in term 3") };
            if in_callback {
                labrt::after(ms(1), broken);
            } else {
                labrt::spawn(move || {
                    labrt::sleep(ms(1));
                    broken()
                });
            }
            labrt::sleep(ms(9));
        });

        assert_eq!((failure.kind, failure.at), (FailureKind::Breach, ms(1)));
        assert_eq!(failure.message, "election safety: two leaders in term 3");
        assert_eq!(failure.observation.text, "two leaders in term 3");
    }
}

#[test]
#[should_panic(expected = "invariant broken: name: detail")]
fn on_threads_a_breach_panics() {
    sim::breach("name", "detail");
}

#[test]
fn a_simulation_inside_another_one_is_refused() {
    let inner = value_of(1, || sim::run(Config::new(2), || 5).result.map_err(|error| error.kind));
    assert_eq!(inner, Err(FailureKind::Setup));
}
