//! Pauses and stalls, with which the simulator lets virtual time pass between two critical sections
//! of a task. A pause is short and random, whereas these tests plan their stalls.
#![expect(clippy::disallowed_methods, reason = "these tests change clocks, in the simulator")]

use std::sync::Arc;
use std::time::Duration;

use labrt::Persister;
use labrt::events::{self, Event, Fault, Record, Sink};
use labrt::sim::{self, Config, Pauses, Stalls};

use crate::{join_all, ms, value_of};

/// Pauses that are frequent, and long compared with the sleeps of [`check_then_act`].
const OFTEN: Pauses = Pauses { one_in: 4, longest: ms(10) };

const TASKS: u64 = 2;
const INCREMENTS_EACH: u64 = 10;

/// Two tasks read a counter, unlock, and write the next higher number. Returns the final value.
fn check_then_act() -> u64 {
    let counter = Arc::new(labrt::Mutex::new(0));
    let tasks: Vec<_> = (0..TASKS)
        .map(|_| {
            let counter = Arc::clone(&counter);
            labrt::spawn(move || {
                for _ in 0..INCREMENTS_EACH {
                    labrt::sleep(ms(1));
                    let seen = *counter.lock();
                    *counter.lock() = seen + 1;
                }
            })
        })
        .collect();

    join_all(tasks);
    *counter.lock()
}

/// Under how many of 50 seeds [`check_then_act`] loses an update, if tasks never yield at a lock.
fn seeds_with_lost_update(pauses: Pauses) -> usize {
    let final_values = (1..=50).map(|seed| {
        let mut config = Config::new(seed).pauses(pauses);
        config.lock_yield_one_in = 0;
        sim::run(config, check_then_act).result.unwrap()
    });
    final_values.filter(|value| *value < TASKS * INCREMENTS_EACH).count()
}

/// The mistake loses updates under nearly every seed. Without pauses and yields it never shows.
#[test]
fn pauses_reveal_code_that_checks_and_then_acts() {
    assert_eq!(seeds_with_lost_update(Pauses::NONE), 0);

    let seeds = seeds_with_lost_update(OFTEN);
    assert!(seeds > 40, "{seeds} of 50 seeds have lost an update");
}

/// Neither a task that holds a lock nor the root task is ever delayed.
#[test]
fn lock_holders_and_the_root_task_are_never_paused() {
    let always = Pauses { one_in: 1, longest: ms(10) };
    let run = sim::run(Config::new(1).pauses(always), || {
        let outer = labrt::Mutex::new(());
        let inner = labrt::Mutex::new(());

        let start = labrt::now();
        for _ in 0..100 {
            drop(outer.lock());
        }
        assert_eq!(start.elapsed(), Duration::ZERO, "the root task was held up");

        let task = labrt::spawn(move || {
            let guard = outer.lock();
            let taken = labrt::now();
            for _ in 0..100 {
                drop(inner.lock());
            }
            assert_eq!(taken.elapsed(), Duration::ZERO, "the holder of a lock was held up");

            drop(guard);
            drop(inner.lock());
            assert_ne!(taken.elapsed(), Duration::ZERO, "no pause after the lock was released");
        });
        task.join().unwrap();
    });
    run.result.unwrap();
}

/// The same seed gives the same pauses.
#[test]
fn pauses_repeat_with_the_seed() {
    sim::check_determinism(&Config::new(5).pauses(OFTEN), check_then_act).unwrap();
}

/// Points at which the task holds a lock do not count, and the stall happens once.
#[test]
fn a_task_stalls_at_the_planned_point() {
    value_of(1, || {
        let outer = labrt::Mutex::new(());
        let inner = labrt::Mutex::new(());
        sim::stall_task(3, Duration::from_secs(2));

        // Only the outer lock counts, so the third point is in the third round.
        for expected_seconds in [0, 0, 2, 0] {
            let start = labrt::now();
            let _outer = outer.lock();
            let _inner = inner.lock();
            assert_eq!(start.elapsed().as_secs(), expected_seconds);
        }
    });
}

/// Runs `read` in a task, and replaces the saved snapshot 1 ms after that task has begun. Returns
/// what it has read.
fn read_before_a_save(read: fn(&Persister) -> Vec<u8>) -> Vec<u8> {
    value_of(1, move || {
        let disk = Persister::default();
        disk.save(Vec::new(), Some(b"old".to_vec())).unwrap();

        let readers_disk = disk.clone();
        let reader = labrt::spawn(move || read(&readers_disk));

        labrt::sleep(ms(1));
        disk.save(Vec::new(), Some(b"new".to_vec())).unwrap();
        reader.join().unwrap()
    })
}

/// On threads, a snapshot can be replaced between an unlock and a read.
#[test]
fn a_read_of_the_snapshot_stalls_only_on_request_and_without_a_lock() {
    let under_other_stalls = read_before_a_save(|disk| {
        sim::set_stalls(Some(Stalls::new("pauses.rs", 1, ms(10))));
        disk.read_snapshot()
    });
    assert_eq!(under_other_stalls, b"old");

    let on_request = read_before_a_save(|disk| {
        sim::stall_snapshot_reads(ms(10));
        disk.read_snapshot()
    });
    assert_eq!(on_request, b"new");

    let under_a_lock = read_before_a_save(|disk| {
        sim::stall_snapshot_reads(ms(10));
        let lock = labrt::Mutex::new(());
        let _guard = lock.lock();
        disk.read_snapshot()
    });
    assert_eq!(under_a_lock, b"old");
}

#[test]
fn the_longest_stall_lasts_for_the_rest_of_the_run() {
    value_of(1, || {
        // Only once the clock has left 0 is the end of the stall beyond its range.
        labrt::sleep(ms(1));
        let task = labrt::spawn(|| {
            sim::stall_task(1, Duration::MAX);
            drop(labrt::Mutex::new(()).lock());
        });

        labrt::sleep(Duration::from_secs(60));
        assert!(!task.is_finished());
    });
}

/// Whether the arithmetic is at risk depends on the numbers that are drawn, hence the seeds.
#[test]
fn extreme_pauses_do_not_overflow_on_the_fastest_clock() {
    let longest = Pauses { one_in: 1, longest: Duration::MAX };
    let rarest = Pauses { one_in: u32::MAX, longest: ms(1) };
    for pauses in [longest, rarest] {
        for seed in 0..20 {
            value_of(seed, move || {
                sim::set_pauses(Some(pauses));
                let node = labrt::Node::new("fast");
                node.set_clock_rate(u32::MAX);
                node.spawn_detached("task", || drop(labrt::Mutex::new(()).lock()));
                labrt::sleep(ms(1)); // lets the task reach its lock
            });
        }
    }
}

/// Collects the source line and the length of each stall that has an event.
#[derive(Default)]
struct StallSink {
    stalls: parking_lot::Mutex<Vec<(String, Duration)>>,
}

impl Sink for StallSink {
    fn record(&self, record: &Record) {
        if let Event::Fault(Fault::Stalls { at, nanos }) = &record.event {
            self.stalls.lock().push((at.clone(), Duration::from_nanos(*nanos)));
        }
    }
}

/// Events give virtual time. This node's clock runs twice as fast, so its stalls last 4, 5 and
/// 30 ms, and the first is too short for an event.
#[test]
fn a_stall_of_five_milliseconds_has_an_event() {
    let sink = value_of(1, || {
        let sink = Arc::new(StallSink::default());
        let _listening = events::listen(sink.clone());
        let node = labrt::Node::new("fast");
        node.set_clock_rate(200);

        let task = node.spawn("task", || {
            let lock = labrt::Mutex::new(());
            for local_length in [ms(8), ms(10), ms(60)] {
                sim::stall_task(1, local_length);
                drop(lock.lock()); // stalls here
            }
        });
        task.join().unwrap();
        sink
    });

    let line = crate::marked_line(include_str!("pauses.rs"), "stalls here");
    let place = format!("{}:{line}", file!());
    assert_eq!(*sink.stalls.lock(), [(place.clone(), ms(5)), (place, ms(30))]);
}
