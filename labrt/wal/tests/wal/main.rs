//! The write-ahead log on simulated files: power cuts, kills, failing calls, damage.
//!
//! This file has what the tests share. Their reference model is labrt's disk in memory: after the
//! same writes, a directory must have the same [`Content`].

mod crashes;
mod damage;
mod failed_calls;
mod fixtures;
mod forgetful;
mod format;
mod ownership;
mod real;
mod running;
mod scarce;
mod shortages;
mod snapshots;

use std::sync::Arc;

use labrt::files::SimFolder;
use labrt::{Persister, StoredSnapshot, Write, random_bool, random_range};
use wal::{OpenError, Options};

// Faster allocations in builds for many seeds.
use allocator as _;

/// Small files, so that after a few writes a new one begins.
pub fn options() -> Options {
    Options { file_bytes: 4096, ..Options::default() }
}

pub fn open(folder: &SimFolder) -> Result<Persister, OpenError> {
    wal::open_on(Arc::new(folder.clone()), options())
}

/// Everything that a disk holds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Content {
    pub header: Vec<u8>,
    pub records: Vec<Arc<[u8]>>,
    pub snapshot: Option<StoredSnapshot>,
}

pub fn content_of(disk: &Persister) -> Content {
    Content { header: disk.header(), records: disk.records(), snapshot: disk.stored_snapshot() }
}

/// The state after `write`, according to the disk in memory, which serves as the model.
pub fn content_after(before: &Content, write: &Write) -> Content {
    let Content { header, records, snapshot } = before.clone();
    let disk = Persister::new();
    let append = records.into_iter().map(labrt::Record::from).collect();
    let whole = Write { header: Some(header), append, snapshot, ..Write::default() };
    disk.write(whole).unwrap();

    disk.write(write.clone()).unwrap();
    content_of(&disk)
}

/// Up to `max_len` equal bytes. They are often zeros, which look like sectors never written.
fn random_bytes(max_len: usize) -> Vec<u8> {
    let byte = if random_bool(0.2) { 0 } else { random_range(1..=255) };
    vec![byte; random_range(0..=max_len)]
}

/// Mostly a few small entries, but sometimes none, or one that spans several sectors.
fn random_entries() -> Vec<labrt::Record> {
    match random_range(0..10) {
        0 => Vec::new(),
        1 => vec![random_bytes(3000).into()],
        _ => (0..random_range(1..5)).map(|_| random_bytes(60).into()).collect(),
    }
}

/// A random write to a log of `record_count` entries. Some are typical of Raft, and some are writes
/// that Raft never makes.
pub fn random_write(record_count: usize) -> Write {
    let append = random_entries();

    // Sizes and probabilities are arbitrary. Erasing is rare, so that there usually is a snapshot.
    let has_snapshot = random_bool(0.15);
    Write {
        header: random_bool(0.3).then(|| random_bytes(40)),
        keep_records: random_bool(0.2).then(|| random_range(record_count / 2..=record_count)),
        drop_front: if random_bool(0.2) { random_range(0..=record_count) } else { 0 },
        append,
        erase_snapshot: random_bool(0.02),
        snapshot: has_snapshot
            .then(|| StoredSnapshot { meta: random_bytes(9), data: random_bytes(2000).into() }),
    }
}
