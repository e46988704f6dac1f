//! Writing a large snapshot must neither hold up the log nor endanger its entries.

use std::sync::Arc;

use labrt::files::SimFolder;
use labrt::sim::{self, Config};
use labrt::{StoredSnapshot, Write};

use crate::{content_of, open};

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
