//! The changes of all logs in a run, from which the log of any server at any moment follows.
//!
//! Each change replaces the end of one log, which covers appending and truncating alike:
//!
//! ```text
//! 1.0  from index 1: [a b c]    ──▶  a b c
//! 2.0  from index 2: [d]        ──▶  a d
//! 3.0  from index 2: []         ──▶  a
//! ```

use std::collections::BTreeMap;
use std::ops::{Index, Range};

use events::raft::Entry;

use crate::time::Nanos;
use crate::timeline::Lane;

/// Stands for all entries with the same term and command. Indexing the [`LogHistory`] with it gives
/// the entry. Ids are ordered by the first appearance of their entries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EntryId(usize);

/// How the logs of all servers have changed.
#[derive(Default)]
pub(crate) struct LogHistory {
    /// In the order of time.
    pub(crate) changes: Vec<LogChange>,
    /// Each distinct entry once, in the order of their ids.
    entries: Vec<Entry>,
    /// The id of each entry, by its term and the hash of its command.
    ids: BTreeMap<(u64, u32), EntryId>,
}

/// From `time` on, the log of a server ends with `suffix`.
pub(crate) struct LogChange {
    pub(crate) lane: Lane,
    pub(crate) time: Nanos,
    pub(crate) suffix: Suffix,
}

/// The entries of a log from `first_index` to its end.
#[derive(Default)]
pub(crate) struct Suffix {
    pub(crate) first_index: u64,
    pub(crate) entries: Vec<EntryId>,
}

impl LogHistory {
    /// Records that from `first_index` on, the log of a server now consists of `entries`.
    pub(crate) fn add(&mut self, lane: Lane, time: Nanos, first_index: u64, entries: &[Entry]) {
        let entries = entries.iter().map(|entry| self.intern(entry)).collect();
        self.changes.push(LogChange { lane, time, suffix: Suffix { first_index, entries } });
    }

    /// Returns the id of an entry, and stores the entry if it is new.
    fn intern(&mut self, entry: &Entry) -> EntryId {
        let unused_id = EntryId(self.entries.len());
        let id = *self.ids.entry((entry.term, entry.hash)).or_insert(unused_id);
        if id == unused_id {
            self.entries.push(entry.clone());
        }
        id
    }

    /// The changes of one server's log, up to and including `time`.
    pub(crate) fn changes_of(&self, lane: Lane, time: Nanos) -> impl Iterator<Item = &LogChange> {
        let changes = self.changes.iter().take_while(move |change| change.time <= time);
        changes.filter(move |change| change.lane == lane)
    }

    /// The known part of a server's log at `time`. It still has the entries that a snapshot has
    /// replaced.
    pub(crate) fn log_at(&self, lane: Lane, time: Nanos) -> Suffix {
        let mut log = Suffix::default();
        for change in self.changes_of(lane, time) {
            log.replace_end(&change.suffix);
        }
        log
    }
}

impl Index<EntryId> for LogHistory {
    type Output = Entry;

    fn index(&self, EntryId(position): EntryId) -> &Entry {
        &self.entries[position]
    }
}

impl Suffix {
    /// The entry at a log index, if this part of the log has it.
    pub(crate) fn get(&self, index: u64) -> Option<EntryId> {
        self.entries.get(self.offset_of(index)?).copied()
    }

    /// The log indexes of the entries.
    pub(crate) fn indexes(&self) -> Range<u64> {
        self.first_index..self.first_index.saturating_add(self.entries.len() as u64)
    }

    /// The position that a log index would have in `entries`; `None` if it comes before them.
    fn offset_of(&self, index: u64) -> Option<usize> {
        usize::try_from(index.checked_sub(self.first_index)?).ok()
    }

    fn replace_end(&mut self, new_end: &Suffix) {
        match self.offset_of(new_end.first_index) {
            Some(kept) if kept <= self.entries.len() => self.entries.truncate(kept),
            // The change does not adjoin the known entries, so start afresh. This happens after a
            // snapshot, or in a trace that has lost its beginning.
            _ => *self = Suffix { first_index: new_end.first_index, entries: Vec::new() },
        }
        self.entries.extend(&new_end.entries);
    }
}
