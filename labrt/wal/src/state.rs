//! The content of the log, as it is rebuilt from its records at a start.
//!
//! Replay begins with the oldest file that still exists, whose first record says which entries the
//! log had at that time. Those entries themselves were in files that have been removed:
//!
//! ```text
//!   first .. first_loaded      │ first_loaded .. next()
//!   known only by their number │ in `entries`
//! ```
//! In an intact directory, later records drop all of the former, so that the left part ends empty.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::digest::LogDigest;
use crate::locations::EntryLocations;
use crate::records::Record;

/// The state that results from replaying the log up to the end of some group. A group is the data
/// of one write to the log.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) header: Vec<u8>,
    /// Number of the first entry.
    pub(crate) first: u64,
    /// The entries from number `first_loaded` on.
    pub(crate) entries: VecDeque<Arc<[u8]>>,
    pub(crate) first_loaded: u64,
    /// Number of the snapshot, 0 without one.
    pub(crate) snapshot: u64,
    pub(crate) locations: EntryLocations,
    /// The numbers of the files that were read, with their digests. These omit an unfinished
    /// write.
    pub(crate) files: Vec<LogDigest>,
}

impl State {
    /// The number after the last entry.
    pub(crate) fn next(&self) -> u64 {
        self.first_loaded + self.entries.len() as u64
    }

    /// Applies a record from log file number `file`. Fails if it contradicts the earlier records.
    pub(crate) fn apply(
        &mut self,
        file: u64,
        is_oldest_file: bool,
        record: Record<'_>,
    ) -> Result<(), String> {
        match record {
            Record::State { first, next, snapshot, header } if is_oldest_file => {
                self.first = first;
                self.first_loaded = next;
                self.snapshot = snapshot;
                self.header = header.to_vec();
            }
            Record::State { first, next, snapshot, header } => {
                let current = (self.first, self.next(), self.snapshot, self.header.as_slice());
                if (first, next, snapshot, header) != current {
                    return Err("the file is not the continuation of the previous log file".into());
                }
            }
            Record::Header(header) => self.header = header.to_vec(),
            Record::Cut(next) => self.cut(next)?,
            Record::Trim(first) => self.trim(first)?,
            // A record that was read has its whole body in the first part.
            Record::Append(number, [body, _]) => self.append(file, number, body)?,
            Record::Snapshot(number) => self.snapshot = number,
        }
        Ok(())
    }

    /// Removes the entries from `next` on.
    fn cut(&mut self, next: u64) -> Result<(), String> {
        if next < self.first || next > self.next() {
            return Err(format!(
                "a record truncates the log at entry {next}, which is outside the log"
            ));
        }

        let kept = next.saturating_sub(self.first_loaded);
        self.entries.truncate(kept as usize);
        self.first_loaded = self.first_loaded.min(next);
        self.locations.cut(next);
        Ok(())
    }

    /// Removes the entries before `first`.
    fn trim(&mut self, first: u64) -> Result<(), String> {
        if first < self.first || first > self.next() {
            return Err(format!(
                "a record compacts the log up to entry {first}, which is outside the log"
            ));
        }

        let removed = first.saturating_sub(self.first_loaded);
        self.entries.drain(..removed as usize);
        self.first_loaded += removed;
        self.first = first;
        self.locations.trim(first, self.next());
        Ok(())
    }

    fn append(&mut self, file: u64, number: u64, body: &[u8]) -> Result<(), String> {
        if number != self.next() {
            return Err(format!("found entry {number}, but expected entry {}", self.next()));
        }

        self.entries.push_back(body.into());
        self.locations.append(file, number);
        Ok(())
    }
}
