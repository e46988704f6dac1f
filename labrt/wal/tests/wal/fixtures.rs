//! The file names and the typical writes that the tests of a running log share.

use std::sync::Arc;

use labrt::{Persister, StoredSnapshot, Write, sim};

pub const SNAPSHOT: &str = "snapshot-0000000000000001";
pub const FIRST_LOG: &str = "log-0000000000000001";
pub const SECOND_LOG: &str = "log-0000000000000002";
pub const NO_FILES: [&str; 0] = [];

pub fn simulate(test: impl FnOnce() + Send + 'static) {
    sim::run(sim::Config::new(1), test).result.unwrap_or_else(|failure| panic!("{failure}"));
}

/// Appends an entry of about half a log file, so that three of them reach into the second file.
pub fn entry_write() -> Write {
    Write { append: vec![vec![7; 1500].into()], ..Write::default() }
}

/// Changes only the header, in which Raft keeps its vote.
pub fn vote_write(vote: u8) -> Write {
    Write { header: Some(vec![vote]), ..Write::default() }
}

/// Replaces the first `entries` by a snapshot that one call of `verify` cannot read completely.
pub fn snapshot_write(entries: usize) -> Write {
    let snapshot = Some(StoredSnapshot { meta: vec![1], data: Arc::new(vec![2; 300_000]) });
    Write { snapshot, drop_front: entries, ..Write::default() }
}

/// Appends `count` entries, each in a write of its own.
pub fn append_entries(disk: &Persister, count: usize) {
    for _ in 0..count {
        disk.write(entry_write()).unwrap();
    }
}
