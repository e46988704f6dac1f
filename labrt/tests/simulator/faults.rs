//! Crashes at chosen points, disks that are slow or tear writes, clocks that run at the wrong
//! speed, and paused nodes. A *switch point* is a call at which the simulator may run another task.
//!
//! All times are virtual, so the tests can expect them exactly. [`virtual_time`] is the time since
//! the start of the run.
#![expect(clippy::disallowed_methods, reason = "these tests change clocks, in the simulator")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use labrt::sim::{self, Config};
use labrt::{Instant, Mutex, Node, Persister, TornWrite, Write, now, sleep};

use crate::{failure_of, ms, value_of, virtual_time};

/// Runs a simulation that must pass. The tests choose their faults themselves, so one seed
/// suffices.
#[track_caller]
fn simulate<T: Send + 'static>(body: impl FnOnce() -> T + Send + 'static) -> T {
    value_of(1, body)
}

/// A write that only appends these records.
fn append(records: &[&str]) -> Write {
    let append = records.iter().map(|record| record.as_bytes().into()).collect();
    Write { append, ..Write::default() }
}

// ---- planned crashes ---------------------------------------------------------------------------

/// How a node has ended, with the number of steps that it has taken.
#[derive(PartialEq, Debug)]
enum Ending {
    CrashedAfter(u64),
    FinishedAfter(u64),
}

/// Plans a crash at the `nth` switch point of a node that takes a lock, writes and sleeps for ten
/// rounds. The node counts one step before each write, and one after it.
fn crash_at_switch_point(nth: u64) -> Ending {
    simulate(move || {
        let steps = Arc::new(AtomicU64::new(0));
        let lock = Arc::new(Mutex::new(()));
        let node = Node::new("worker");
        node.spawn_detached("work", {
            let steps = Arc::clone(&steps);
            let lock = Arc::clone(&lock);
            move || {
                let disk = Persister::new();
                for _ in 0..10 {
                    let guard = lock.lock();
                    steps.fetch_add(1, Ordering::SeqCst);
                    disk.write(append(&["x"])).unwrap();
                    steps.fetch_add(1, Ordering::SeqCst);
                    drop(guard);
                    sleep(ms(1));
                }
            }
        });

        node.crash_at_switch_point(nth).unwrap();
        sleep(ms(100));
        drop(lock.lock()); // the lock must be free, however the node has ended

        let steps = steps.load(Ordering::SeqCst);
        if node.is_crashed() { Ending::CrashedAfter(steps) } else { Ending::FinishedAfter(steps) }
    })
}

/// There are four points in each round: the lock, before the write, after the write, and the sleep.
#[test]
fn a_node_crashes_at_the_switch_point_it_was_told() {
    let endings: Vec<Ending> = (1..=8).map(crash_at_switch_point).collect();
    assert_eq!(endings, [0, 1, 1, 2, 2, 3, 3, 4].map(Ending::CrashedAfter));

    // Point 0 means never, and the node does not get to point 1000.
    assert_eq!(crash_at_switch_point(0), Ending::FinishedAfter(20));
    assert_eq!(crash_at_switch_point(1000), Ending::FinishedAfter(20));
}

#[test]
fn a_cancelled_crash_does_not_happen() {
    simulate(|| {
        let node = Node::new("worker");
        let task = node.spawn("work", || sleep(ms(5)));
        node.crash_at_switch_point(2).unwrap();
        node.crash_at_switch_point(0).unwrap();
        task.join().unwrap();

        // Once a crash has happened, a new plan does not undo it.
        let other = Node::new("other");
        let task = other.spawn("work", || sleep(ms(5)));
        other.crash_at_switch_point(1).unwrap();
        assert!(task.join().is_err());
        other.crash_at_switch_point(7).unwrap();
        assert!(other.is_crashed());
    });
}

// ---- torn writes -------------------------------------------------------------------------------

/// Writes a header, then three records that replace another one, and crashes in the second write.
/// Returns what is then on the disk, as `header: record record …`.
fn disk_after_crash(surviving: TornWrite) -> String {
    simulate(move || {
        let disk = Persister::new();
        let writers_disk = disk.clone();
        let node = Node::new("writer");
        disk.crash_in_write(2, surviving);
        let task = node.spawn("write", move || {
            let first = Write { header: Some(b"H1".to_vec()), ..append(&["old"]) };
            writers_disk.write(first).unwrap();
            let second = Write {
                header: Some(b"H2".to_vec()),
                keep_records: Some(0),
                ..append(&["abcd", "efgh", "ij"])
            };
            writers_disk.write(second).unwrap();
            unreachable!("the write does not return");
        });

        assert!(task.join().is_err());
        assert!(node.is_crashed());

        let disk = disk.copy();
        let header = String::from_utf8(disk.header()).unwrap();
        let records = String::from_utf8(disk.records().join(&b' ')).unwrap();
        format!("{header}: {records}")
    })
}

/// The write appends ten bytes, so each 100 thousandths are one byte. The new header and the
/// removal of the old record are atomic.
#[test]
fn a_crash_can_tear_a_write() {
    for (surviving, expected) in [
        (TornWrite::Nothing, "H1: old"),
        (TornWrite::Part(0), "H2: "),
        (TornWrite::Part(100), "H2: a"),
        (TornWrite::Part(499), "H2: abcd"),
        (TornWrite::Part(500), "H2: abcd e"),
        (TornWrite::Part(900), "H2: abcd efgh i"),
        (TornWrite::Part(1000), "H2: abcd efgh ij"),
        (TornWrite::Part(9999), "H2: abcd efgh ij"),
        (TornWrite::Everything, "H2: abcd efgh ij"),
    ] {
        assert_eq!(disk_after_crash(surviving), expected, "{surviving:?}");
    }
}

/// Regression test: a Raft that saves its whole state found the log of one save together with the
/// snapshot of the previous one.
#[test]
fn a_save_is_atomic() {
    for (surviving, expected) in [
        (TornWrite::Nothing, b"old"),
        (TornWrite::Part(0), b"old"),
        (TornWrite::Part(500), b"old"),
        (TornWrite::Part(1000), b"new"),
        (TornWrite::Everything, b"new"),
    ] {
        simulate(move || {
            let disk = Persister::new();
            let writers_disk = disk.clone();
            disk.crash_in_write(2, surviving);
            let task = Node::new("writer").spawn("save", move || {
                writers_disk.save(b"old".to_vec(), Some(b"old".to_vec())).unwrap();
                writers_disk.save(b"new".to_vec(), Some(b"new".to_vec())).unwrap();
            });

            assert!(task.join().is_err());
            let disk = disk.copy();
            assert_eq!(disk.read_raft_state(), expected, "{surviving:?}");
            assert_eq!(disk.read_snapshot(), expected, "{surviving:?}");
        });
    }
}

// ---- slow disks --------------------------------------------------------------------------------

/// If a crash interrupts a slow write, no part of the write is on the disk. A copy of the disk has
/// the normal speed.
#[test]
fn a_slow_write_that_is_cut_off_is_lost() {
    simulate(|| {
        let disk = Persister::new();
        disk.set_write_time(ms(10));
        let start = now();
        disk.write(append(&["a"])).unwrap();
        assert_eq!(start.elapsed(), ms(10));

        // Crash a node halfway through its write.
        let writers_disk = disk.clone();
        let node = Node::new("writer");
        node.spawn_detached("write", move || writers_disk.write(append(&["b"])).unwrap());
        sleep(ms(5));
        node.crash().unwrap();
        sleep(ms(50));
        assert_eq!(disk.record_count(), 1);

        // Writes take no time on a copy, or once the fault has been removed.
        let copy = disk.copy();
        let start = now();
        copy.write(append(&["b"])).unwrap();
        disk.set_write_time(Duration::ZERO);
        disk.write(append(&["b"])).unwrap();
        assert_eq!((start.elapsed(), disk.record_count()), (Duration::ZERO, 2));
    });
}

/// If a slow disk becomes fast again, a write in progress ends soon.
#[test]
fn a_slow_write_ends_soon_after_the_disk_is_faster() {
    simulate(|| {
        let disk = Persister::new();
        disk.set_write_time(ms(5000));
        let writers_disk = disk.clone();
        let writing = labrt::spawn(move || writers_disk.write(append(&["a"])).unwrap());

        // The write checks the speed every 100 ms.
        sleep(ms(250));
        disk.set_write_time(ms(10));
        writing.join().unwrap();
        assert_eq!(virtual_time(), ms(300));
    });
}

/// Writes to a hanging disk return only when it no longer hangs. Other tasks are not delayed.
#[test]
fn a_hanging_disk_blocks_its_writers() {
    simulate(|| {
        let disk = Persister::new();
        let node = Node::new("writer");
        disk.set_hanging(true);
        let writers_disk = disk.clone();
        let written = node.spawn("write", move || {
            writers_disk.write(append(&["a"])).unwrap();
            virtual_time()
        });

        sleep(ms(5000));
        assert!(!written.is_finished() && disk.record_count() == 0);
        Persister::new().write(append(&["b"])).unwrap();

        disk.set_hanging(false);
        let written_at = written.join().unwrap();
        assert!((5000..=5001).contains(&written_at.as_millis()), "{written_at:?}");
        assert_eq!(disk.record_count(), 1);

        // A server that crashes while its disk hangs has written nothing.
        disk.set_hanging(true);
        let writers_disk = disk.clone();
        node.spawn_detached("write", move || writers_disk.write(append(&["c"])).unwrap());
        sleep(ms(5));
        node.crash().unwrap();
        disk.set_hanging(false);
        sleep(ms(5));
        assert_eq!(disk.record_count(), 1);
    });
}

#[test]
fn writes_take_times_from_the_whole_range() {
    // 200 writes of up to 5 s each need more than the default time limit.
    let run = sim::run(Config::new(1).time_limit(Duration::from_secs(3600)), || {
        let disk = Persister::new();
        disk.set_write_times(ms(5)..=ms(5000));
        let mut durations = Vec::new();
        for _ in 0..200 {
            let start = now();
            disk.write(append(&["a"])).unwrap();
            durations.push(start.elapsed());
        }

        // Of 200 draws, some fall into the lowest and the highest 6 % of the range.
        assert!(durations.iter().all(|time| (ms(5)..=ms(5000)).contains(time)));
        assert!(durations.iter().any(|time| *time < ms(300)));
        assert!(durations.iter().any(|time| *time > ms(4700)));
    });
    run.result.unwrap_or_else(|failure| panic!("{failure}"));
}

// ---- clocks ------------------------------------------------------------------------------------

/// A clock at half speed: when 100 ms have passed on the node's clock, 200 ms have really passed.
/// The same holds for faster clocks.
#[test]
fn a_node_uses_its_own_clock() {
    simulate(|| {
        // The expected time is 100 ms divided by the rate, and rounded up.
        for (percent, expected_ms) in [(50, 200), (200, 50), (100, 100), (33, 304)] {
            let node = Node::new("node");
            node.set_clock_rate(percent);
            let start = now();

            let sleeper = node.spawn("sleeper", || {
                let start = now();
                sleep(ms(100));
                start.elapsed()
            });

            let local_duration = sleeper.join().unwrap();
            assert!((ms(100)..ms(101)).contains(&local_duration), "{percent}%: {local_duration:?}");
            let virtual_duration = start.elapsed();
            assert!(
                (ms(expected_ms - 1)..=ms(expected_ms)).contains(&virtual_duration),
                "{percent}%: {virtual_duration:?}"
            );
        }
    });
}

/// A clock that changes its speed continues from its present time. A sleep ends when the clock
/// shows the planned time.
#[test]
fn a_clock_that_slows_down_makes_sleepers_wait() {
    simulate(|| {
        let node = Node::new("node");
        let start = now();
        let sleeper = node.spawn("sleeper", || {
            sleep(ms(100));
            now()
        });

        sleep(ms(60));
        node.set_clock_rate(50);
        let woken = sleeper.join().unwrap();
        assert_eq!(start.elapsed(), ms(60 + 2 * 40), "40 ms at half speed were left");
        assert_eq!(woken.duration_since(start), ms(100));

        node.set_clock_rate(100);
        let shown = node.spawn("look", now).join().unwrap();
        assert_eq!(shown, woken, "it never jumps");

        // Messages use virtual time, not the node's clock.
        let (send, receive) = labrt::oneshot::channel();
        node.set_clock_rate(1);
        node.spawn_detached("sender", move || {
            labrt::after(ms(10), move || {
                let _ = send.send(());
            });
        });
        let sent = now();
        receive.recv().unwrap();
        assert_eq!(sent.elapsed(), ms(10));
    });
}

#[test]
fn a_clock_jumps_forward_for_its_node_alone() {
    simulate(|| {
        let node = Node::new("worker");
        let asleep = node.spawn("asleep", || {
            sleep(ms(20));
            now()
        });

        sleep(ms(5));
        node.jump_clock(ms(1000));
        assert_eq!(node.spawn("looks", now).join().unwrap(), now() + ms(1000));

        // The sleep that was in progress still takes 20 ms of virtual time.
        assert_eq!(asleep.join().unwrap(), Instant::default() + ms(1000 + 20));
        assert_eq!(virtual_time(), ms(20));

        // A jump keeps the rate, whether that is the normal one or twice as much.
        node.spawn("sleeps", || sleep(ms(7))).join().unwrap();
        assert_eq!(virtual_time(), ms(20 + 7));
        node.set_clock_rate(200);
        node.jump_clock(ms(500));
        node.spawn("sleeps", || sleep(ms(10))).join().unwrap();
        assert_eq!(virtual_time(), ms(20 + 7 + 10 / 2));

        // A callback that acts for the node reads the same clock as the node's tasks.
        let (sender, receiver) = labrt::oneshot::channel();
        labrt::after(ms(1), {
            let node = node.clone();
            move || sender.send(node.enter(now)).unwrap()
        });
        let time_in_callback = receiver.recv().unwrap();
        let time_in_task = node.spawn("looks", now).join().unwrap();
        assert_eq!(time_in_callback, time_in_task);
    });
}

// ---- paused nodes ------------------------------------------------------------------------------

/// A paused node makes no progress, whatever messages reach it, until it is resumed.
#[test]
fn a_paused_node_does_nothing_until_it_is_resumed() {
    simulate(|| {
        let steps = Arc::new(AtomicU64::new(0));
        let node = Node::new("worker");
        let worker_steps = Arc::clone(&steps);
        node.spawn_detached("work", move || {
            loop {
                sleep(ms(1));
                worker_steps.fetch_add(1, Ordering::SeqCst);
            }
        });

        // Pause the node between its tenth and its eleventh step.
        sleep(ms(10) + ms(1) / 2);
        assert!(!node.is_paused());
        node.pause().unwrap();
        assert!(node.is_paused() && !node.is_running());

        let observed_steps = Arc::clone(&steps);
        let spawned =
            node.spawn("spawned meanwhile", move || observed_steps.load(Ordering::SeqCst));
        sleep(ms(100));
        assert_eq!(steps.load(Ordering::SeqCst), 10, "nothing of the node runs");
        assert!(!spawned.is_finished());

        // Pauses do not nest, so one call of `resume` ends both.
        node.pause().unwrap();
        node.resume().unwrap();
        assert!(node.is_running());
        assert!(spawned.join().unwrap() >= 10);
        sleep(ms(10));
        // The step that was due, and the steps since then.
        assert_eq!(steps.load(Ordering::SeqCst), 10 + 1 + 9);

        node.resume().unwrap(); // has no effect on a running node
        node.pause().unwrap();
        node.crash().unwrap();
        assert_eq!(node.live_tasks(), 0, "a paused node can be crashed");
        assert!(!node.is_running());
    });
}

/// A task that pauses its own node stops at that point.
#[test]
fn a_node_that_pauses_itself_waits_for_another_to_resume_it() {
    simulate(|| {
        let node = Node::new("worker");
        let own_node = node.clone();
        let paused = node.spawn("work", move || {
            own_node.pause().unwrap();
            now()
        });
        labrt::after(ms(20), move || node.resume().unwrap());
        assert_eq!(paused.join().unwrap(), Instant::default() + ms(20));
    });
}

/// The locks of a paused node stay held. If other tasks wait for them, the report of the deadlock
/// says why.
#[test]
fn a_deadlock_on_a_paused_node_is_reported_as_such() {
    let failure = failure_of(Config::new(1), || {
        let node = Node::new("worker");
        let work = node.spawn("work", || sleep(ms(1)));
        node.pause().unwrap();
        work.join().unwrap();
    });

    assert_eq!(failure.kind, sim::FailureKind::Deadlock);
    assert!(failure.to_string().contains("ready to run, on a paused node"), "{failure}");
}
