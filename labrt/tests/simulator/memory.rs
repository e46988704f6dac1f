//! No memory of a run remains after its end, and no memory of a task remains after its crash.
//!
//! The tests measure a whole process, so each repeats itself in a child process in which no other
//! test runs. [`simulate`] runs a simulation that must pass, and [`value_of`] does so under a given
//! seed.

use std::sync::Arc;
use std::time::Duration;

use labrt::sim::{self, Config};
use labrt::{Condvar, Mutex, Node, channel};
use nix::sys::resource::{UsageWho, getrusage};

use crate::{in_child, is_child, ms, output_of, simulate, value_of};

/// By how much memory may grow after a warm-up. It allows for noise in the allocator, but not for a
/// leak of a dozen bytes for each wait, or of a few KiB for each run.
const MAX_GROWTH_KIB: u64 = 2048;

/// Calls `measure` in a process of its own, which runs only the test `name` of this module.
fn measure_in_child(name: &str, measure: fn()) {
    // A wrong name would select no test and pass, so the child confirms that it has measured.
    const CONFIRMATION: &str = "the measurement is complete";
    if is_child() {
        measure();
        println!("{CONFIRMATION}");
    } else {
        let output = output_of(in_child(&format!("memory::{name}")));
        assert!(output.contains(CONFIRMATION), "{output}");
    }
}

/// A line of /proc/self/status, in KiB. Systems without that file tell only the peak of the
/// resident memory, which a leak raises as well.
fn status_kib(field: &str) -> u64 {
    let Ok(status) = std::fs::read_to_string("/proc/self/status") else {
        let peak = getrusage(UsageWho::RUSAGE_SELF).expect("a valid argument").max_rss() as u64;
        return if cfg!(target_vendor = "apple") { peak / 1024 } else { peak };
    };
    let line = status.lines().find(|line| line.starts_with(field)).expect("a field of status");
    line.split_whitespace().nth(1).and_then(|kib| kib.parse().ok()).expect("a number")
}

fn resident_kib() -> u64 {
    status_kib("VmRSS:")
}

fn peak_resident_kib() -> u64 {
    status_kib("VmHWM:")
}

/// The number of memory mappings. Each stack has its own, so a lost stack shows here even if its
/// pages were never touched. `None` on systems without /proc.
fn mapping_count() -> Option<usize> {
    Some(std::fs::read_to_string("/proc/self/maps").ok()?.lines().count())
}

/// Checks that fewer than `limit` mappings were added since the count `before`, if there is one.
#[track_caller]
fn assert_few_new_mappings(before: Option<usize>, limit: usize) {
    if let (Some(before), Some(after)) = (before, mapping_count()) {
        assert!(after < before + limit, "{before} mappings, then {after}");
    }
}

/// What a task is doing when its node crashes.
#[derive(Clone, Copy)]
enum Wait {
    Sleep,
    Send,
    Condition,
    ReceiveUnderLock,
    Join,
}

const WAITS: [Wait; 5] =
    [Wait::Sleep, Wait::Send, Wait::Condition, Wait::ReceiveUnderLock, Wait::Join];

/// Starts a node with 100 tasks in all kinds of waits, and crashes it. Each task has data on its
/// stack, and holds ends of a channel.
fn crash_a_busy_node(lock: &Arc<Mutex<()>>, condition: &Arc<Condvar>) {
    let node = Node::new("victim");
    let (sender, receiver) = channel::bounded::<u8>(0);
    for number in 0..100_u8 {
        let sender = sender.clone();
        let receiver = receiver.clone();
        let lock = Arc::clone(lock);
        let condition = Arc::clone(condition);
        node.spawn_detached("victim", move || {
            let frame = std::hint::black_box([number; 4096]);
            match WAITS[usize::from(number) % WAITS.len()] {
                Wait::Sleep => labrt::sleep(Duration::from_secs(60)),
                Wait::Send => drop(sender.send(frame[5])),
                Wait::Condition => condition.wait(&mut lock.lock()),
                Wait::ReceiveUnderLock => {
                    let _held = lock.lock();
                    let _ = receiver.recv_timeout(ms(60_000));
                }
                Wait::Join => drop(labrt::spawn(|| labrt::sleep(ms(50_000))).join()),
            }
        });
    }

    labrt::sleep(ms(1));
    node.crash().unwrap();
    assert_eq!(node.live_tasks(), 0);
}

/// After 1,000 crashes, the process must have stayed within 100 MiB, and no stack may be lost.
#[test]
fn a_hundred_thousand_crashed_tasks_leave_nothing() {
    measure_in_child("a_hundred_thousand_crashed_tasks_leave_nothing", || {
        let run = sim::run(Config::new(1), || {
            let lock = Arc::new(Mutex::new(()));
            let condition = Arc::new(Condvar::new());

            // The first node allocates the stacks, which all later ones must reuse.
            crash_a_busy_node(&lock, &condition);
            let before = mapping_count();
            for _ in 1..1000 {
                crash_a_busy_node(&lock, &condition);
            }

            // The allocator may add a few mappings, but one lost stack per crash would add 1,000.
            assert_few_new_mappings(before, 50);
        });

        assert!(run.result.is_ok(), "{:?}", run.result);
        assert_eq!(run.report.leaked, Vec::<String>::new());
        let peak = peak_resident_kib();
        assert!(peak < 100 * 1024, "{peak} KiB at most");
    });
}

/// The body of a run that ends while its tasks still sleep and a callback is pending.
fn leave_work_unfinished() {
    const WORKERS: u64 = 20;
    let node = Node::new("server");
    let (sender, receiver) = channel::unbounded();
    for worker in 0..WORKERS {
        let sender = sender.clone();
        node.spawn_detached("worker", move || {
            labrt::sleep(ms(worker));
            let _ = sender.send(vec![0_u8; 10_000]);
            labrt::sleep(Duration::from_secs(50));
        });
    }
    labrt::after(Duration::from_secs(9), move || drop(sender));

    for _ in 0..WORKERS {
        receiver.recv().unwrap();
    }
}

#[test]
fn memory_is_flat_over_thousands_of_runs() {
    const WARM_UP_RUNS: u64 = 300;
    const MEASURED_RUNS: u64 = 2000;
    /// Allows for the allocator's own mappings, but not for a lost stack in every hundredth run.
    const MAX_NEW_MAPPINGS: usize = 20;

    measure_in_child("memory_is_flat_over_thousands_of_runs", || {
        // Warm up the allocator and the pool of stacks.
        for seed in 0..WARM_UP_RUNS {
            value_of(seed, leave_work_unfinished);
        }
        let kib_before = resident_kib();
        let maps_before = mapping_count();

        for seed in WARM_UP_RUNS..WARM_UP_RUNS + MEASURED_RUNS {
            value_of(seed, leave_work_unfinished);
        }

        let kib_after = resident_kib();
        assert!(kib_after < kib_before + MAX_GROWTH_KIB, "{kib_before} KiB, then {kib_after} KiB");
        assert_few_new_mappings(maps_before, MAX_NEW_MAPPINGS);
    });
}

/// Each round has two waits that time out, and one that ends long before its deadline.
fn wait_with_deadlines(rounds: u32, silent: &channel::Receiver<()>, condition: &Condvar) {
    const MOMENT: Duration = Duration::from_micros(1);
    let lock = Mutex::new(());
    for _ in 0..rounds {
        assert!(silent.recv_timeout(MOMENT).is_err());
        condition.wait_until(&mut lock.lock(), labrt::now() + MOMENT);

        let (sender, receiver) = labrt::oneshot::channel();
        labrt::after(MOMENT, move || sender.send(1).unwrap());
        assert_eq!(receiver.recv_timeout(Duration::from_hours(1)), Ok(1));
    }
}

/// A wait that times out leaves no entry in the object's list of waiters, and an unused deadline
/// leaves none among the timers.
#[test]
fn waits_that_time_out_leave_nothing_behind() {
    measure_in_child("waits_that_time_out_leave_nothing_behind", || {
        simulate(|| {
            let (_sender, receiver) = channel::unbounded::<()>();
            let condition = Condvar::new();
            // Another task waits all the time, so the channel's list is never empty.
            labrt::spawn({
                let receiver = receiver.clone();
                move || while receiver.recv().is_ok() {}
            });

            wait_with_deadlines(20_000, &receiver, &condition); // warms up the allocator
            let before = resident_kib();
            wait_with_deadlines(200_000, &receiver, &condition);
            let after = resident_kib();
            assert!(after < before + MAX_GROWTH_KIB, "{before} KiB, then {after} KiB");
        });
    });
}
