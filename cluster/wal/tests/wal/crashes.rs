//! Crashes at any call, followed by restarts. Afterwards the disk must contain exactly the
//! *promised* data, meaning that of all writes which have returned, and possibly the write that was
//! in progress.
//!
//! A *call* is one operation on the simulated directory. After a kill, unsynced data survives in
//! the system's memory; a power cut keeps a random part of it. `content_after` computes the
//! expected effect of a write on a disk in memory.

use std::sync::Arc;

use labrt::channel;
use labrt::files::{CallFault, Folder, SimFolder};
use labrt::sim::{self, Config};
use labrt::{Mutex, Node, StoredSnapshot, Write, random_bool, random_range};

use crate::forgetful::{Forgetful, Skipped};
use crate::{Content, content_after, content_of, open, options, random_write};

// Random writes and faults, over many starts of one directory.

/// How often a server is started on one directory.
const STARTS: usize = 25;

/// A server that its fault has not hit after this many writes stops by itself.
const WRITES_PER_START: usize = 20;

/// A start's fault comes before this many calls have been made. A write takes a few, so the fault
/// can hit the opening or any of the writes.
const CALLS_PER_START: u64 = 80;

/// What a server found when it opened the directory.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Recovered {
    /// The planned fault has made the opening fail.
    Nothing,
    Promised,
    /// The promised data, and the write that had not returned.
    InterruptedWrite,
}

/// What a server knows about its disk.
#[derive(Default)]
struct Expectation {
    promised: Content,
    /// The write that has not returned.
    in_progress: Option<Write>,
}

impl Expectation {
    /// Checks what a start has found. The server relies on it, so it is promised from now on.
    fn check_recovery(&mut self, found: Content) -> Result<Recovered, String> {
        let in_progress = self.in_progress.take();
        if found == self.promised {
            return Ok(Recovered::Promised);
        }
        if in_progress.is_some_and(|write| content_after(&self.promised, &write) == found) {
            self.promised = found;
            return Ok(Recovered::InterruptedWrite);
        }
        Err("the data differs from what was promised".to_owned())
    }
}

/// Seven of ten faults are crashes, and the others make a call fail.
fn random_fault() -> CallFault {
    match random_range(0..10) {
        0 => CallFault::Io,
        1 => CallFault::NoSpace,
        2 => CallFault::ShortWrite,
        3..6 => CallFault::CrashAfter,
        _ => CallFault::CrashBefore,
    }
}

/// Starts a server repeatedly on one directory, with a fault at some call. Returns the number of
/// starts that found a write which had not returned. The directory leaves out the step `skipped`.
fn crash_repeatedly(skipped: Option<Skipped>) -> Result<u32, String> {
    let expectation = Arc::new(Mutex::new(Expectation::default()));
    let mut folder = SimFolder::new();
    let mut recovered_writes = 0;
    for start in 0..STARTS {
        let fault = random_fault();
        folder.plan(random_range(1..CALLS_PER_START), fault);

        let (sender, receiver) = channel::bounded(1);
        let node = Node::new("server");
        node.spawn_detached("writer", {
            let expectation = Arc::clone(&expectation);
            let folder = folder.clone();
            move || {
                let _ = sender.send(run_server(folder, &expectation, skipped));
            }
        });

        // A server that crashes sends nothing.
        if let Ok(outcome) = receiver.recv() {
            let recovered = outcome.map_err(|error| format!("start {start}: {error}"))?;
            if recovered == Recovered::InterruptedWrite {
                recovered_writes += 1;
            }
        }
        folder = if random_bool(0.5) { folder.after_power_cut() } else { folder.after_kill() };
    }
    Ok(recovered_writes)
}

/// One start: opens the directory, checks its content, and writes until a call fails.
fn run_server(
    folder: SimFolder,
    expectation: &Mutex<Expectation>,
    skipped: Option<Skipped>,
) -> Result<Recovered, String> {
    let folder: Arc<dyn Folder> = match skipped {
        None => Arc::new(folder),
        Some(skipped) => Arc::new(Forgetful::new(folder, skipped)),
    };
    let disk = match wal::open_on(folder, options()) {
        Ok(disk) => disk,
        Err(wal::OpenError::Io { .. }) => return Ok(Recovered::Nothing),
        Err(refused) => return Err(refused.to_string()),
    };

    let found = content_of(&disk);
    let mut record_count = found.records.len();
    let recovered = expectation.lock().check_recovery(found)?;

    for _ in 0..WRITES_PER_START {
        let write = random_write(record_count);
        expectation.lock().in_progress = Some(write.clone());
        if disk.write(write.clone()).is_err() {
            return match disk.write(Write::default()) {
                Ok(()) => Err("a disk accepted a write after it had failed".to_owned()),
                Err(_) => Ok(recovered),
            };
        }

        let mut expectation = expectation.lock();
        expectation.in_progress = None;
        expectation.promised = content_after(&expectation.promised, &write);
        record_count = expectation.promised.records.len();
    }
    Ok(recovered)
}

/// Runs [`crash_repeatedly`] under one seed. A panic in it becomes an error too.
fn simulate_crashes(seed: u64, skipped: Option<Skipped>) -> Result<u32, String> {
    let run = sim::run(Config::new(seed), move || crash_repeatedly(skipped));
    run.result.map_err(|failure| failure.to_string())?
}

/// Whatever a crash loses, tears or reorders, the next start finds the promised data.
#[test]
fn every_start_finds_what_was_promised() {
    let mut recovered_writes = 0;
    for seed in 1..=400 {
        recovered_writes +=
            simulate_crashes(seed, None).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }

    // Guard against faults that never hit the moment between a write and its return.
    assert!(
        recovered_writes > 100,
        "only {recovered_writes} restarts found a complete write that had not returned"
    );
}

/// Every sync is necessary: if any one of them is left out, promised data is lost. The same is true
/// for the repairs at a start.
#[test]
fn every_sync_that_is_left_out_is_noticed() {
    for skipped in Skipped::ALL {
        let noticed = (1..=200).find(|&seed| simulate_crashes(seed, Some(skipped)).is_err());
        assert!(noticed.is_some(), "nothing is lost without {skipped:?}");
        println!("without {skipped:?}: seed {}", noticed.unwrap_or_default());
    }
}

// A fixed workload, in which each call fails in turn.

const ROUNDS: u8 = 3;
const WRITES_PER_ROUND: u8 = 10;

/// Write `number` of the workload, which appends an entry. The last two writes of each round also
/// save a snapshot, and then drop entries, as Raft's compaction does.
fn workload_write(number: u8) -> Write {
    let mut write = Write {
        header: Some(vec![number; 3]),
        append: vec![vec![number; 300].into()],
        ..Write::default()
    };

    let position = number % WRITES_PER_ROUND;
    if position == WRITES_PER_ROUND - 2 {
        write.snapshot =
            Some(StoredSnapshot { meta: vec![number], data: vec![number; 700].into() });
    } else if position == WRITES_PER_ROUND - 1 {
        write.drop_front = usize::from(position);
    }
    write
}

enum WorkloadEnd {
    HitFault,
    Completed,
}

/// The two contents that a restart may find.
#[derive(Default)]
struct Allowed {
    promised: Content,
    with_latest_write: Content,
}

/// Opens the directory and runs the whole workload, unless a call fails first.
fn run_workload(folder: &SimFolder, allowed: &mut Allowed) -> WorkloadEnd {
    let Ok(disk) = open(folder) else { return WorkloadEnd::HitFault };
    for write in (0..ROUNDS * WRITES_PER_ROUND).map(workload_write) {
        allowed.with_latest_write = content_after(&allowed.promised, &write);
        if disk.write(write).is_err() {
            assert!(disk.write(Write::default()).is_err(), "a failed disk must reject all writes");
            return WorkloadEnd::HitFault;
        }
        allowed.promised = allowed.with_latest_write.clone();
    }
    WorkloadEnd::Completed
}

/// Runs the workload with `fault` in its `nth` call, and checks both kinds of restart.
fn fail_call_and_restart(nth: u64, fault: CallFault) -> WorkloadEnd {
    let folder = SimFolder::new();
    folder.plan(nth, fault);
    let mut allowed = Allowed::default();
    let end = run_workload(&folder, &mut allowed);

    for folder in [folder.after_kill(), folder.after_power_cut()] {
        let found = content_of(&open(&folder).unwrap());
        assert!(
            found == allowed.promised || found == allowed.with_latest_write,
            "the data differs from what was promised"
        );
    }
    end
}

/// The same writes are repeated, first with an error in the first call, then in the second one, and
/// so on, until there are no more calls.
#[test]
fn a_failure_of_any_call_loses_nothing_promised() {
    for fault in [CallFault::Io, CallFault::NoSpace, CallFault::ShortWrite] {
        let mut nth = 1;
        loop {
            let run = sim::run(Config::new(7), move || fail_call_and_restart(nth, fault));
            match run.result {
                Ok(WorkloadEnd::HitFault) => nth += 1,
                Ok(WorkloadEnd::Completed) => break,
                Err(failure) => panic!("{fault:?} in call {nth}: {failure}"),
            }
        }

        // Guard against a workload that ends early and so tests little.
        assert!(nth > 80, "only {nth} calls");
    }
}

// Power cuts while a snapshot is being written.

/// Returns how many of its appends have finished before the snapshot.
fn append_during_snapshot() -> u32 {
    let folder = SimFolder::new();
    let disk = open(&folder).unwrap();

    // A snapshot of 40 MiB takes dozens of calls, between which other writes can run.
    let writer = disk.clone();
    let snapshot = StoredSnapshot { meta: vec![1], data: vec![7; 40 << 20].into() };
    let write = Write { snapshot: Some(snapshot.clone()), ..Write::default() };
    let saving = labrt::spawn(move || writer.write(write).unwrap());

    let mut entries: Vec<Arc<[u8]>> = Vec::new();
    let mut overlapping = 0;
    for number in 0..20 {
        let entry: Arc<[u8]> = vec![number; 10].into();
        let append = vec![Arc::clone(&entry).into()];
        disk.write(Write { append, ..Write::default() }).unwrap();
        entries.push(entry);
        if !saving.is_finished() && disk.stored_snapshot().is_none() {
            overlapping += 1;
        }
    }

    // The entries survive a power cut both before and after the snapshot is complete.
    let early = content_of(&open(&folder.after_power_cut()).unwrap());
    assert_eq!(early.records, entries);
    saving.join().unwrap();
    let late = content_of(&open(&folder.after_power_cut()).unwrap());
    assert_eq!((late.records, late.snapshot), (entries, Some(snapshot)));
    overlapping
}

/// While a snapshot is written, entries still become durable.
#[test]
#[ignore = "endurance"]
fn the_log_accepts_writes_while_a_snapshot_is_written() {
    let mut overlapping = 0;
    for seed in 0..100 {
        let run = sim::run(Config::new(seed), append_during_snapshot);
        overlapping += run.result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    }
    assert!(overlapping > 100, "only {overlapping} writes overlapped with the snapshot");
}
