//! What killed tasks leave behind: their locks are free, their channel ends are closed, and their
//! writes are either complete or absent. Tasks are killed by a crash, or by the end of the run.
//!
//! [`simulate`] runs a simulation that must pass, and [`value_of`] does so under a given seed.
//! Sleeping for a millisecond lets all other tasks run until they block.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use labrt::channel::{self, RecvError, SendError, TryRecvError};
use labrt::sim::{self, Config};
use labrt::{JoinError, Mutex, Node, Persister, StoredSnapshot, Write, oneshot};

use super::LONG_SLEEP;
use crate::{ms, simulate, value_of, virtual_time};

// ---- what a crash leaves behind ----------------------------------------------------------------

#[test]
fn a_crash_closes_the_channel_ends_of_the_node() {
    simulate(|| {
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
        let sending = labrt::spawn(move || [1, 2, 3].map(|value| to_node.send(value)));

        labrt::sleep(ms(1));
        node.crash().unwrap();

        assert_eq!(waiting.join().unwrap(), (Err(RecvError), Err(RecvError)));
        assert_eq!(sending.join().unwrap(), [Ok(()), Err(SendError(2)), Err(SendError(3))]);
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
    simulate(|| {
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
    let (task, sender, receiver, lock) = simulate(|| {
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
