//! Crashes of a node: its tasks end where they are, their destructors run, and no other code of
//! theirs does.
//!
//! [`value_of`] runs a simulation under a seed and expects it to pass, and [`failure_of`] expects
//! it to fail. Sleeping for a millisecond lets all other tasks run until they block.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use labrt::channel::{self, RecvError, TryRecvError};
use labrt::sim::{self, Config, FailureKind};
use labrt::{Condvar, JoinError, Mutex, Node, Persister, StoredSnapshot, Write, oneshot};

use crate::{OnDrop, failure_of, ms, value_of, virtual_time};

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
        OnDrop(move || flag.set())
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

/// The crash comes after 1, 2, 3 … switches, so that every switch of the run is covered.
#[test]
fn a_node_can_be_crashed_after_any_number_of_switches() {
    for switches in 1..150 {
        value_of(switches, move || {
            let total = Arc::new(Mutex::new(0_u64));
            let changed = Arc::new(Condvar::new());
            let disk = Persister::new();
            let (sender, receiver) = channel::bounded(1);
            let node = Node::new("victim");
            for _ in 0..3 {
                let total = Arc::clone(&total);
                let changed = Arc::clone(&changed);
                let disk = disk.clone();
                let sender = sender.clone();
                node.spawn_detached("worker", move || {
                    for number in 0..10_u8 {
                        *total.lock() += 1;
                        changed.notify_all();
                        disk.save(vec![number], None).unwrap();
                        let _ = sender.send(number);
                        changed.wait_until(&mut total.lock(), labrt::now() + ms(1));
                    }
                });
            }
            drop(sender);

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
    value_of(1, || {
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

        // The same holds for a task that is spawned on the crashed node later.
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
    value_of(1, || {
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
    value_of(1, || {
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
    value_of(1, || {
        let nodes: Vec<Node> = (0..3).map(|number| Node::new(format!("n{number}"))).collect();
        let mut tasks = Vec::new();
        for (index, node) in nodes.iter().enumerate() {
            let next_node = nodes[(index + 1) % nodes.len()].clone();
            let guard = OnDrop(move || next_node.crash().unwrap());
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

// ---- what a crash leaves behind ----------------------------------------------------------------

#[test]
fn a_crash_closes_the_channel_ends_of_the_node() {
    value_of(1, || {
        let node = Node::new("victim");
        let (to_test, from_node) = channel::unbounded::<()>();
        let (to_node, from_test) = channel::bounded(1);
        let (reply_sender, reply) = oneshot::channel::<()>();
        node.spawn_detached("victim", move || {
            let _ends = (to_test, reply_sender);
            labrt::sleep(LONG_SLEEP);
            drop(from_test);
        });

        // Two tasks of the test block on the other ends. Only the first send fits.
        let waiting = labrt::spawn(move || (from_node.recv(), reply.recv()));
        let sending = labrt::spawn(move || {
            (to_node.send(1).is_ok(), to_node.send(2).is_ok(), to_node.send(3).is_ok())
        });

        labrt::sleep(ms(1));
        node.crash().unwrap();

        assert_eq!(waiting.join().unwrap(), (Err(RecvError), Err(RecvError)));
        assert_eq!(sending.join().unwrap(), (true, false, false));
        assert_eq!(virtual_time(), ms(1));
    });
}

/// If a task is killed just after it was woken, the next waiter is woken instead. This holds for a
/// lock, a value, and space in a channel.
#[test]
fn the_wake_up_of_a_killed_task_is_not_lost() {
    for seed in 0..60 {
        value_of(seed, || {
            // Prepare a lock that is held, a channel that is full, and one that is empty.
            let (to_full, from_full) = channel::bounded(1);
            let lock = Arc::new(Mutex::new(0));
            let guard = lock.lock();
            to_full.send(0).unwrap();
            let (to_empty, from_empty) = channel::unbounded();

            // On each of two nodes, one task waits for each of the three.
            let spawn_waiters = |node: &Node| {
                let lock = Arc::clone(&lock);
                let to_full = to_full.clone();
                let from_empty = from_empty.clone();
                let locker = node.spawn("locks", move || *lock.lock() += 1);
                let sender = node.spawn("sends", move || to_full.send(1).is_ok());
                let receiver = node.spawn("receives", move || from_empty.recv().unwrap());
                (locker, sender, receiver)
            };
            let victim = Node::new("victim");
            spawn_waiters(&victim);
            let (locker, sender, receiver) = spawn_waiters(&Node::new("survivor"));
            labrt::sleep(ms(1));

            // One of each pair is woken. The victim's tasks are killed before any task runs.
            drop(guard);
            assert_eq!(from_full.try_recv(), Ok(0));
            to_empty.send(7).unwrap();
            victim.crash().unwrap();

            locker.join().unwrap();
            assert!(sender.join().unwrap());
            assert_eq!(receiver.join(), Ok(7));
        });
    }
}

/// If a sender on a rendezvous channel is killed while it waits, its value is not delivered later.
#[test]
fn a_killed_rendezvous_sender_takes_its_value_back() {
    value_of(1, || {
        let node = Node::new("victim");
        let (sender, receiver) = channel::bounded(0);
        let other = sender.clone();
        node.spawn_detached("sender", move || sender.send("from the dead").unwrap());
        labrt::sleep(ms(1));

        node.crash().unwrap();
        assert_eq!(receiver.try_recv(), Err(TryRecvError::Empty));

        labrt::spawn(move || other.send("alive").unwrap());
        assert_eq!(receiver.recv(), Ok("alive"));
    });
}

/// A server saves a snapshot, and then trims its log from four records to one. Crashes it after a
/// random number of switches, and returns how many of the two writes have reached the disk.
fn crash_during_compaction() -> usize {
    const OLD_HEADER: u8 = 1;
    const NEW_HEADER: u8 = 2;
    const SNAPSHOT_SIZE: usize = 5;

    let disk = Persister::new();
    let append = (0..4_u8).map(|byte| vec![byte; 8].into()).collect();
    disk.write(Write { header: Some(vec![OLD_HEADER]), append, ..Write::default() }).unwrap();

    let node = Node::new("server");
    node.spawn_detached("saver", {
        let disk = disk.clone();
        move || {
            let snapshot = StoredSnapshot { meta: vec![3], data: vec![9; SNAPSHOT_SIZE].into() };
            disk.write(Write { snapshot: Some(snapshot), ..Write::default() }).unwrap();
            let trim = Write { header: Some(vec![NEW_HEADER]), drop_front: 3, ..Write::default() };
            disk.write(trim).unwrap();
        }
    });
    for _ in 0..labrt::random_range(0..4) {
        labrt::yield_now();
    }
    node.crash().unwrap();

    match (disk.header()[0], disk.record_count(), disk.snapshot_size()) {
        (OLD_HEADER, 4, 0) => 0,
        (OLD_HEADER, 4, SNAPSHOT_SIZE) => 1,
        (NEW_HEADER, 1, SNAPSHOT_SIZE) => 2,
        state => panic!("a write was torn or reordered: {state:?}"),
    }
}

/// Each of the three outcomes must be common enough for a sweep of seeds to find it.
#[test]
fn a_crash_can_come_before_between_and_after_two_writes() {
    let mut runs = [0; 3];
    for seed in 0..200 {
        let completed_writes = value_of(seed, crash_during_compaction);
        runs[completed_writes] += 1;
    }
    assert!(runs.iter().all(|count| *count >= 5), "before, between, after: {runs:?}");
}

// ---- the end of a run --------------------------------------------------------------------------

/// When the root task returns, the other tasks are killed. Their locks are released and their
/// destructors run, but no other code does.
#[test]
fn the_end_of_the_run_kills_the_rest() {
    static DROPPED: AtomicU64 = AtomicU64::new(0);
    const TASKS: u64 = 20;

    /// Takes a lock in its destructor, and then counts as dropped.
    struct LocksOnDrop(Arc<Mutex<u64>>);
    impl Drop for LocksOnDrop {
        fn drop(&mut self) {
            *self.0.lock() += 1;
            DROPPED.fetch_add(1, Ordering::Relaxed);
        }
    }

    let run = sim::run(Config::new(1), || {
        let lock = Arc::new(Mutex::new(0));
        let holder = Arc::clone(&lock);
        for _ in 0..TASKS {
            let count = LocksOnDrop(Arc::clone(&lock));
            labrt::spawn(move || {
                let _count = count;
                labrt::sleep(LONG_SLEEP);
            });
        }

        // The task that was spawned last holds the lock that all destructors need.
        labrt::spawn(move || {
            let _guard = holder.lock();
            labrt::sleep(LONG_SLEEP);
        });

        // A callback that is still pending is dropped too.
        let count = LocksOnDrop(Arc::clone(&lock));
        labrt::after(ms(50), move || drop(count));
        labrt::sleep(ms(1));
    });

    assert!(run.result.is_ok());
    assert_eq!(run.report.leaked, Vec::<String>::new());
    assert_eq!(DROPPED.load(Ordering::Relaxed), TASKS + 1);
    assert_eq!(run.report.virtual_time, ms(1));
}

/// Handles that the body returns outlive the simulation. Their methods return and do not hang.
#[test]
fn handles_that_outlive_their_run_do_not_hang() {
    let (task, sender, receiver, lock) = value_of(1, || {
        let (sender, receiver) = channel::bounded::<u8>(1);
        let other = receiver.clone();
        let task = labrt::spawn(move || other.recv().and_then(|_| other.recv()));
        (task, sender, receiver, Mutex::new(3))
    });

    assert!(task.is_finished());
    assert_eq!(task.join(), Err(JoinError::Killed));
    assert!(sender.send(1).is_ok());
    assert_eq!(receiver.recv(), Ok(1));
    assert_eq!(receiver.try_recv(), Err(TryRecvError::Empty));
    drop(sender);
    assert_eq!(receiver.recv(), Err(RecvError));
    assert_eq!(*lock.lock(), 3);
}
