//! The report of a deadlock has a message, followed by a line for each task that is involved. It
//! identifies a lock by the source line that created it.
//!
//! [`failure_of`] runs a simulation that must fail. Where its report must name a source line, a
//! trailing comment marks that line for [`place_of`].

use std::sync::Arc;
use std::time::Duration;

use labrt::sim::{self, Config, FailureKind};
use labrt::{Condvar, Mutex, Node, channel};

use super::{await_answer_forever, tick_forever};
use crate::{assert_contains, failure_of, marked_line, ms};

/// How a report names the line of this file that ends with the comment `marker`, up to the column.
fn place_of(marker: &str) -> String {
    format!("{}:{}:", file!(), marked_line(include_str!("deadlocks.rs"), marker))
}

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

    for (task, other) in [("forth", "back"), ("back", "forth")] {
        assert_message_describes_wait(&failure.message, task, other);
        assert_task_line_names_locks(&failure.to_string(), task, other);
    }
}

/// Checks that the message says where `task` waits, and then where `holder` has taken that lock.
fn assert_message_describes_wait(message: &str, task: &str, holder: &str) {
    let waits_at = place_of(&format!("{task} waits"));
    let taken_at = place_of(&format!("{holder} takes"));

    let about_task = text_after(message, &format!("server-7/{task} at {waits_at}"));
    let about_lock = text_after(about_task, " for the lock taken at ");
    assert!(about_lock.starts_with(&taken_at), "{message}");
}

/// Checks the line about `task` in the report's list of tasks.
fn assert_task_line_names_locks(report: &str, task: &str, holder: &str) {
    let heading = format!("server-7/{task}: waits");
    let line = report.lines().find(|line| line.contains(&heading)).expect(report);

    // The line names the lock that the task wants, and who holds it.
    let wanted_lock = place_of(&format!("the lock of {holder}"));
    let waits_at = place_of(&format!("{task} waits"));
    assert_contains(line, &format!("waits for the lock of {wanted_lock}"));
    assert_contains(line, &format!("server-7/{holder}) at {waits_at}"));

    // It also names the lock that the task holds.
    let held_lock = place_of(&format!("the lock of {task}"));
    assert_contains(line, &format!("holds the lock of {held_lock}"));
    assert_contains(line, &place_of(&format!("{task} takes")));
}

/// What follows the first occurrence of `part`, which must be in `text`.
#[track_caller]
fn text_after<'a>(text: &'a str, part: &str) -> &'a str {
    let (_, rest) = text.split_once(part).expect(text);
    rest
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
    assert_eq!(message.matches("simulator/reports/deadlocks.rs:").count(), 2, "{failure}");
    assert!(failure.tasks.len() == 1 && failure.tasks[0].name == "root", "{failure}");
    assert_eq!(failure.tasks[0].spawned.file(), Some(file!()), "{failure}");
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

#[test]
fn a_wait_under_an_iterator_adapter_names_the_line_of_the_iterator() {
    let failure = failure_of(Config::new(1), || {
        let (_sender, receiver) = channel::unbounded::<()>();
        let numbered = receiver.iter().enumerate(); // iterates
        numbered.for_each(drop);
    });

    let wait = format!("#0 test/root: waits to receive at {}", place_of("iterates"));
    assert_contains(&failure.to_string(), &wait);
}

/// The standard library makes these calls: it creates the lock, spawns the waiter and joins it.
#[test]
fn a_report_names_no_line_of_the_standard_library() {
    let failure = failure_of(Config::new(1), || {
        let lock: Arc<Mutex<()>> = Arc::default();
        let _held = lock.lock(); // the root takes
        let wanted = Arc::clone(&lock);
        let waiter = move || drop(wanted.lock());
        let _results = [waiter].map(labrt::spawn).map(labrt::JoinHandle::join);
    });

    let report = failure.to_string();
    assert!(!report.contains("library/"), "{report}");
    assert_contains(&report, "waits for task #1 to end at an unknown line, since 0.000000 s");
    assert_contains(&report, &format!("holds a lock, taken at {}", place_of("the root takes")));
    assert_contains(&report, "#1 test/task: waits for a lock (held by task #0 test/root) at ");
    assert_contains(&report, "(spawned at an unknown line)");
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
