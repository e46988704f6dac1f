//! Disks that tear a write, are slow, or hang.
//!
//! A disk holds a header, a list of records and a snapshot. `crash_in_write(n, surviving)` crashes
//! the writer in its `n`th write, which is then *torn*: only the `surviving` part reaches the disk.
//! [`TornWrite::Part`] gives that part in thousandths.
//!
//! All times are virtual, so the tests can expect them exactly. [`virtual_time`] is the time since
//! the start of the run.

use std::time::Duration;

use labrt::sim::{self, Config};
use labrt::{Node, Persister, TornWrite, Write, now, sleep};

use super::append;
use crate::{ms, simulate, virtual_time};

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

/// Starts a task on `node` that appends one record to `disk`.
fn start_append(node: &Node, disk: &Persister, record: &'static str) {
    let disk = disk.clone();
    node.spawn_detached("write", move || disk.write(append(&[record])).unwrap());
}

/// Appends one record, and returns how long that has taken.
fn timed_append(disk: &Persister, record: &str) -> Duration {
    let start = now();
    disk.write(append(&[record])).unwrap();
    start.elapsed()
}

/// If a crash interrupts a slow write, no part of the write is on the disk. A copy of the disk has
/// the normal speed.
#[test]
fn a_slow_write_that_is_cut_off_is_lost() {
    simulate(|| {
        let disk = Persister::new();
        disk.set_write_time(ms(10));
        assert_eq!(timed_append(&disk, "a"), ms(10));

        // Crash a node halfway through its write.
        let node = Node::new("writer");
        start_append(&node, &disk, "b");
        sleep(ms(5));
        node.crash().unwrap();
        sleep(ms(50));
        assert_eq!(disk.record_count(), 1);

        // Writes take no time on a copy, or once the fault has been removed.
        assert_eq!(timed_append(&disk.copy(), "b"), Duration::ZERO);
        disk.set_write_time(Duration::ZERO);
        assert_eq!(timed_append(&disk, "b"), Duration::ZERO);
        assert_eq!(disk.record_count(), 2);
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
        Persister::new().write(append(&["b"])).unwrap(); // another disk still works

        disk.set_hanging(false);
        let written_at = written.join().unwrap();
        assert!((5000..=5001).contains(&written_at.as_millis()), "{written_at:?}");
        assert_eq!(disk.record_count(), 1);
    });
}

#[test]
fn a_crash_while_the_disk_hangs_loses_the_write() {
    simulate(|| {
        let disk = Persister::new();
        let node = Node::new("writer");
        disk.write(append(&["kept"])).unwrap();
        disk.set_hanging(true);
        start_append(&node, &disk, "lost");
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
    let run = sim::run(Config::new(1).time_limit(Duration::from_hours(1)), || {
        let disk = Persister::new();
        disk.set_write_times(ms(5)..=ms(5000));
        let durations: Vec<Duration> = (0..200).map(|_| timed_append(&disk, "a")).collect();

        // Of 200 draws, some fall into the lowest and the highest 6 % of the range.
        assert!(durations.iter().all(|time| (ms(5)..=ms(5000)).contains(time)));
        assert!(durations.iter().any(|time| *time < ms(300)));
        assert!(durations.iter().any(|time| *time > ms(4700)));
    });
    run.result.unwrap_or_else(|failure| panic!("{failure}"));
}
