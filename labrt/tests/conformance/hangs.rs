//! On threads, [`watched`] gives up a run that hangs, and reports what each task waits for. The
//! stuck threads stay behind. `tests/simulator/reports.rs` has the reports of the simulator.

use std::sync::Arc;
use std::time::Duration;

use labrt::Mutex;
use labrt::hang::{Hang, HangKind, Limits, watched};
use labrt::sim::TaskReport;

/// Limits under which a wait counts as a hang after 0.3 s, instead of a minute.
fn short_limits() -> Limits {
    Limits::new(Duration::from_secs(30)).patience(Duration::from_millis(300))
}

/// The part of a report about the task of this name.
fn task_named<'a>(hang: &'a Hang, name: &str) -> &'a TaskReport {
    let task = hang.tasks.iter().find(|task| task.name == name);
    task.unwrap_or_else(|| panic!("no {name}: {hang}"))
}

/// Two tasks each take one lock, meet at a rendezvous, and then want the other's lock.
fn take_locks_in_opposite_orders() {
    let left = Arc::new(Mutex::new(()));
    let right = Arc::new(Mutex::new(()));
    let (to_lefty, from_righty) = labrt::channel::bounded(0);
    let node = labrt::Node::new("bar");

    let lefty = node.spawn("lefty", {
        let left = Arc::clone(&left);
        let right = Arc::clone(&right);
        move || {
            let _left = left.lock();
            from_righty.recv().unwrap();
            let _right = right.lock();
        }
    });
    let righty = node.spawn("righty", move || {
        let _right = right.lock();
        to_lefty.send(()).unwrap();
        let _left = left.lock();
    });

    lefty.join().unwrap();
    righty.join().unwrap();
}

#[test]
fn a_cycle_of_locks_is_reported_with_its_lines_and_holders() {
    let hang = watched(short_limits(), take_locks_in_opposite_orders).unwrap_err();

    assert_eq!(hang.kind, HangKind::Deadlock);
    let start = "2 tasks wait for each other's locks in a cycle, at ";
    assert!(hang.reason.starts_with(start), "{hang}");
    assert_eq!(hang.reason.matches("hangs.rs:").count(), 2, "{hang}");

    for (name, other) in [("lefty", "righty"), ("righty", "lefty")] {
        let line = task_named(&hang, name).to_string();
        let holder = task_named(&hang, other).number;
        assert!(line.contains(&format!(" bar/{name}: waits for the lock of ")), "{line}");
        assert!(line.contains(&format!("held by task #{holder}")), "{line}");
        assert_eq!(line.matches("hangs.rs:").count(), 3, "created, waits, spawned: {line}");
    }
    assert!(
        task_named(&hang, "test").to_string().contains("waits for a task to end at "),
        "{hang}"
    );
}

#[test]
fn a_lock_that_is_never_released_is_a_hang() {
    let hang = watched(short_limits(), || {
        let lock = Arc::new(Mutex::new(()));
        let held = lock.lock();
        labrt::spawn_named("waiting", {
            let lock = Arc::clone(&lock);
            move || drop(lock.lock())
        });

        // All other tasks make progress, even the holder. Only this lock shows the hang.
        loop {
            labrt::sleep(Duration::from_millis(10));
            std::hint::black_box(&held);
        }
    })
    .unwrap_err();

    assert!(hang.reason.contains("has waited for a lock for 0.3 s"), "{hang}");
    assert!(task_named(&hang, "waiting").to_string().contains("held by task #"), "{hang}");
}

#[test]
fn a_busy_run_that_never_ends_exceeds_the_time_limit() {
    let hang = watched(Limits::new(Duration::from_millis(300)), || {
        let (_sender, receiver) = labrt::channel::unbounded::<()>();
        while receiver.recv_timeout(Duration::from_millis(5)).is_err() {}
    })
    .unwrap_err();

    assert_eq!(hang.kind, HangKind::TimeLimit);
    assert!(task_named(&hang, "test").to_string().contains(" main/test: "), "{hang}");
}

#[test]
fn a_run_that_ends_is_not_a_hang() {
    let value = watched(short_limits(), || {
        // This is longer than the hang timeout, but a wait with a deadline is not a hang.
        labrt::sleep(Duration::from_millis(500));
        labrt::spawn(|| 3).join().unwrap()
    });
    assert_eq!(value.unwrap(), 3);
}

#[test]
fn a_panic_reaches_the_caller_unchanged() {
    let panicked = std::panic::catch_unwind(|| watched(short_limits(), || panic!("as it was")));
    assert_eq!(*panicked.unwrap_err().downcast::<&str>().unwrap(), "as it was");
}
