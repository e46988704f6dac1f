//! The same seed gives the same run, even in another process. A different seed gives a different
//! run.
//!
//! Runs are compared by their *trace hash*, into which every task switch, clock step, random number
//! and message enters.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use labrt::sim::{self, Config, Event, Report, check_determinism};
use labrt::{Condvar, Mutex, Node, Persister, channel, oneshot};

use crate::{in_child, is_child, join_all, ms, output_of};

/// A run with many features: locks, condition variables, channels, timers, random numbers,
/// messages, disks and a crash.
fn workload() -> u64 {
    let total = Arc::new(Mutex::new(0_u64));
    let changed = Arc::new(Condvar::new());
    let (sender, receiver) = channel::bounded(2);
    let disk = Persister::new();

    let nodes: Vec<Node> = (0..3).map(|number| Node::new(format!("node-{number}"))).collect();
    for (number, node) in nodes.iter().enumerate() {
        for _ in 0..3 {
            let total = Arc::clone(&total);
            let changed = Arc::clone(&changed);
            let sender = sender.clone();
            let disk = disk.clone();
            node.spawn_detached("worker", move || {
                for round in 0..20 {
                    labrt::sleep(labrt::random_range(ms(1)..ms(5)));
                    sim::message("test.round", &[number as u8, round]);
                    *total.lock() += labrt::random_range(1..10_u64);
                    changed.notify_one();
                    disk.save(vec![round; 3], None).unwrap();
                    if sender.send(round).is_err() {
                        return;
                    }
                }
            });
        }
    }
    drop(sender);

    // Crash one node while its workers are in the middle of their rounds.
    let (reply_sender, reply) = oneshot::channel();
    labrt::after(ms(7), move || reply_sender.send(5).expect("somebody asked"));
    let mut sum = u64::from(receiver.recv().expect("workers send"));
    sum += reply.recv().expect("the callback answers");
    nodes[1].crash().expect("this is a simulation");

    sum += receiver.iter().map(u64::from).sum::<u64>();
    sum + *total.lock()
}

/// The report of [`workload`] under this seed.
fn workload_report(seed: u64) -> Report {
    let run = sim::run(Config::new(seed), workload);
    assert!(run.result.is_ok(), "{:?}", run.result);
    run.report
}

// ---- trace hashes ------------------------------------------------------------------------------

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 0..20 {
        let first = workload_report(seed);
        let second = workload_report(seed);
        assert_eq!(first.trace_hash, second.trace_hash, "seed {seed}");
        assert_eq!(first.virtual_time, second.virtual_time);
        assert_eq!(first.switches, second.switches);
        assert_eq!(first.messages, second.messages);
        assert_eq!(first.seed, seed);

        // Equal traces would prove little if the run were trivial.
        assert!(first.switches > 200 && first.messages > 60, "{first:?}");
    }
}

#[test]
fn the_same_seed_gives_the_same_trace_in_another_process() {
    let hashes = || -> Vec<String> {
        (0..5).map(|seed| format!("trace {:016x}", workload_report(seed).trace_hash)).collect()
    };
    if is_child() {
        println!("{}", hashes().join("\n"));
        return;
    }

    let name = "replay::the_same_seed_gives_the_same_trace_in_another_process";
    let child_output = output_of(in_child(name));
    for hash in hashes() {
        assert!(child_output.contains(&hash), "{hash} is not in:\n{child_output}");
    }
}

#[test]
fn different_seeds_give_different_traces() {
    let hashes: BTreeSet<u64> = (0..50).map(|seed| workload_report(seed).trace_hash).collect();
    assert_eq!(hashes.len(), 50);
}

/// Simulations that run at the same time on different OS threads do not affect each other.
#[test]
fn simulations_side_by_side_do_not_disturb_each_other() {
    let alone: Vec<u64> = (0..8).map(|seed| workload_report(seed).trace_hash).collect();
    let tasks: Vec<_> =
        (0..8).map(|seed| labrt::spawn(move || workload_report(seed).trace_hash)).collect();
    assert_eq!(alone, join_all(tasks));
}

/// The trace depends not only on the order of tasks, but also on the content and kind of messages,
/// and on random numbers.
#[test]
fn payload_kind_and_draws_are_part_of_the_trace() {
    let hash = |kind: &'static str, bytes: &'static [u8], draws: usize| {
        let body = move || {
            sim::message(kind, bytes);
            for _ in 0..draws {
                let _ = labrt::random_u64();
            }
        };
        sim::run(Config::new(1), body).report.trace_hash
    };

    let base = hash("ab", b"xyz", 0);
    assert_eq!(base, hash("ab", b"xyz", 0));
    assert_ne!(base, hash("ab", b"xya", 0), "other bytes");
    assert_ne!(base, hash("cd", b"xyz", 0), "another kind");
    assert_ne!(base, hash("ab", b"xyz", 1), "one more draw");
}

// ---- finding where two runs diverge ------------------------------------------------------------

#[test]
fn check_determinism_passes_what_repeats() {
    let report = check_determinism(&Config::new(3), workload).unwrap();
    assert!(report.events.iter().any(|event| matches!(event, Event::Clock(_))));

    // A run that fails in the same way twice counts as repeated, too.
    check_determinism(&Config::new(3), || panic!("always")).unwrap();
}

/// If hash order differs between runs, the bytes of a message differ. The first such
/// message is reported.
#[test]
#[expect(clippy::disallowed_types, reason = "its order is the bug that this test is about")]
fn a_hash_maps_order_in_a_message_is_reported_with_its_event() {
    let body = || {
        sim::message("steady", b"the same");
        let map: std::collections::HashMap<u64, ()> = (0..100).map(|key| (key, ())).collect();
        let bytes: Vec<u8> = map.keys().map(|key| *key as u8).collect();
        sim::message("shaky", &bytes);
    };

    let divergence = check_determinism(&Config::new(5), body).unwrap_err();
    let (Some(Event::Message("shaky", first)), Some(Event::Message("shaky", second))) =
        (divergence.expected, divergence.got)
    else {
        panic!("the wrong event is blamed: {divergence}");
    };
    assert_ne!(first, second);
    assert_eq!(divergence.event, 2, "after the switch to the root task and the steady message");
    let text = divergence.to_string();
    assert!(text.contains("seed 5") && text.contains("event 2 was message shaky"), "{text}");
}

/// Data that outlives a run makes the second run longer. The two runs differ at the end of the
/// first one.
#[test]
fn a_run_that_ends_earlier_is_a_divergence_too() {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    let divergence = check_determinism(&Config::new(1), || {
        if RUNS.fetch_add(1, Ordering::Relaxed) > 0 {
            labrt::sleep(ms(1));
        }
    })
    .unwrap_err();

    assert_eq!(divergence.expected, None);
    assert!(divergence.to_string().contains("was the end of the run and then clock moves"));
}

// ---- the settings and the state of a run -------------------------------------------------------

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

    crate::value_of(1, || {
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
        let value = crate::value_of(1, move || {
            for _ in 0..3 {
                labrt::spawn(move || counter().fetch_add(1, Ordering::Relaxed)).join().unwrap();
            }
            counter()
        });
        assert_eq!(value.load(Ordering::Relaxed), 3);

        assert_eq!(Arc::strong_count(&value), 1, "the run has let go of it");
    }
}
