//! Looks between the steps of a node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use labrt::sim::{self, Config, Pauses, Received};
use labrt::{Mutex, Node, channel};

use crate::ms;

/// Four tasks of a node, and the test, count up two numbers under one lock, and sleep in between.
/// Returns the hash of the run.
fn counting(seed: u64, looks: bool, look: impl Fn(&Mutex<(u64, u64)>) + Send + 'static) -> u64 {
    let mut config = Config::new(seed).pauses(Pauses::LABS);
    config.looks = looks;
    let run = sim::run(config, move || {
        let (node, pair) = (Node::new("server"), Arc::new(Mutex::new((0, 0))));
        let seen = Arc::clone(&pair);
        node.enter(|| {
            sim::look_between_steps(move |_| {
                look(&seen);
                true
            });
        });
        let count = move || {
            for _ in 0..10 {
                let mut pair = pair.lock();
                pair.0 += 1;
                labrt::sleep(ms(1));
                pair.1 += 1;
            }
        };
        let tasks: Vec<_> = (0..4).map(|_| node.spawn("counter", count.clone())).collect();
        count();
        tasks.into_iter().for_each(|task| task.join().expect("it ends"));
    });
    run.result.expect("the run passes");
    run.report.trace_hash
}

#[test]
fn looks_see_only_finished_changes_and_leave_no_trace() {
    for seed in 1..=10 {
        let (most, torn) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
        let (seen, differs) = (Arc::clone(&most), Arc::clone(&torn));
        let hash = counting(seed, true, move |pair| {
            let (first, second) = *pair.lock();
            seen.store(first, Ordering::SeqCst);
            differs.fetch_add(first - second, Ordering::SeqCst);
        });
        assert_eq!((most.load(Ordering::SeqCst), torn.load(Ordering::SeqCst)), (50, 0));
        assert_eq!(hash, counting(seed, false, |_| std::process::abort()));
    }
}

#[test]
fn a_look_that_sends_waits_or_panics_changes_nothing() {
    let plain = counting(1, false, |_| {});
    let has_sent = Arc::new(AtomicU64::new(0));
    let sent = Arc::clone(&has_sent);
    let sends = move |_: &_| {
        let (sender, _receiver) = channel::unbounded();
        let _ = sender.send(());
        sent.store(1, Ordering::SeqCst);
    };
    assert_eq!(counting(1, true, sends), plain);
    assert_eq!(has_sent.load(Ordering::SeqCst), 0);
    assert_eq!(counting(1, true, |_| labrt::sleep(ms(1))), plain);
    assert_eq!(counting(1, true, |_| panic!("not written yet")), plain);
}

/// A node makes channels for `u32`, and receives 10, 20 and 30 from the first. Returns the
/// different results of its looks, and the hash of the run.
fn receiving(looks: bool, channels: usize, is_numbered: bool) -> (Vec<Received>, u64) {
    let mut config = Config::new(1).pauses(Pauses::LABS);
    config.looks = looks;
    let results = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let seen = Arc::clone(&results);
    let run = sim::run(config, move || {
        sim::watch_channels::<u32>();
        let _of_another_node = channel::unbounded::<u32>();
        let task = Node::new("server").spawn("reader", move || {
            let (other, of_another_type) = channel::unbounded::<u8>();
            let ends: Vec<_> = (0..channels).map(|_| channel::unbounded::<u32>()).collect();
            let (sender, receiver) = &ends[0];
            if is_numbered {
                receiver.number_by(|value| u64::from(*value));
            }
            sim::look_between_steps(move |_| {
                seen.lock().extend(sim::received());
                true
            });
            for value in [10, 20, 30] {
                sender.send(value).unwrap();
                other.send(1).unwrap();
                labrt::sleep(ms(1));
                assert_eq!((receiver.recv(), of_another_type.recv()), (Ok(value), Ok(1)));
            }
        });
        task.join().expect("it ends");
    });
    run.result.expect("the run passes");
    let mut results = results.lock().clone();
    results.dedup();
    (results, run.report.trace_hash)
}

#[test]
fn looks_see_what_a_node_has_received_from_a_watched_channel() {
    use Received::{Count, Number};
    let (_, plain) = receiving(false, 1, false);
    assert_eq!(receiving(true, 1, false), ([0, 1, 2, 3].map(Count).to_vec(), plain));
    let numbers = [Count(0), Number(10), Number(20), Number(30)];
    assert_eq!(receiving(true, 1, true), (numbers.to_vec(), plain));
    assert_eq!(receiving(true, 2, true).0, numbers[1..]);
    assert_eq!(receiving(true, 2, false).0, [], "nobody knows which of the two matters");
}
