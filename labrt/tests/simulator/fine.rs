//! The fine mode finds races that the usual switch points hide, and changes nothing elsewhere.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use labrt::fine::AtomicU64;
use labrt::sim::{self, Config, Pauses};
use labrt::{Mutex, Persister, channel, oneshot};

const THIS_FILE: &[&str] = &["simulator/fine.rs"];
const OTHER_CODE: &[&str] = &["raft/src/"];

const SEEDS: u64 = 60;

fn config(seed: u64, fine: &'static [&'static str]) -> Config {
    let mut config = Config::new(seed).pauses(Pauses::LABS);
    config.fine = fine;
    config
}

/// Checks that `has_raced` returns true under some seeds in the fine mode, and never without it.
fn assert_only_the_fine_mode_finds(has_raced: fn() -> bool) {
    let count = |fine| {
        (1..=SEEDS).filter(|&seed| sim::run(config(seed, fine), has_raced).result.unwrap()).count()
    };
    assert_eq!(count(&[]), 0);
    assert!(count(THIS_FILE) > 0);
}

fn loses_an_increment() -> bool {
    let counter = Arc::new(AtomicU64::new(0));
    let tasks = [(); 2].map(|()| {
        let counter = Arc::clone(&counter);
        labrt::spawn(move || counter.store(counter.load(SeqCst) + 1, SeqCst))
    });
    for task in tasks {
        task.join().unwrap();
    }
    counter.load(SeqCst) != 2
}

#[test]
fn a_task_can_run_between_two_atomic_operations() {
    assert_only_the_fine_mode_finds(loses_an_increment);
}

#[test]
fn a_receiver_can_get_between_two_calls_of_try_recv() {
    assert_only_the_fine_mode_finds(|| {
        let (sender, receiver) = channel::unbounded();
        for number in 0..3 {
            sender.try_send(number).unwrap();
        }
        let rival = receiver.clone();
        let rival = labrt::spawn(move || rival.try_recv());
        let drain = labrt::spawn(move || while receiver.try_recv().is_ok() {});

        drain.join().unwrap();
        rival.join().unwrap() == Ok(1)
    });
}

#[test]
fn a_task_can_run_between_two_reads_of_a_disk() {
    assert_only_the_fine_mode_finds(|| {
        let disk = Persister::new();
        let writer = disk.clone();
        labrt::spawn(move || writer.save(vec![1], Some(vec![1])));
        labrt::spawn(move || disk.raft_state_size() != disk.snapshot_size()).join().unwrap()
    });
}

#[test]
fn the_receiver_of_a_oneshot_can_run_before_its_sender_goes_on() {
    assert_only_the_fine_mode_finds(|| {
        // This atomic has no points, like a reference count.
        let has_gone_on = Arc::new(std::sync::atomic::AtomicBool::new(false));
        let flag = Arc::clone(&has_gone_on);
        let (sender, receiver) = oneshot::channel();
        labrt::spawn(move || {
            sender.send(()).unwrap();
            flag.store(true, SeqCst);
        });
        receiver.recv().unwrap();
        !has_gone_on.load(SeqCst)
    });
}

#[test]
fn time_can_pass_while_a_task_holds_a_lock() {
    assert_only_the_fine_mode_finds(|| {
        let holder = labrt::spawn(|| {
            let lock = Mutex::new(AtomicU64::new(0));
            let counter = lock.lock_briefly();
            let locked_at = labrt::now();
            counter.fetch_add(1, SeqCst);
            labrt::now() > locked_at
        });
        holder.join().unwrap()
    });
}

#[test]
fn a_timer_callback_can_find_a_free_lock_taken() {
    assert_only_the_fine_mode_finds(|| {
        let (sender, is_taken) = oneshot::channel();
        let try_lock = move || sender.send(Mutex::new(()).try_lock().is_none()).unwrap();
        labrt::after(Duration::from_millis(1), try_lock);
        is_taken.recv().unwrap()
    });
}

#[test]
fn a_run_repeats_in_the_mode_and_is_unchanged_outside_its_folders() {
    for seed in 1..=SEEDS {
        sim::check_determinism(&config(seed, THIS_FILE), loses_an_increment).unwrap();

        let hash = |fine| sim::run(config(seed, fine), loses_an_increment).report.trace_hash;
        assert_eq!(hash(OTHER_CODE), hash(&[]));
    }
}
