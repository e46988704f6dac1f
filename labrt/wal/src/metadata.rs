//! What an open log remembers about its content, and how a write changes that.
//!
//! A [`Write`] counts entries from the front of the log, whereas the [records](crate::records) in
//! the files use entry numbers, which compaction does not shift. For example:
//!
//! ```text
//!   before   10 11 12 13 14       first = 10, next = 15
//!   write    keep 4 entries, drop 2 at the front, append 2
//!   after          12 13 14' 15'  records: Cut(14), Trim(12), Append(14), Append(15)
//! ```
//! The [`Log`](crate::log::Log) plans a [`Change`], encodes it, and applies it once it is durable.

use std::io;

use labrt::Write;

use crate::digest::Digest;
use crate::locations::EntryLocations;
use crate::records::{FileHeader, Record};
use crate::sectors::GroupBuilder;
use crate::snapshots;

/// The durable state of a log, without the bytes of its entries and of its snapshot.
pub(crate) struct Metadata {
    /// The latest header that was saved. Raft keeps its term and vote there.
    pub(crate) header: Vec<u8>,
    /// The log holds the entries with the numbers `first..next`.
    pub(crate) first: u64,
    pub(crate) next: u64,
    pub(crate) locations: EntryLocations,
    /// The number of the snapshot's file, or [`NO_SNAPSHOT`](crate::records::NO_SNAPSHOT).
    pub(crate) snapshot: u64,
    pub(crate) snapshot_digest: Digest,
}

/// A write, with its counts of entries translated into entry numbers.
#[derive(Clone, Copy)]
pub(crate) struct Change<'a> {
    write: &'a Write,
    /// The entries `first..cut` are kept, and the new ones are numbered from `cut` on.
    first: u64,
    cut: u64,
    /// The number of the snapshot that takes effect, if that changes.
    snapshot: Option<u64>,
}

impl Metadata {
    /// Works out which of the present entries `write` keeps.
    pub(crate) fn plan<'a>(&self, write: &'a Write, snapshot: Option<u64>) -> Change<'a> {
        let count = self.next - self.first;
        let kept = write.keep_records.map_or(count, |keep| count.min(keep as u64));
        let dropped = kept.min(write.drop_front as u64);
        Change { write, first: self.first + dropped, cut: self.first + kept, snapshot }
    }

    /// Replaces the content of `builder` by the records for `change`.
    ///
    /// The first write to a file has a `file_header`. It also repeats the state so far, so that the
    /// file can be read once the older ones are gone.
    pub(crate) fn encode(
        &self,
        change: Change<'_>,
        file_header: Option<FileHeader>,
        builder: &mut GroupBuilder,
    ) -> io::Result<()> {
        let state = file_header.is_some().then_some(Record::State {
            first: self.first,
            next: self.next,
            snapshot: self.snapshot,
            header: &self.header,
        });
        let records = state.into_iter().chain(self.records_for(change));
        let length: usize = records.clone().map(Record::len).sum();
        let length = u32::try_from(length).map_err(|_| io::ErrorKind::FileTooLarge)?;

        builder.clear();
        if let Some(file_header) = file_header {
            builder.push(&file_header.to_bytes());
        }
        builder.push(&length.to_le_bytes());
        for record in records {
            record.write(|bytes| builder.push(bytes));
        }
        Ok(())
    }

    /// The records that describe `change`, in the order in which a restart replays them.
    fn records_for<'a>(&self, change: Change<'a>) -> impl Iterator<Item = Record<'a>> + Clone {
        let Change { write, first, cut, snapshot } = change;
        let before_entries = [
            write.header.as_deref().map(Record::Header),
            (cut != self.next).then_some(Record::Cut(cut)),
            (first != self.first).then_some(Record::Trim(first)),
        ];
        let entries =
            (cut..).zip(&write.append).map(|(number, entry)| Record::Append(number, entry.parts()));
        before_entries.into_iter().flatten().chain(entries).chain(snapshot.map(Record::Snapshot))
    }

    /// Applies a change that has become durable in log file number `file`.
    pub(crate) fn apply(&mut self, change: Change<'_>, file: u64) {
        let Change { write, first, cut, snapshot } = change;
        if let Some(header) = &write.header {
            self.header.clone_from(header);
        }

        self.locations.cut(cut);
        self.locations.trim(first, cut);
        if !write.append.is_empty() {
            self.locations.append(file, cut);
        }
        self.first = first;
        self.next = cut + write.append.len() as u64;

        self.snapshot = snapshot.unwrap_or(self.snapshot);
        if let Some(stored) = &write.snapshot {
            self.snapshot_digest = snapshots::digest_of(stored);
        }
    }
}
