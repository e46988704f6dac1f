//! Crashes of a node: its tasks end where they are, their destructors run, and no other code of
//! theirs does. [`aftermath`] tests what the surviving tasks then see.
//!
//! [`simulate`] runs a simulation that must pass, [`value_of`] does so under a given seed, and
//! [`failure_of`] runs one that must fail. Sleeping for a millisecond lets all other tasks run
//! until they block.

mod aftermath;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::channel::{self, TryRecvError};
use labrt::sim::{Config, FailureKind};
use labrt::{Condvar, JoinError, Mutex, Node, Persister, oneshot};

use crate::{failure_of, ms, on_drop, simulate, value_of, virtual_time};

/// A sleep that is still in progress when the test crashes the sleeper.
const LONG_SLEEP: Duration = Duration::from_secs(9);

/// The length of the timed waits that [`assert_crash_ends_wait`] interrupts and then outlasts.
const INTERRUPTED_WAIT: Duration = Duration::from_secs(60);

/// Shows the test how far a task has got. Clones share their state.
#[derive(Clone, Default)]
struct Flag(Arc<AtomicBool>);

impl Flag {
    fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// A value whose destructor sets this flag.
    fn set_on_drop(&self) -> impl Send + use<> {
        let flag = self.clone();
        on_drop(move || flag.set())
    }
}

// ---- when a crash can come ---------------------------------------------------------------------

/// Runs `wait` in a task of a node, and crashes the node during the wait. Checks that the task's
/// destructors have run and that the code after the wait has not.
#[track_caller]
fn assert_crash_ends_wait(kind: &'static str, wait: impl FnOnce() + Send + Clone + 'static) {
    for seed in 0..10 {
        let wait = wait.clone();
        value_of(seed, move || {
            // Let a task begin the wait while it holds a lock and a value with a destructor.
            let dropped = Flag::default();
            let continued = Flag::default();
            let lock = Arc::new(Mutex::new(0));
            let node = Node::new("victim");
            let task = node.spawn("victim", {
                let guard = dropped.set_on_drop();
                let continued = continued.clone();
                let lock = Arc::clone(&lock);
                move || {
                    let _guard = guard;
                    let _held = lock.lock();
                    wait();
                    continued.set();
                }
            });
            labrt::sleep(ms(5));
            assert!(!task.is_finished() && lock.try_lock().is_none(), "{kind}: it waits");

            node.crash().unwrap();
            assert!(dropped.is_set(), "{kind}: destructors have run");
            assert!(lock.try_lock().is_some(), "{kind}: its lock is free");
            assert!(task.is_finished() && node.live_tasks() == 0);
            assert_eq!(task.join(), Err(JoinError::Killed), "{kind}");

            // Outlast the deadline of the wait, which must not revive the task.
            labrt::sleep(Duration::from_secs(100));
            assert!(!continued.is_set(), "{kind}: nothing ran behind the wait");
        });
    }
}

#[test]
fn a_task_can_be_crashed_at_every_kind_of_wait() {
    assert_crash_ends_wait("sleep", || labrt::sleep(Duration::from_secs(50)));
    assert_crash_ends_wait("yield", || {
        while virtual_time() < Duration::from_secs(1000) {
            labrt::yield_now();
            labrt::sleep(ms(1));
        }
    });
    assert_crash_ends_wait("receive", || {
        let (_sender, receiver) = channel::unbounded::<()>();
        let _ = receiver.recv_timeout(INTERRUPTED_WAIT);
    });
    assert_crash_ends_wait("rendezvous", || {
        let (sender, _receiver) = channel::bounded(0);
        let _ = sender.send(1);
    });
    assert_crash_ends_wait("full channel", || {
        let (sender, _receiver) = channel::bounded(1);
        let _ = sender.send(1).and_then(|()| sender.send(2));
    });
    assert_crash_ends_wait("answer", || {
        let (_sender, receiver) = oneshot::channel::<()>();
        let _ = receiver.recv();
    });
    assert_crash_ends_wait("condition", || {
        let lock = Mutex::new(());
        Condvar::new().wait(&mut lock.lock());
    });
    assert_crash_ends_wait("join", || {
        let _ = Node::new("other").spawn("slow", || labrt::sleep(INTERRUPTED_WAIT)).join();
    });
    assert_crash_ends_wait("lock", || {
        let lock = Arc::new(Mutex::new(()));
        let other = Arc::clone(&lock);
        Node::new("other").spawn_detached("holder", move || {
            let _guard = other.lock();
            labrt::sleep(INTERRUPTED_WAIT);
        });
        labrt::sleep(ms(1));
        drop(lock.lock());
    });
}

/// A task that uses a lock, a condition variable, a disk and a channel. Clones share all four.
#[derive(Clone)]
struct Worker {
    /// The number of rounds that all workers together have begun.
    total: Arc<Mutex<u64>>,
    changed: Arc<Condvar>,
    disk: Persister,
    sender: channel::Sender<u8>,
}

impl Worker {
    fn run(self) {
        for round in 0..10 {
            *self.total.lock() += 1;
            self.changed.notify_all();
            self.disk.save(vec![round], None).unwrap();
            let _ = self.sender.send(round);
            self.changed.wait_until(&mut self.total.lock(), labrt::now() + ms(1));
        }
    }
}

/// The crash comes after 1, 2, 3 … switches, so that every switch of the run is covered.
#[test]
fn a_node_can_be_crashed_after_any_number_of_switches() {
    for switches in 1..150 {
        let seed = switches;
        value_of(seed, move || {
            let total = Arc::new(Mutex::new(0));
            let changed = Arc::new(Condvar::new());
            let disk = Persister::new();
            let (sender, receiver) = channel::bounded(1);
            let node = Node::new("victim");
            for worker in vec![Worker { total: Arc::clone(&total), changed, disk, sender }; 3] {
                node.spawn_detached("worker", move || worker.run());
            }

            for _ in 0..switches {
                labrt::yield_now();
            }
            node.crash().unwrap();

            let before = *total.try_lock().expect("no lock is left taken");
            assert!(receiver.iter().count() <= 1, "only what was in the channel is left");
            assert_eq!(receiver.try_recv(), Err(TryRecvError::Disconnected));
            labrt::sleep(ms(50));
            assert_eq!(*total.lock(), before);
        });
    }
}

/// The captured values of a task are dropped even if the task never ran.
#[test]
fn a_task_crashed_before_its_first_turn_drops_what_it_captured() {
    simulate(|| {
        let dropped = Flag::default();
        let ran = Flag::default();
        let node = Node::new("victim");
        node.spawn_detached("unborn", {
            let guard = dropped.set_on_drop();
            let ran = ran.clone();
            move || {
                let _guard = guard;
                ran.set();
            }
        });

        node.crash().unwrap();
        assert!(dropped.is_set());
        assert!(!ran.is_set());
    });
}

#[test]
fn a_task_spawned_on_a_crashed_node_drops_what_it_captured() {
    simulate(|| {
        let node = Node::new("victim");
        node.crash().unwrap();

        let dropped = Flag::default();
        let guard = dropped.set_on_drop();
        node.spawn_detached("too late", move || drop(guard));
        assert!(dropped.is_set());
        assert_eq!(node.live_tasks(), 0);
    });
}

// ---- who can cause a crash ---------------------------------------------------------------------

#[test]
fn a_task_that_crashes_its_own_node_ends_there() {
    simulate(|| {
        let dropped = Flag::default();
        let continued = Flag::default();
        let node = Node::new("victim");
        let task = node.spawn("victim", {
            let node = node.clone();
            let guard = dropped.set_on_drop();
            let continued = continued.clone();
            move || {
                let _guard = guard;
                let _ = node.crash();
                continued.set();
            }
        });

        assert_eq!(task.join(), Err(JoinError::Killed));
        assert!(dropped.is_set());
        assert!(!continued.is_set());
    });
}

#[test]
fn a_callback_can_crash_a_node() {
    simulate(|| {
        let node = Node::new("victim");
        let task = node.spawn("sleeper", || labrt::sleep(LONG_SLEEP));

        labrt::after(ms(3), move || node.crash().unwrap());
        assert_eq!(task.join(), Err(JoinError::Killed));
        assert_eq!(virtual_time(), ms(3));
    });
}

/// A destructor crashes another node, which has a destructor that crashes a third node.
#[test]
fn crashes_may_cause_crashes() {
    simulate(|| {
        let nodes: Vec<Node> = (0..3).map(|number| Node::new(format!("n{number}"))).collect();
        let mut tasks = Vec::new();
        for (index, node) in nodes.iter().enumerate() {
            let next_node = nodes[(index + 1) % nodes.len()].clone();
            let guard = on_drop(move || next_node.crash().unwrap());
            tasks.push(node.spawn("linked", move || {
                let _guard = guard;
                labrt::sleep(LONG_SLEEP);
            }));
        }

        labrt::sleep(ms(1));
        nodes[0].crash().unwrap();
        for task in tasks {
            assert_eq!(task.join(), Err(JoinError::Killed));
        }
        assert_eq!(virtual_time(), ms(1));
    });
}

#[test]
fn crashing_the_node_of_the_root_task_ends_the_run() {
    let failure = failure_of(Config::new(1), || {
        Node::new("other").spawn_detached("endless", || {
            loop {
                labrt::sleep(ms(1));
            }
        });
        labrt::sleep(ms(2));
        let _ = Node::current().crash();
        unreachable!("the root task is dead");
    });
    assert_eq!((failure.kind, failure.at), (FailureKind::RootKilled, ms(2)));
}
