//! Faults that a test injects into a simulation. This file has crashes at chosen points, and the
//! submodules have the other faults.
//!
//! A *switch point* is a call at which the simulator may run another task. A test can plan a crash
//! at the `nth` switch point that a node reaches, counted from 1.

mod clocks;
mod disks;
mod paused_nodes;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use labrt::{Mutex, Node, Persister, Write, sleep};

use crate::{ms, simulate};

/// In place of a switch point, this plans no crash, and cancels an earlier plan.
const NEVER: u64 = 0;

/// A write that only appends these records.
fn append(records: &[&str]) -> Write {
    let append = records.iter().map(|record| record.as_bytes().into()).collect();
    Write { append, ..Write::default() }
}

/// How a node has ended, with the number of steps that it has taken.
#[derive(PartialEq, Debug)]
enum Ending {
    CrashedAfter(u64),
    FinishedAfter(u64),
}

/// Plans a crash at the `nth` switch point of a node that takes a lock, writes and sleeps for ten
/// rounds. The node counts one step before each write, and one after it.
fn crash_at_switch_point(nth: u64) -> Ending {
    simulate(move || {
        let steps = Arc::new(AtomicU64::new(0));
        let lock = Arc::new(Mutex::new(()));
        let node = Node::new("worker");
        node.spawn_detached("work", {
            let steps = Arc::clone(&steps);
            let lock = Arc::clone(&lock);
            move || {
                let disk = Persister::new();
                for _ in 0..10 {
                    let guard = lock.lock();
                    steps.fetch_add(1, Ordering::SeqCst);
                    disk.write(append(&["x"])).unwrap();
                    steps.fetch_add(1, Ordering::SeqCst);
                    drop(guard);
                    sleep(ms(1));
                }
            }
        });

        node.crash_at_switch_point(nth).unwrap();
        sleep(ms(100));
        drop(lock.lock()); // the lock must be free, however the node has ended

        let steps = steps.load(Ordering::SeqCst);
        if node.is_crashed() { Ending::CrashedAfter(steps) } else { Ending::FinishedAfter(steps) }
    })
}

/// There are four points in each round: the lock, before the write, after the write, and the sleep.
#[test]
fn a_node_crashes_at_the_switch_point_it_was_told() {
    let endings: Vec<Ending> = (1..=8).map(crash_at_switch_point).collect();
    assert_eq!(endings, [0, 1, 1, 2, 2, 3, 3, 4].map(Ending::CrashedAfter));

    // The node finishes long before it would get to point 1000.
    assert_eq!(crash_at_switch_point(NEVER), Ending::FinishedAfter(20));
    assert_eq!(crash_at_switch_point(1000), Ending::FinishedAfter(20));
}

#[test]
fn a_cancelled_crash_does_not_happen() {
    simulate(|| {
        let node = Node::new("worker");
        let task = node.spawn("work", || sleep(ms(5)));
        node.crash_at_switch_point(2).unwrap();
        node.crash_at_switch_point(NEVER).unwrap();
        task.join().unwrap();
    });
}

#[test]
fn a_new_plan_does_not_undo_a_crash() {
    simulate(|| {
        let node = Node::new("worker");
        let task = node.spawn("work", || sleep(ms(5)));
        node.crash_at_switch_point(1).unwrap();
        assert!(task.join().is_err());

        node.crash_at_switch_point(7).unwrap();
        assert!(node.is_crashed());
    });
}
