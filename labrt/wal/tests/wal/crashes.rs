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
use labrt::{Mutex, Node, Persister, Write, random_bool, random_range};

use crate::fixtures::{SECOND_LOG, entry_write};
use crate::forgetful::{Forgetful, Step};
use crate::{Content, content_after, content_of, open, options, random_write};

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
/// starts that found a write which had not returned. To plant a bug, `skipped` names a sync or a
/// repair that the directory silently leaves out.
fn crash_repeatedly(skipped: Option<Step>) -> Result<u32, String> {
    let expectation = Arc::new(Mutex::new(Expectation::default()));
    let mut folder = SimFolder::new();
    let mut recovered_writes = 0;
    for start in 0..STARTS {
        let fault = random_fault();
        folder.plan(random_range(1..CALLS_PER_START), fault);

        // The server runs on a node of its own, so that its crash does not end the test.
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
        match receiver.recv() {
            Ok(Ok(Recovered::InterruptedWrite)) => recovered_writes += 1,
            Ok(Ok(Recovered::Nothing | Recovered::Promised)) => {}
            Ok(Err(violation)) => return Err(format!("start {start}: {violation}")),
            Err(_crashed) => {}
        }
        folder = if random_bool(0.5) { folder.after_power_cut() } else { folder.after_kill() };
    }
    Ok(recovered_writes)
}

/// One start: opens the directory, checks its content, and writes until a call fails.
fn run_server(
    folder: SimFolder,
    expectation: &Mutex<Expectation>,
    skipped: Option<Step>,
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
    let record_count = found.records.len();
    let recovered = expectation.lock().check_recovery(found)?;
    write_until_fault(&disk, record_count, expectation)?;
    Ok(recovered)
}

/// Makes random writes to a disk that starts with `record_count` entries, and keeps `expectation`
/// up to date. If a write fails, checks that the next one fails too.
fn write_until_fault(
    disk: &Persister,
    mut record_count: usize,
    expectation: &Mutex<Expectation>,
) -> Result<(), String> {
    for _ in 0..WRITES_PER_START {
        let write = random_write(record_count);
        expectation.lock().in_progress = Some(write.clone());
        if disk.write(write.clone()).is_err() {
            return match disk.write(Write::default()) {
                Ok(()) => Err("a disk accepted a write after it had failed".to_owned()),
                Err(_) => Ok(()),
            };
        }

        let mut expectation = expectation.lock();
        expectation.in_progress = None;
        expectation.promised = content_after(&expectation.promised, &write);
        record_count = expectation.promised.records.len();
    }
    Ok(())
}

/// Runs [`crash_repeatedly`] under one seed. A panic in it becomes an error too.
fn simulate_crashes(seed: u64, skipped: Option<Step>) -> Result<u32, String> {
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

/// A start removes a log file whose first write was interrupted. With a larger `file_bytes` than
/// before, it then continues the previous file, which the removed one would no longer follow.
#[test]
fn a_removed_log_file_does_not_return_after_a_power_cut() {
    for seed in 1..=50 {
        let run = sim::run(Config::new(seed), || {
            let folder = SimFolder::new();
            open(&folder).unwrap().write(entry_write()).unwrap();
            folder.create(SECOND_LOG).unwrap();
            folder.sync().unwrap();

            let disk = open(&folder).unwrap();
            disk.write(entry_write()).unwrap();
            let promised = content_of(&disk);

            let folder = folder.after_power_cut();
            assert!(!folder.list().unwrap().contains(&SECOND_LOG.to_owned()));
            assert_eq!(content_of(&open(&folder).unwrap()), promised);
        });
        run.result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    }
}

/// Every sync is necessary: if any one of them is left out, promised data is lost. The same is true
/// for the repairs at a start.
#[test]
fn every_sync_that_is_left_out_is_noticed() {
    for skipped in Step::ALL {
        let noticed = (1..=200).find(|&seed| simulate_crashes(seed, Some(skipped)).is_err());
        assert!(noticed.is_some(), "nothing is lost without {skipped:?}");
        println!("without {skipped:?}: seed {}", noticed.unwrap_or_default());
    }
}
