//! What a [`Persister`](super::Persister) keeps in memory, and how a write changes it.
//!
//! A disk holds a header, a list of records (one for each log entry), and a snapshot. If it is
//! mounted on a medium, such as files, it may drop its copies of the records and of the snapshot's
//! data. It still tracks their sizes, so that a server can ask for them without any I/O.

use std::collections::VecDeque;
use std::sync::Arc;

use super::faults::Faults;
use super::{MountedMedium, StoredSnapshot, Write};
use crate::record::Record;
use crate::sim::{self, Context};

/// The content of a disk as of its last completed write, and how further writes behave.
#[derive(Clone, Default)]
pub(super) struct Disk {
    pub(super) header: Vec<u8>,
    pub(super) records: Records,
    /// The total size of `records`.
    pub(super) record_bytes: usize,
    pub(super) snapshot: Option<StoredSnapshot>,
    /// The size of the snapshot's data, if it has been released and exists only on the medium.
    pub(super) released_snapshot_size: Option<usize>,
    /// Set by `Persister::declare_new`, and cleared by the first write.
    pub(super) is_new: bool,
    /// The number of writes so far, by which a starting server notices those of its predecessor.
    pub(super) write_count: u64,
    /// `None` unless a fault has been injected or a write has failed.
    pub(super) faults: Option<Box<Faults>>,
    /// `None` for a disk in memory.
    pub(super) mounted: Option<Arc<MountedMedium>>,
}

impl Disk {
    /// Whether a write may block or fail.
    pub(super) fn needs_slow_path(&self) -> bool {
        self.faults.is_some() || self.mounted.is_some()
    }

    /// Tells the simulator that the current node is about to save `snapshot`, for its reports.
    pub(super) fn announce_snapshot(&self, snapshot: &StoredSnapshot) {
        // An empty snapshot does not count. A Raft that has none yet may still pass the empty
        // result of `Persister::read_snapshot` back to `Persister::save`.
        let is_empty = snapshot.meta.is_empty() && snapshot.data.is_empty();
        if is_empty || sim::context() == Context::Threads {
            return;
        }
        let has_changed = self.snapshot.as_ref().is_none_or(|old| old.data != snapshot.data);
        sim::with_world(|world| world.record_snapshot(has_changed));
    }

    pub(super) fn raft_state_size(&self) -> usize {
        self.header.len() + self.record_bytes
    }

    pub(super) fn snapshot_size(&self) -> usize {
        let in_memory = || self.snapshot.as_ref().map_or(0, |snapshot| snapshot.data.len());
        self.released_snapshot_size.unwrap_or_else(in_memory)
    }

    /// Applies a write. Returns the replaced snapshot, so that it can be dropped outside of the
    /// lock.
    pub(super) fn apply(&mut self, write: Write) -> Option<StoredSnapshot> {
        self.is_new = false;
        self.write_count += 1;
        if let Some(header) = write.header {
            self.header = header;
        }

        self.record_bytes -= self.records.trim(write.keep_records, write.drop_front);
        self.record_bytes += write.append.iter().map(Record::len).sum::<usize>();
        self.records.append(write.append);

        if write.snapshot.is_none() && !write.erase_snapshot {
            return None;
        }
        self.released_snapshot_size = None;
        std::mem::replace(&mut self.snapshot, write.snapshot)
    }
}

/// The records of a disk, or only their sizes if the records themselves are on a medium.
#[derive(Clone)]
pub(super) enum Records {
    Whole(VecDeque<Record>),
    Sizes(VecDeque<usize>),
}

impl Default for Records {
    fn default() -> Records {
        Records::Whole(VecDeque::new())
    }
}

impl Records {
    pub(super) fn len(&self) -> usize {
        match self {
            Records::Whole(records) => records.len(),
            Records::Sizes(sizes) => sizes.len(),
        }
    }

    /// Truncates the list to `keep` records, and then removes `drop_front` records from its front.
    /// Returns the number of removed bytes.
    fn trim(&mut self, keep: Option<usize>, drop_front: usize) -> usize {
        match self {
            Records::Whole(records) => trim_list(records, keep, drop_front, |record| record.len()),
            Records::Sizes(sizes) => trim_list(sizes, keep, drop_front, |size| size),
        }
    }

    fn append(&mut self, appended: Vec<Record>) {
        match self {
            Records::Whole(records) => records.extend(appended),
            Records::Sizes(sizes) => sizes.extend(appended.iter().map(Record::len)),
        }
    }

    /// The records themselves. Panics if only their sizes are left.
    #[track_caller]
    pub(super) fn expect_whole(&self) -> &VecDeque<Record> {
        match self {
            Records::Whole(records) => records,
            Records::Sizes(_) => panic!("the records were already taken; reopen the disk"),
        }
    }
}

/// [`Records::trim`] for either kind of list. `size` gives the number of bytes of an element.
fn trim_list<T>(
    records: &mut VecDeque<T>,
    keep: Option<usize>,
    drop_front: usize,
    size: impl Fn(T) -> usize,
) -> usize {
    let mut removed_bytes = 0;
    while keep.is_some_and(|keep| records.len() > keep) {
        removed_bytes += records.pop_back().map_or(0, &size);
    }
    for _ in 0..drop_front {
        let Some(trimmed) = records.pop_front() else { break };
        removed_bytes += size(trimmed);
    }
    removed_bytes
}
