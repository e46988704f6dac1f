//! Scheduling policies, which choose the next task when several can run.
//!
//! Besides the random policy, there is one that follows a script, and PCT (probabilistic
//! concurrency testing). PCT gives each task a random priority, always runs the highest, and
//! demotes the running task at a few *change points*. `Policy::pct(3, 200)` has three of those
//! within the first 200 steps.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use labrt::sim::{self, Config, Event, Policy, ReadyTask, Scheduler};
use labrt::{Mutex, channel};

use crate::join_all;

/// Several tasks that use the same lock and channel. Returns the order in which they got through.
fn contend() -> Vec<u32> {
    let order = Arc::new(Mutex::new(Vec::new()));
    let (sender, receiver) = channel::bounded(1);
    for task in 0..6 {
        let order = Arc::clone(&order);
        let sender = sender.clone();
        labrt::spawn(move || {
            for _ in 0..5 {
                order.lock().push(task);
                sender.send(task).unwrap();
                labrt::yield_now();
            }
        });
    }
    drop(sender);

    // The channel closes when the last task has ended.
    while receiver.recv().is_ok() {}
    order.lock().clone()
}

#[test]
fn every_policy_is_a_function_of_the_seed() {
    for policy in [Policy::random(), Policy::pct(3, 200), Policy::scripted(vec![3, 2, 1])] {
        let run = |seed| sim::run(Config::new(seed).policy(policy.clone()), contend);
        let hashes: Vec<u64> = (0..8).map(|seed| run(seed).report.trace_hash).collect();
        let again: Vec<u64> = (0..8).map(|seed| run(seed).report.trace_hash).collect();
        assert_eq!(hashes, again, "{policy:?}");
        assert!((1..8).all(|seed| hashes[seed] != hashes[0]), "{policy:?} ignores the seed");
    }
}

// ---- PCT ---------------------------------------------------------------------------------------

/// Lets four tasks append their numbers to a list, without ever waiting. Returns the number of
/// turns, which are the stretches in which one task appends without interruption.
fn count_turns(seed: u64, policy: Policy) -> usize {
    let run = sim::run(Config::new(seed).policy(policy), || {
        let order = Arc::new(Mutex::new(Vec::new()));
        let mut tasks = Vec::new();
        for task in 0..4 {
            let order = Arc::clone(&order);
            tasks.push(labrt::spawn(move || {
                for _ in 0..10 {
                    order.lock().push(task);
                }
            }));
        }
        join_all(tasks);
        order.lock().clone()
    });

    let mut turns = run.result.unwrap();
    turns.dedup();
    turns.len()
}

/// Each of the four tasks has one turn, and a change point can split one turn in two.
#[test]
fn pct_keeps_the_first_task_running_until_it_waits() {
    for seed in 0..20 {
        assert_eq!(count_turns(seed, Policy::pct(0, 100)), 4, "seed {seed}");
        assert!(count_turns(seed, Policy::pct(2, 40)) <= 4 + 2, "seed {seed}");
    }
}

/// Tasks that wait for each other by yielding. The task with the highest priority must not run
/// forever.
#[test]
fn pct_lets_others_run_while_a_task_yields_in_a_loop() {
    for seed in 0..20 {
        let run = sim::run(Config::new(seed).policy(Policy::pct(1, 100)), || {
            let turn = Arc::new(AtomicUsize::new(0));
            let tasks: Vec<_> = (0..3)
                .map(|task| {
                    let turn = Arc::clone(&turn);
                    labrt::spawn(move || {
                        while turn.load(Ordering::Relaxed) != task {
                            labrt::yield_now();
                        }
                        turn.fetch_add(1, Ordering::Relaxed);
                    })
                })
                .collect();

            join_all(tasks);
        });
        run.result.unwrap();
    }
}

/// A program with a race: it assumes that a new task starts before its parent has taken 200 steps.
fn assume_a_prompt_start() {
    const STEPS: usize = 200;
    let steps = Arc::new(AtomicUsize::new(0));
    let slow = labrt::spawn({
        let steps = Arc::clone(&steps);
        move || assert!(steps.load(Ordering::Relaxed) < STEPS, "the other task was done already")
    });

    let lock = Mutex::new(());
    for _ in 0..STEPS {
        drop(lock.lock());
        steps.fetch_add(1, Ordering::Relaxed);
    }
    slow.join().unwrap();
}

/// Under how many of 200 seeds `policy` makes [`assume_a_prompt_start`] fail.
fn seeds_that_find_the_race(policy: &Policy) -> usize {
    let configs = (0..200).map(|seed| Config::new(seed).policy(policy.clone()));
    let runs = configs.map(|config| sim::run(config, assume_a_prompt_start));
    runs.filter(|run| run.result.is_err()).count()
}

/// The bug shows only if one of two tasks stays behind during hundreds of fair choices, which the
/// random policy practically never does. With priorities the bug shows if the slow task has the
/// lower one, and if the single change of priorities comes after the loop of about 250 steps. This
/// happens under about two seeds in five.
#[test]
fn pct_finds_a_bug_that_needs_a_task_to_be_slow_for_long() {
    let random = seeds_that_find_the_race(&Policy::random());

    assert!(random <= 2, "the random policy found it under {random} of 200 seeds");

    let pct = seeds_that_find_the_race(&Policy::pct(1, 1000));
    assert!(pct >= 50, "priorities found it under {pct} of 200 seeds");
}

// ---- scripted and custom policies --------------------------------------------------------------

/// The numbers of the tasks that a run has switched to, in order.
fn scheduled_tasks(events: &[Event]) -> Vec<u64> {
    let switch = |event: &Event| match event {
        Event::Switch(task) => Some(*task),
        _ => None,
    };
    events.iter().filter_map(switch).collect()
}

/// A recorded order is enough to repeat the run; the rest of the policy is not needed.
#[test]
fn a_recorded_order_repeats_the_run() {
    let recorded = sim::run(Config::new(5).record(true), contend);
    let order = scheduled_tasks(&recorded.report.events);

    let again = sim::run(Config::new(5).policy(Policy::scripted(order)), contend);
    assert_eq!(recorded.report.trace_hash, again.report.trace_hash);
    assert_eq!(recorded.result.unwrap(), again.result.unwrap());
}

/// An example of a user's own policy: the task with the highest number runs first.
struct Youngest;

impl Scheduler for Youngest {
    fn next_task(&mut self, ready: &[ReadyTask]) -> usize {
        let youngest = ready.iter().enumerate().max_by_key(|(_, task)| task.number);
        youngest.map_or(0, |(index, _)| index)
    }

    fn yields(&mut self, _one_in: u32) -> bool {
        false
    }

    fn waiter(&mut self, count: usize) -> usize {
        count - 1
    }
}

#[test]
fn a_custom_scheduler_is_used() {
    let policy = Policy::custom(|_seed| Box::new(Youngest));
    let run = sim::run(Config::new(1).policy(policy).record(true), || {
        let tasks: Vec<_> = (0..4).map(|_| labrt::spawn(|| ())).collect();
        join_all(tasks);
    });

    run.result.unwrap();
    // Task 0 is the root, which waits for task 1.
    assert_eq!(scheduled_tasks(&run.report.events), [0, 4, 3, 2, 1, 0]);
}
