//! Spawning and joining tasks. [`on_both`] runs a test on threads and in the simulator.
//!
//! A *brief* task is one that rarely waits. On threads, such tasks share a few OS threads.

use std::sync::Arc;

use labrt::{JoinError, channel};

use crate::{join_all, ms, on_both};

#[test]
fn join_gives_what_the_task_returned() {
    on_both(|| {
        let tasks: Vec<_> =
            (0..8_u64).map(|number| labrt::spawn(move || number * number)).collect();
        assert_eq!(join_all(tasks), [0, 1, 4, 9, 16, 25, 36, 49]);
    });
}

#[test]
fn is_finished_turns_true_when_the_task_ends() {
    on_both(|| {
        let (go, wait) = channel::bounded::<()>(0);
        let task = labrt::spawn_named("waiter", move || wait.recv());
        labrt::yield_now();
        assert!(!task.is_finished());

        go.send(()).unwrap();
        while !task.is_finished() {
            labrt::sleep(ms(1));
        }
        assert_eq!(task.join(), Ok(Ok(())));
    });
}

/// Dropping a handle detaches the task, which continues.
#[test]
fn a_detached_task_keeps_running() {
    on_both(|| {
        let (sender, receiver) = channel::unbounded();
        drop(labrt::spawn(move || {
            labrt::sleep(ms(2));
            sender.send(7).unwrap();
        }));
        assert_eq!(receiver.recv(), Ok(7));
    });
}

#[test]
fn a_task_joined_long_after_its_end_still_gives_its_result() {
    on_both(|| {
        let task = labrt::spawn(|| "done".to_owned());
        // On a busy machine, a thread may start late.
        while !task.is_finished() {
            labrt::sleep(ms(5));
        }
        labrt::sleep(ms(5));
        assert_eq!(task.join().unwrap(), "done");
    });
}

/// On threads, a panic is returned by `join`. In a simulation, it fails the run
/// (`simulator/reports.rs`).
#[test]
fn on_threads_join_returns_a_panic() {
    // The message of a panic is either a `&str` or a `String`.
    let task = labrt::spawn(|| -> u32 { std::panic::resume_unwind(Box::new("at the wheel")) });
    assert_eq!(task.join(), Err(JoinError::Panicked("at the wheel".into())));
    let task = labrt::spawn(|| -> u32 { std::panic::resume_unwind(Box::new("twice".to_owned())) });
    assert_eq!(task.join(), Err(JoinError::Panicked("twice".into())));

    // The thread in the pool has survived the panic.
    assert_eq!(labrt::spawn(|| 5).join(), Ok(5));
}

#[test]
fn tasks_spawn_tasks() {
    on_both(|| {
        /// Counts the leaves of a binary tree that has a task for each of its nodes.
        fn count_leaves(depth: u32) -> u64 {
            if depth == 0 {
                return 1;
            }
            let left = labrt::spawn(move || count_leaves(depth - 1));
            let right = labrt::spawn(move || count_leaves(depth - 1));
            left.join().unwrap() + right.join().unwrap()
        }

        assert_eq!(count_leaves(5), 32);
    });
}

/// Each task gets its turn, even if another one only yields.
#[test]
fn yield_now_lets_others_run() {
    on_both(|| {
        let other = labrt::spawn(|| ());
        let mut turns = 0_u64;
        while !other.is_finished() {
            labrt::yield_now();
            turns += 1;
            assert!(turns < 100_000_000, "the other task starves");
        }
    });
}

// ---- brief tasks -------------------------------------------------------------------------------

/// Brief tasks are ordinary tasks: they run on their node and count there while they live.
#[test]
fn brief_tasks_run_on_their_node() {
    on_both(|| {
        let node = labrt::Node::new("shop");
        let (done, results) = channel::unbounded();
        for number in 0..100_u64 {
            let done = done.clone();
            node.spawn_brief("errand", move || {
                done.send((number, labrt::Node::current().name().to_owned())).unwrap();
            });
        }
        drop(done);

        let mut ran: Vec<_> = results.iter().collect();
        ran.sort_unstable();
        let expected: Vec<_> = (0..100).map(|number| (number, "shop".to_owned())).collect();
        assert_eq!(ran, expected);

        // Brief tasks cannot be joined, so poll until the node no longer counts them.
        while node.live_tasks() > 0 {
            labrt::sleep(ms(1));
        }
    });
}

/// Other tasks run, however many brief tasks wait. Here the last tasks release the first ones.
#[test]
fn blocked_brief_tasks_do_not_delay_others() {
    // Brief tasks share one thread for each processor, so these are enough to occupy all threads.
    const RECEIVERS: usize = 50;
    const LOCKERS: usize = 10;

    on_both(|| {
        let node = labrt::Node::current();
        let (done, finished) = channel::unbounded();

        // Block some tasks on a channel, and others on a lock.
        let (sender, receiver) = channel::bounded::<()>(0);
        for _ in 0..RECEIVERS {
            let receiver = receiver.clone();
            let done = done.clone();
            node.spawn_brief("receiver", move || {
                receiver.recv().unwrap();
                done.send("received").unwrap();
            });
        }
        let lock = Arc::new(labrt::Mutex::new(()));
        let held = lock.lock();
        for _ in 0..LOCKERS {
            let lock = Arc::clone(&lock);
            let done = done.clone();
            node.spawn_brief("locker", move || {
                let _held = lock.lock();
                done.send("locked").unwrap();
            });
        }

        // The task that releases the receivers is queued behind all of them.
        node.spawn_brief("sender", move || {
            for _ in 0..RECEIVERS {
                sender.send(()).unwrap();
            }
        });
        for _ in 0..RECEIVERS {
            assert_eq!(finished.recv_timeout(ms(5000)), Ok("received"));
        }

        drop(held);
        for _ in 0..LOCKERS {
            assert_eq!(finished.recv_timeout(ms(5000)), Ok("locked"));
        }
    });
}
