//! Crashes at any call, followed by restarts. Afterwards the disk must contain exactly the
//! *promised* data, meaning that of all writes which have returned, and possibly the write that was
//! in progress.

use std::sync::Arc;

use labrt::channel;
use labrt::files::{CallFault, Folder, SimFolder};
use labrt::sim::{self, Config};
use labrt::{Mutex, Node, Persister, StoredSnapshot, Write, random_bool, random_range};

use crate::forgetful::{Forgetful, Skipped};
use crate::{Held, after, held, open, options, random_write};

/// What a server knows about its disk.
#[derive(Default)]
struct Known {
    promised: Held,
    /// The write that has not returned.
    in_progress: Option<Write>,
}

/// Starts a server repeatedly on one directory, and crashes it at some call. Returns the number of
/// starts that found a write which had not returned.
fn lives(lives: usize, skipped: Option<Skipped>) -> Result<u32, String> {
    let known = Arc::new(Mutex::new(Known::default()));
    let mut folder = SimFolder::new();
    let mut finished = 0;
    for life in 0..lives {
        let fault = match random_range(0..10) {
            0 => CallFault::Io,
            1 => CallFault::NoSpace,
            2 => CallFault::ShortWrite,
            3..6 => CallFault::CrashAfter,
            _ => CallFault::CrashBefore,
        };
        folder.plan(random_range(1..80), fault);
        let (ended, end) = channel::bounded(1);
        let node = Node::new("server");
        let (theirs, files) = (Arc::clone(&known), folder.clone());
        node.spawn_detached("writer", move || {
            let _ = ended.send(serve(files, &theirs, skipped));
        });
        match end.recv() {
            Ok(Ok(true)) => finished += 1,
            Ok(Ok(false)) | Err(_) => {}
            Ok(Err(error)) => return Err(format!("life {life}: {error}")),
        }
        folder = if random_bool(0.5) { folder.after_power_cut() } else { folder.after_kill() };
    }
    Ok(finished)
}

/// One start: opens the directory, compares its content, and writes until a call fails. Returns
/// whether the earlier write in progress was found.
fn serve(
    folder: SimFolder,
    known: &Mutex<Known>,
    skipped: Option<Skipped>,
) -> Result<bool, String> {
    let folder: Arc<dyn Folder> = match skipped {
        None => Arc::new(folder),
        Some(skipped) => Arc::new(Forgetful::new(folder, skipped)),
    };
    let disk = match wal::open_on(folder, options()) {
        Ok(disk) => disk,
        Err(wal::OpenError::Io { .. }) => return Ok(false), // the planned fault
        Err(refused) => return Err(refused.to_string()),
    };
    let found = held(&disk);
    let mut count = found.records.len();
    let finished = {
        let mut known = known.lock();
        let in_progress = known.in_progress.take();
        let finished = found != known.promised;
        if finished
            && in_progress.map(|write| after(&known.promised, &write)) != Some(found.clone())
        {
            return Err("the data differs from what was promised".to_owned());
        }
        known.promised = found;
        finished
    };
    for _ in 0..20 {
        let write = random_write(count);
        known.lock().in_progress = Some(write.clone());
        if disk.write(write.clone()).is_err() {
            return match disk.write(Write::default()) {
                Ok(()) => Err("a disk accepted a write after it had failed".to_owned()),
                Err(_) => Ok(finished),
            };
        }
        let mut known = known.lock();
        known.in_progress = None;
        known.promised = after(&known.promised, &write);
        count = known.promised.records.len();
    }
    Ok(finished)
}

fn run(seed: u64, skipped: Option<Skipped>) -> Result<u32, String> {
    let run = sim::run(Config::new(seed), move || lives(25, skipped));
    run.result.map_err(|failure| failure.to_string())?
}

/// Whatever a crash loses, tears or reorders, the next start finds the promised data.
#[test]
fn every_start_finds_what_was_promised() {
    let mut finished = 0;
    for seed in 1..=400 {
        finished += run(seed, None).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
    assert!(
        finished > 100,
        "only {finished} restarts found a complete write that had not returned"
    );
}

/// Every sync is necessary: if any one of them is left out, promised data is lost. The same is true
/// for the repairs at a start.
#[test]
fn every_sync_that_is_left_out_is_noticed() {
    for skipped in Skipped::ALL {
        let noticed = (1..=200).find(|&seed| run(seed, Some(skipped)).is_err());
        assert!(noticed.is_some(), "nothing is lost without {skipped:?}");
        println!("without {skipped:?}: seed {}", noticed.unwrap_or_default());
    }
}

/// The same writes are repeated, first with an error in the first call, then in the second one, and
/// so on, until there are no more calls.
#[test]
fn a_failure_of_any_call_loses_nothing_promised() {
    for fault in [CallFault::Io, CallFault::NoSpace, CallFault::ShortWrite] {
        let mut nth = 1;
        loop {
            let run = sim::run(Config::new(7), move || {
                let folder = SimFolder::new();
                folder.plan(nth, fault);
                let mut promised = Held::default();
                let mut in_progress = Held::default();
                let mut failed = true;
                if let Ok(disk) = open(&folder) {
                    failed = false;
                    for n in 0..30_u8 {
                        let snapshot = StoredSnapshot { meta: vec![n], data: vec![n; 700].into() };
                        let write = Write {
                            header: Some(vec![n; 3]),
                            drop_front: if n % 10 == 9 { 9 } else { 0 },
                            append: vec![vec![n; 300].into()],
                            snapshot: (n % 10 == 8).then_some(snapshot),
                            ..Write::default()
                        };
                        in_progress = after(&promised, &write);
                        if disk.write(write).is_err() {
                            failed = true;
                            assert!(
                                disk.write(Write::default()).is_err(),
                                "a failed disk must reject all writes"
                            );
                            break;
                        }
                        promised = in_progress.clone();
                    }
                }
                for folder in [folder.after_kill(), folder.after_power_cut()] {
                    let found = held(&open(&folder).unwrap());
                    assert!(
                        found == promised || found == in_progress,
                        "the data differs from what was promised"
                    );
                }
                failed
            });
            match run.result {
                Ok(true) => nth += 1,
                Ok(false) => break,
                Err(failure) => panic!("{fault:?} in call {nth}: {failure}"),
            }
        }
        assert!(nth > 80, "only {nth} calls");
    }
}

/// While a snapshot is written, entries still become durable.
#[test]
#[ignore = "endurance"]
fn the_log_accepts_writes_while_a_snapshot_is_written() {
    let mut overlapping = 0;
    for seed in 0..100 {
        let run = sim::run(Config::new(seed), move || {
            let folder = SimFolder::new();
            let disk = open(&folder).unwrap();
            let writer = disk.clone();
            let snapshot = StoredSnapshot { meta: vec![1], data: vec![7; 40 << 20].into() };
            let write = Write { snapshot: Some(snapshot.clone()), ..Write::default() };
            let saving = labrt::spawn(move || writer.write(write).unwrap());
            let mut entries: Vec<Arc<[u8]>> = Vec::new();
            let mut overlapping = 0;
            for n in 0..20 {
                let entry: Arc<[u8]> = vec![n; 10].into();
                let append = vec![Arc::clone(&entry).into()];
                disk.write(Write { append, ..Write::default() }).unwrap();
                entries.push(entry);
                overlapping += u32::from(!saving.is_finished() && disk.stored_snapshot().is_none());
            }
            let early = held(&open(&folder.after_power_cut()).unwrap());
            assert_eq!(early.records, entries);
            saving.join().unwrap();
            let late = held(&open(&folder.after_power_cut()).unwrap());
            assert_eq!((late.records, late.snapshot), (entries, Some(snapshot)));
            overlapping
        });
        overlapping += run.result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    }
    assert!(overlapping > 100, "only {overlapping} writes overlapped with the snapshot");
}

/// Once its records have been read at startup, a file-backed disk keeps only their sizes. So a
/// second server cannot start from it.
#[test]
fn records_are_handed_out_once() {
    let folder = SimFolder::new();
    let disk = open(&folder).unwrap();
    disk.write(Write { append: vec![b"abc"[..].into(); 3], ..Write::default() }).unwrap();
    assert_eq!(disk.take_records().map(|records| records.len()), Some(3));
    assert_eq!(disk.take_records(), None);
    disk.write(Write { drop_front: 1, append: vec![b"de"[..].into()], ..Write::default() })
        .unwrap();
    assert_eq!((disk.record_count(), disk.raft_state_size()), (3, 8));
    drop(disk);
    let disk: Persister = open(&folder).unwrap();
    assert_eq!(disk.records().concat(), b"abcabcde");
}
