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

/// A task of the [`workload`]. Clones share all of these objects.
#[derive(Clone)]
struct Worker {
    total: Arc<Mutex<u64>>,
    changed: Arc<Condvar>,
    sender: channel::Sender<u8>,
    disk: Persister,
}

impl Worker {
    fn run(self, node_number: u8) {
        for round in 0..20 {
            labrt::sleep(labrt::random_range(ms(1)..ms(5)));
            sim::message("test.round", &[node_number, round]);
            *self.total.lock() += labrt::random_range(1..10_u64);
            self.changed.notify_one();
            self.disk.save(vec![round; 3], None).unwrap();
            if self.sender.send(round).is_err() {
                return;
            }
        }
    }
}

/// A run with many features: locks, condition variables, channels, timers, random numbers,
/// messages, disks and a crash.
fn workload() -> u64 {
    let total = Arc::new(Mutex::new(0_u64));
    let changed = Arc::new(Condvar::new());
    let (sender, receiver) = channel::bounded(2);
    let worker = Worker { total: Arc::clone(&total), changed, sender, disk: Persister::new() };

    let nodes: Vec<Node> = (0..3).map(|number| Node::new(format!("node-{number}"))).collect();
    for (number, node) in nodes.iter().enumerate() {
        for _ in 0..3 {
            let worker = worker.clone();
            node.spawn_detached("worker", move || worker.run(number as u8));
        }
    }
    drop(worker); // so that the channel closes when the last task ends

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
