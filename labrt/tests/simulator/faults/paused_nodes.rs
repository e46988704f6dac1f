//! A paused node is like a stopped process: none of its tasks runs until it is resumed, while time
//! goes on. [`simulate`] runs a simulation that must pass, and [`failure_of`] one that must fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use labrt::sim::{self, Config};
use labrt::{Instant, Node, now, sleep};

use crate::{failure_of, ms, simulate};

/// Starts a task on `node` that takes one step every millisecond. Returns its count of steps.
fn start_stepping(node: &Node) -> Arc<AtomicU64> {
    let steps = Arc::new(AtomicU64::new(0));
    let worker_steps = Arc::clone(&steps);
    node.spawn_detached("work", move || {
        loop {
            sleep(ms(1));
            worker_steps.fetch_add(1, Ordering::SeqCst);
        }
    });
    steps
}

#[test]
fn a_paused_node_does_nothing_until_it_is_resumed() {
    simulate(|| {
        let node = Node::new("worker");
        let steps = start_stepping(&node);

        // Pause the node between its tenth and its eleventh step.
        sleep(ms(10) + ms(1) / 2);
        assert!(!node.is_paused());
        node.pause().unwrap();
        assert!(node.is_paused() && !node.is_running());

        // Neither the old task nor a new one runs.
        let observed_steps = Arc::clone(&steps);
        let spawned =
            node.spawn("spawned meanwhile", move || observed_steps.load(Ordering::SeqCst));
        sleep(ms(100));
        assert_eq!(steps.load(Ordering::SeqCst), 10, "nothing of the node runs");
        assert!(!spawned.is_finished());

        // Pauses do not nest, so one call of `resume` ends both.
        node.pause().unwrap();
        node.resume().unwrap();
        assert!(node.is_running());
        assert!(spawned.join().unwrap() >= 10);
        sleep(ms(10));
        // The overdue step is taken immediately, and nine more follow. The others are not made up.
        assert_eq!(steps.load(Ordering::SeqCst), 10 + 1 + 9);
    });
}

#[test]
fn a_paused_node_can_be_crashed() {
    simulate(|| {
        let node = Node::new("worker");
        start_stepping(&node);
        sleep(ms(10));
        node.resume().unwrap(); // has no effect on a running node
        node.pause().unwrap();

        node.crash().unwrap();
        assert_eq!(node.live_tasks(), 0, "a paused node can be crashed");
        assert!(!node.is_running());
    });
}

/// A task that pauses its own node stops at that point.
#[test]
fn a_node_that_pauses_itself_waits_for_another_to_resume_it() {
    simulate(|| {
        let node = Node::new("worker");
        let own_node = node.clone();
        let paused = node.spawn("work", move || {
            own_node.pause().unwrap();
            now()
        });
        labrt::after(ms(20), move || node.resume().unwrap());
        assert_eq!(paused.join().unwrap(), Instant::default() + ms(20));
    });
}

/// The locks of a paused node stay held. If other tasks wait for them, the report of the deadlock
/// says why.
#[test]
fn a_deadlock_on_a_paused_node_is_reported_as_such() {
    let failure = failure_of(Config::new(1), || {
        let node = Node::new("worker");
        let work = node.spawn("work", || sleep(ms(1)));
        node.pause().unwrap();
        work.join().unwrap();
    });

    assert_eq!(failure.kind, sim::FailureKind::Deadlock);
    assert!(failure.to_string().contains("ready to run, on a paused node"), "{failure}");
}
