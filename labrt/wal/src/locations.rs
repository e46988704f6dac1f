//! Tracks which log file holds which entries, in order to know which files can be removed.
//!
//! Entries are numbered consecutively, so the entries that are still in the log form one run in
//! each file. A file without a run holds only entries that were truncated or compacted.

use std::collections::VecDeque;

#[derive(Default)]
pub(crate) struct EntryLocations {
    /// In ascending order of both files and entries.
    runs: VecDeque<Run>,
}

/// The entries in one file. They end where the next run begins, or with the log.
struct Run {
    file: u64,
    first_entry: u64,
}

impl EntryLocations {
    /// Records that the entries from `first_entry` on were appended to `file`.
    pub(crate) fn append(&mut self, file: u64, first_entry: u64) {
        if self.runs.back().is_none_or(|run| run.file != file) {
            self.runs.push_back(Run { file, first_entry });
        }
    }

    /// Forgets the entries from `next` on.
    pub(crate) fn cut(&mut self, next: u64) {
        while self.runs.back().is_some_and(|run| run.first_entry >= next) {
            self.runs.pop_back();
        }
    }

    /// Forgets the entries before `first`. `next` is the number after the last entry.
    pub(crate) fn trim(&mut self, first: u64, next: u64) {
        while !self.runs.is_empty() {
            let end_of_oldest = self.runs.get(1).map_or(next, |run| run.first_entry);
            if end_of_oldest > first {
                break;
            }
            self.runs.pop_front();
        }
    }

    /// The oldest file that has an entry.
    pub(crate) fn oldest_file(&self) -> Option<u64> {
        self.runs.front().map(|run| run.file)
    }
}
