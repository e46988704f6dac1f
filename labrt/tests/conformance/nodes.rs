//! Nodes as groups of tasks. Only the simulator can crash them: see `tests/simulator/crash.rs`.
//!
//! [`on_both`] runs a test on threads and in the simulator, and [`in_sim`] only in the latter.

use labrt::{CrashError, Node, channel};

use crate::{in_sim, ms, on_both};

fn current_node_name() -> String {
    Node::current().name().to_owned()
}

#[test]
fn tasks_belong_to_the_node_that_spawned_them() {
    on_both(|| {
        let node = Node::new("server-1");
        let names = node.spawn("outer", || {
            let inner = labrt::spawn(current_node_name).join().unwrap();
            (current_node_name(), inner)
        });
        assert_eq!(names.join().unwrap(), ("server-1".into(), "server-1".into()));
        assert_ne!(current_node_name(), "server-1");
    });
}

#[test]
fn enter_sets_the_node_and_puts_the_old_one_back() {
    on_both(|| {
        let outer = Node::new("outer");
        let inner = Node::new("inner");
        let before = current_node_name();

        // Calls nest, and a task keeps the node on which it was spawned.
        let task = outer.enter(|| {
            assert_eq!(current_node_name(), "outer");
            inner.enter(|| assert_eq!(current_node_name(), "inner"));
            assert_eq!(current_node_name(), "outer");

            labrt::spawn(|| {
                labrt::sleep(ms(1));
                current_node_name()
            })
        });
        assert_eq!(current_node_name(), before);
        assert_eq!(task.join().unwrap(), "outer");

        // Unwinding restores the node too.
        let unwound = std::panic::catch_unwind(|| {
            outer.enter(|| std::panic::resume_unwind(Box::new("out")));
        });
        assert!(unwound.is_err());
        assert_eq!(current_node_name(), before);
    });
}

/// This also works in a timer callback, which has no task whose node could be changed.
#[test]
fn enter_works_in_a_callback() {
    on_both(|| {
        let node = Node::new("later");
        let (sender, receiver) = channel::unbounded();
        labrt::after(ms(1), move || {
            node.enter(|| labrt::spawn(move || sender.send(current_node_name()).unwrap()));
            assert_ne!(current_node_name(), "later");
        });

        assert_eq!(receiver.recv().unwrap(), "later");
    });
}

#[test]
fn live_tasks_are_counted() {
    on_both(|| {
        let node = Node::new("n");
        assert_eq!(node.live_tasks(), 0);

        // Both tasks wait until the channel is closed.
        let (release, released) = channel::bounded::<()>(0);
        let other = released.clone();
        let first = node.spawn("first", move || released.recv());
        node.spawn_detached("second", move || {
            let _ = other.recv();
        });
        assert_eq!(node.live_tasks(), 2);

        drop(release);
        assert_eq!(first.join().unwrap(), Err(channel::RecvError));
        // The detached task cannot be joined, so poll for its end.
        while node.live_tasks() > 0 {
            labrt::sleep(ms(1));
        }
    });
}

#[test]
fn threads_cannot_be_crashed_and_say_so() {
    let node = Node::new("n");
    assert_eq!(node.crash(), Err(CrashError::NotSimulated));
    assert!(!node.is_crashed());
}

#[test]
fn a_crashed_node_runs_no_new_task() {
    in_sim(|| {
        let node = Node::new("n");
        assert_eq!(node.crash(), Ok(()));
        assert!(node.is_crashed());
        assert_eq!(node.spawn("never", || 1).join(), Err(labrt::JoinError::Killed));
    });
}
