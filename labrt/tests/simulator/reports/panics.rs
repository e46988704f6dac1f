//! A panic or a broken invariant (a *breach*) stops the run, and the report says where it happened.
//!
//! Either can happen in a task, or in a timer callback of `labrt::after`, which runs between tasks.
//! [`failure_of`] runs a simulation that must fail, under the seed that `Config::new` is given.

use labrt::sim::{self, Config, FailureKind};
use labrt::{Node, Persister};

use crate::{assert_contains, failure_of, ms, on_drop, value_of};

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
    assert!(
        text.contains("index 5 is not there at labrt/tests/simulator/reports/panics.rs:"),
        "{text}"
    );
    assert!(text.starts_with("task panic at 0.012000 s (seed 9)"), "{text}");

    assert_eq!(failure.observation.text, "index 5 is not there");
    let place = failure.observation.place.unwrap();
    assert!(place.starts_with("labrt/tests/simulator/reports/panics.rs:"), "{place}");
}

/// The first failure is reported. Failures that its unwinding causes are not.
#[test]
fn the_first_failure_counts() {
    fn keep_busy() {
        labrt::sleep(ms(1));
        sim::message("late", b"");
    }

    let failure = failure_of(Config::new(1), || {
        labrt::spawn(|| {
            let _guard = on_drop(keep_busy);
            labrt::sleep(ms(50));
        });
        let _guard = on_drop(keep_busy);
        labrt::sleep(ms(1));
        panic!("first");
    });
    assert!(failure.message.starts_with("first"), "{failure}");
}

/// The message of a run in which a server saves `snapshot`, and then makes the mistake of `read`
/// on a log of one entry.
fn message_of_bad_read(snapshot: Option<Vec<u8>>, read: fn(&[u8]) -> u8) -> String {
    let failure = failure_of(Config::new(1), move || {
        let task = Node::new("server-3").spawn("applier", move || {
            Persister::new().save(vec![1], snapshot).expect("a sound disk");
            read(&[5])
        });
        let _ = task.join();
    });
    failure.message
}

/// The log of a server that has saved a snapshot does not begin at index 1. That is easy to forget,
/// so the report adds a hint.
#[test]
fn an_index_out_of_range_after_a_snapshot_is_explained() {
    const HINT: &str = "; server-3 has saved a snapshot\nhint: ";
    let past_the_end = |log: &[u8]| log[1];
    let before_the_start = |log: &[u8]| log[log.len() - 2];
    let negative = |log: &[u8]| log[(log.len() as i64 - 9) as usize];

    let message = message_of_bad_read(Some(b"state".to_vec()), past_the_end);
    assert_contains(&message, &format!("{HINT}is the snapshot's index"));
    for read in [before_the_start, negative] {
        let message = message_of_bad_read(Some(b"state".to_vec()), read);
        assert_contains(&message, &format!("{HINT}does the index lie before"));
    }

    // There is no hint without a snapshot, and an empty one counts as none.
    assert!(!message_of_bad_read(None, past_the_end).contains(HINT));
    assert!(!message_of_bad_read(Some(Vec::new()), past_the_end).contains(HINT));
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
    assert!(failure.message.contains("simulator/reports/panics.rs"), "{failure}");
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
