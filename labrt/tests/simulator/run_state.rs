//! What belongs to a single run: its settings, the context of its tasks, and its run-local values.
//! [`simulate`] runs a simulation that must pass.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use labrt::sim::{self, Config};
use labrt::{Mutex, Node};

use crate::{join_all, ms, simulate};

/// The number of switches in a run in which two tasks each take a lock of their own 800 times.
fn switches_at_free_locks(yield_one_in: u32) -> u64 {
    let take_own_lock = || {
        let lock = Mutex::new(0);
        for _ in 0..800 {
            *lock.lock() += 1;
        }
    };

    let mut config = Config::new(1);
    config.lock_yield_one_in = yield_one_in;
    let run = sim::run(config, move || {
        join_all(vec![labrt::spawn(take_own_lock), labrt::spawn(take_own_lock)]);
    });
    run.report.switches
}

/// One in eight operations on free locks lets other tasks run. If this is turned off, a task that
/// only uses locks runs without a switch.
#[test]
fn uncontended_locks_are_switch_points_now_and_then() {
    assert!(switches_at_free_locks(0) < 10);

    // An eighth of 1,600 operations is 200.
    let switches = switches_at_free_locks(8);
    assert!((80..400).contains(&switches), "{switches}");
}

/// The log context contains the virtual time, node and task of the line.
#[test]
fn the_task_context_is_known() {
    assert!(sim::task_context().is_none());

    simulate(|| {
        labrt::sleep(ms(3));
        let node = Node::new("server-0");
        let context = node.spawn("ticker", sim::task_context).join().unwrap().unwrap();
        assert_eq!((context.time, &*context.node, context.task), (ms(3), "server-0", "ticker"));
        assert_eq!(context.number, 1);
    });
}

/// There is one value for each type and run. It is dropped at the end of the run.
#[test]
fn locals_belong_to_one_run() {
    let counter = || sim::local::<AtomicU64>().unwrap();
    assert!(sim::local::<AtomicU64>().is_none(), "there is none on threads");

    // The tasks of a run share the counter, and the second run starts from 0 again.
    for _ in 0..2 {
        let value = simulate(move || {
            for _ in 0..3 {
                labrt::spawn(move || counter().fetch_add(1, Ordering::Relaxed)).join().unwrap();
            }
            counter()
        });
        assert_eq!(value.load(Ordering::Relaxed), 3);

        assert_eq!(Arc::strong_count(&value), 1, "the run has let go of it");
    }
}
