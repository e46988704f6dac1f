//! A run that cannot continue is stopped, and the report explains why.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::sim::{self, Config, FailureKind};
use labrt::{Condvar, Mutex, Node, Persister, channel, oneshot};

use crate::{failure_of, ms, value_of};

/// The classic deadlock: two locks are taken in different orders. The report comes at once. It
/// names both tasks, both locks, and the lines that created, took and requested them.
#[test]
fn a_deadlock_of_two_locks_names_tasks_locks_and_lines() {
    let start = labrt::now();
    let failure = failure_of(Config::new(1), || {
        let first = Arc::new(Mutex::new("first")); // line A
        let second = Arc::new(Mutex::new("second")); // line B
        let (a, b) = (Arc::clone(&first), Arc::clone(&second));
        let node = Node::new("server-7");
        let forth = node.spawn("forth", move || {
            let _a = a.lock(); // line C
            labrt::sleep(ms(10));
            let _b = b.lock(); // line D
        });
        let back = node.spawn("back", move || {
            let _b = second.lock(); // line E
            labrt::sleep(ms(20));
            let _a = first.lock(); // line F
        });
        let _ = (forth.join(), back.join());
    });
    assert!(start.elapsed() < Duration::from_secs(1));
    assert_eq!((failure.kind, failure.seed, failure.at), (FailureKind::Deadlock, 1, ms(20)));
    let line = |marker: &str| {
        let found = include_str!("reports.rs").lines().position(|line| line.ends_with(marker));
        format!("reports.rs:{}", found.expect("the marker is in this file") + 1)
    };
    let message = &failure.message;
    let back = format!("server-7/back at labrt/tests/simulator/{}", line("// line F"));
    let forth = format!("server-7/forth at labrt/tests/simulator/{}", line("// line D"));
    for (task, taken) in [(&back, "// line C"), (&forth, "// line E")] {
        let (_, rest) = message.split_once(task.as_str()).expect(message);
        let (_, rest) = rest.split_once(" for the lock taken at ").expect(message);
        let taken = format!("labrt/tests/simulator/{}:", line(taken));
        assert!(rest.starts_with(&taken), "{taken} is not in: {message}");
    }
    let text = failure.to_string();
    let forth = text.lines().find(|line| line.contains("server-7/forth: waits")).expect(&text);
    let back = text.lines().find(|line| line.contains("server-7/back: waits")).expect(&text);
    for (task, wanted, other, at, held, taken) in [
        (forth, "// line B", "back", "// line D", "// line A", "// line C"),
        (back, "// line A", "forth", "// line F", "// line B", "// line E"),
    ] {
        let want = format!("waits for the lock of labrt/tests/simulator/{}", line(wanted));
        assert!(task.contains(&want), "{want} is not in: {text}");
        assert!(task.contains(&format!("server-7/{other}) at")), "{text}");
        assert!(task.contains(&line(at)), "{text}");
        let hold = format!("holds the lock of labrt/tests/simulator/{}", line(held));
        assert!(task.contains(&hold) && task.contains(&line(taken)), "{hold} is not in: {text}");
    }
}

/// The deadlock is reported as soon as the cycle of waits is complete, even if other tasks could
/// still run.
#[test]
fn a_deadlock_of_locks_is_found_among_tasks_that_run() {
    let failure = failure_of(Config::new(1), || {
        labrt::spawn(|| {
            loop {
                labrt::sleep(ms(1));
            }
        });
        let lock = Arc::new(Mutex::new(()));
        let other = Arc::clone(&lock);
        labrt::sleep(ms(5));
        let _held = lock.lock();
        let _ = other.lock();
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
        let (sender, receiver) = channel::bounded::<()>(0);
        let (_answer, asked) = oneshot::channel::<()>();
        let pair = Arc::new((Mutex::new(()), Condvar::new()));
        let (full, _never_read) = channel::bounded(1);
        labrt::spawn_named("receiver", move || receiver.recv());
        labrt::spawn_named("asker", move || asked.recv());
        labrt::spawn_named("waiter", move || pair.1.wait(&mut pair.0.lock()));
        let sending = labrt::spawn_named("sender", move || {
            full.send(1).and_then(|()| full.send(2)).map_err(|error| error.0)
        });
        labrt::sleep(ms(4));
        let _ = sending.join();
        drop(sender);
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
        assert!(text.contains(wait), "{wait} is not in: {text}");
    }
    assert!(text.contains("since 0.000000 s") && text.contains("since 0.004000 s"), "{text}");
}

/// The report's first line names the most relevant wait: that of a task that holds a lock, of a
/// server that does not answer, or of the test itself.
#[test]
fn a_run_that_stands_still_names_the_most_likely_cause() {
    let ends_with = |body: fn()| {
        let failure = failure_of(Config::new(1).time_limit(Duration::from_secs(9)), body);
        assert!(matches!(failure.kind, FailureKind::Deadlock | FailureKind::TimeLimit));
        failure.message
    };
    let holds = ends_with(|| {
        let lock = Arc::new(Mutex::new(()));
        let other = Arc::clone(&lock);
        let holder = labrt::spawn_named("holder", move || {
            let _held = lock.lock();
            let (_sender, receiver) = channel::unbounded::<()>();
            let _ = receiver.recv();
        });
        labrt::sleep(ms(1));
        drop(other.lock());
        let _ = holder.join();
    });
    assert!(holds.contains("test/holder waits to receive at"), "{holds}");
    assert!(holds.contains("for which 1 tasks wait; no task can run"), "{holds}");
    fn send_unanswered_request() {
        // The network spawns a task for each request in a timer callback.
        let server = Node::new("server-1");
        let handle = || {
            let (_answer, asked) = oneshot::channel::<()>();
            let _ = asked.recv();
        };
        labrt::after(ms(1), move || drop(server.enter(|| labrt::spawn_named("Put", handle))));
        let (_sender, receiver) = channel::unbounded::<()>();
        let _ = receiver.recv();
    }
    let with_a_ticker = || {
        labrt::spawn(|| {
            loop {
                labrt::sleep(ms(100));
            }
        });
        send_unanswered_request();
    };
    for request in [ends_with(send_unanswered_request), ends_with(with_a_ticker)] {
        let expected = "a request is not answered: task #";
        assert!(request.starts_with(expected) && request.contains("server-1/Put"), "{request}");
    }
    let test = ends_with(|| {
        let client = labrt::spawn_named("client", || {
            let (_answer, asked) = oneshot::channel::<()>();
            let _ = asked.recv();
        });
        let _ = client.join();
    });
    assert!(test.starts_with("task #1 test/client waits for an answer at "), "{test}");
}

/// A server sends to a channel, and no task ever receives: it has forgotten the channel, or has
/// dropped the receiver. A channel that is read is not blamed.
#[test]
fn a_channel_that_nobody_reads_is_named() {
    fn waits(start: fn(channel::Receiver<u8>) -> Option<channel::Receiver<u8>>) -> String {
        let body = move || {
            let kept = Node::new("server-1").enter(|| {
                let (sender, receiver) = channel::unbounded(); // the channel
                labrt::spawn_named("applier", move || {
                    while sender.send(1).is_ok() {
                        labrt::sleep(ms(100));
                    }
                    loop {
                        labrt::sleep(ms(100));
                    }
                });
                start(receiver)
            });
            // Like a client that asks again and again.
            let (_answer, asked) = oneshot::channel::<()>();
            while asked.recv_timeout(ms(500)).is_err() {}
            drop(kept);
        };
        failure_of(Config::new(1).time_limit(Duration::from_secs(9)), body).message
    }
    let line = include_str!("reports.rs").lines().position(|line| line.ends_with("// the channel"));
    let place =
        format!("channel created at labrt/tests/simulator/reports.rs:{}:", line.unwrap() + 1);
    let forgotten = waits(Some);
    assert!(forgotten.starts_with("server-1 never receives from the "), "{forgotten}");
    let dropped = waits(|receiver| {
        drop(receiver);
        None
    });
    assert!(dropped.starts_with("server-1 has dropped the receiver of the "), "{dropped}");
    assert!(forgotten.contains(&place) && dropped.contains(&place), "{forgotten} {dropped}");
    let read = waits(|receiver| {
        labrt::spawn(move || receiver.iter().for_each(drop));
        None
    });
    assert!(!read.contains("channel"), "{read}");
}

/// Each task starts the next one before it ends.
#[test]
fn tasks_that_multiply_are_counted_and_named() {
    fn beat() {
        labrt::spawn_named("heartbeats", beat);
        labrt::sleep(ms(100));
    }
    let failure = failure_of(Config::new(1).tasks(500), || {
        Node::new("server-4").spawn_detached("first", beat);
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
    let line = include_str!("reports.rs").lines().position(|line| line.ends_with("// the clock"));
    let place = format!("simulator/reports.rs:{}:", line.expect("it is in this file") + 1);
    assert!(failure.message.contains(&place), "{failure}");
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
    let line = include_str!("reports.rs").lines().position(|line| line.ends_with("// the loop"));
    let place = format!("simulator/reports.rs:{}:", line.expect("it is in this file") + 1);
    assert!(failure.message.contains(&place), "{failure}");
}

/// The same happens with callbacks, which are not tasks.
#[test]
fn callbacks_that_call_each_other_without_delay_are_a_livelock() {
    fn again() {
        labrt::after(Duration::ZERO, again);
    }
    let failure = failure_of(Config::new(1).switches_at_once(10_000), || {
        again();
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
    STOP.store(true, Ordering::Relaxed);
    assert!(start.elapsed() >= ms(200));
    assert_eq!((failure.kind, failure.at), (FailureKind::Runaway, ms(30)));
    let text = failure.to_string();
    assert!(text.contains("task #1 server-2/endless (spawned at") && text.contains("200ms"));
}

/// Node, task, virtual time, message and line.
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

#[test]
fn the_time_limit_ends_a_run() {
    let failure = failure_of(Config::new(1).time_limit(Duration::from_secs(2)), || {
        loop {
            labrt::sleep(ms(300));
        }
    });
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

/// The first failure is reported. Failures that its unwinding causes are not.
#[test]
fn the_first_failure_counts() {
    struct Loud;
    impl Drop for Loud {
        fn drop(&mut self) {
            labrt::sleep(ms(1));
            sim::message("late", b"");
        }
    }
    let failure = failure_of(Config::new(1), || {
        labrt::spawn(|| {
            let _loud = Loud;
            labrt::sleep(ms(50));
        });
        let _loud = Loud;
        labrt::sleep(ms(1));
        panic!("first");
    });
    assert!(failure.message.starts_with("first"), "{failure}");
}

/// A consumer checks for an item, finds none, and only then begins to wait. A notification in
/// between is lost. Some seed below 1,000 shows the bug, and shows it again when repeated.
#[test]
fn a_lost_wake_up_is_found_by_some_seed_and_again_by_the_same() {
    fn buggy() {
        let shared = Arc::new((Mutex::new(0_u32), Condvar::new()));
        let other = Arc::clone(&shared);
        let consumer = labrt::spawn_named("consumer", move || {
            let (items, added) = &*other;
            if *items.lock() == 0 {
                // The lock is free for a moment here, which is the bug.
                added.wait(&mut items.lock());
            }
            *items.lock() -= 1;
        });
        *shared.0.lock() += 1;
        shared.1.notify_one();
        consumer.join().unwrap();
    }
    let fails = |seed| sim::run(Config::new(seed), buggy).result.err();
    let seeds: Vec<u64> = (0..1000).filter(|seed| fails(*seed).is_some()).collect();
    let seed = *seeds.first().expect("some seed below 1,000 finds it");
    assert!(seeds.len() < 900, "and not nearly every one does: {}", seeds.len());
    for _ in 0..3 {
        let failure = fails(seed).expect("the seed that found it finds it again");
        assert_eq!(failure.kind, FailureKind::Deadlock);
        assert!(failure.to_string().contains("test/consumer: waits to be notified"), "{failure}");
    }
}
