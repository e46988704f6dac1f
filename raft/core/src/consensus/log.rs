//! The log: the entries after a snapshot (§5.3, §7).
//!
//! ```text
//!      1 …… base.index │ base+1  base+2  ……  last.index
//!      in the snapshot │ entries[0]  entries[1]  ……
//! ```
//!
//! Without a snapshot, the base is index 0 of term 0, which all logs share. So no rule needs a
//! special case for an empty log. The cost of appending does not depend on the length.
//!
//! A leader retains some entries that the snapshot includes, because a follower may not have
//! acknowledged them yet. Retained entries are only used for sending. The rules of Figure 2 ignore
//! them, and they are not on the disk.
//!
//! ```text
//!      retained_after │ retained[0] …… retained[n-1] = base │ entries[0] ……
//! ```

use std::collections::VecDeque;

use crate::types::{Entry, Index, LogPosition, Term};

/// Entries `base.index + 1 ..= last.index`.
///
/// Invariant: terms never decrease from one entry to the next, nor from the base to the first
/// entry, because a leader appends entries of its own term, which is higher than all earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Log {
    /// The last entry the snapshot includes. Its index never decreases.
    base: LogPosition,
    entries: VecDeque<Entry>,
    /// The position before the first retained entry; the base if none is retained.
    retained_after: LogPosition,
    /// The entries `retained_after.index + 1 ..= base.index`.
    retained: VecDeque<Entry>,
    /// The approximate memory used by the retained entries, in bytes.
    retained_bytes: usize,
}

impl Log {
    pub(super) fn new(base: LogPosition, entries: VecDeque<Entry>) -> Log {
        Log { base, entries, retained_after: base, ..Log::default() }
    }

    #[inline]
    pub(super) fn base(&self) -> LogPosition {
        self.base
    }

    #[inline]
    pub(super) fn last(&self) -> LogPosition {
        LogPosition { index: self.last_index(), term: self.last_term() }
    }

    #[inline]
    pub(super) fn last_index(&self) -> Index {
        self.base.index + self.entries.len()
    }

    #[inline]
    fn last_term(&self) -> Term {
        self.entries.back().map_or(self.base.term, |entry| entry.term)
    }

    /// The entry at `index`; `None` if it is in the snapshot or does not exist.
    #[inline]
    pub(super) fn entry(&self, index: Index) -> Option<&Entry> {
        if index <= self.base.index {
            return None;
        }
        self.entries.get(self.slot(index))
    }

    /// The term of the entry at `index`, which may be the base.
    #[inline]
    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        self.entry(index).map(|entry| entry.term)
    }

    pub(super) fn position_at(&self, index: Index) -> Option<LogPosition> {
        self.term_at(index).map(|term| LogPosition { index, term })
    }

    /// Whether the log contains the entry at this position, and therefore everything before it
    /// (§5.3).
    pub(super) fn contains(&self, position: LogPosition) -> bool {
        self.term_at(position.index) == Some(position.term)
    }

    /// The position at `index` if the entries after it can be sent, because they are in the log or
    /// retained.
    pub(super) fn sendable_after(&self, index: Index) -> Option<LogPosition> {
        if index >= self.base.index || index < self.retained_after.index {
            return self.position_at(index);
        }
        let term = match index.distance_from(self.retained_after.index) {
            0 => self.retained_after.term,
            n => self.retained[n - 1].term,
        };
        Some(LogPosition { index, term })
    }

    /// The entries from `first` on, which may be a retained one. Returns at most `max_entries`, and
    /// at most `max_bytes` of commands unless the first command is larger.
    pub(super) fn batch(&self, first: Index, max_entries: usize, max_bytes: usize) -> Vec<Entry> {
        if first > self.last_index() {
            return Vec::new();
        }
        let behind = (self.base.index.next().distance_from(first)).min(self.retained.len());
        let retained = self.retained.range(self.retained.len() - behind..);
        let entries = self.entries.range(self.slot(first.max(self.base.index.next()))..);
        let available = retained.chain(entries).take(max_entries);
        let mut bytes = 0;
        let fitting = available
            .clone()
            .take_while(|entry| {
                let fits = bytes == 0 || bytes + entry.command.len() <= max_bytes;
                bytes += entry.command.len().max(1);
                fits
            })
            .count();
        available.take(fitting).cloned().collect()
    }

    /// The first index with this term in the log, without the snapshot. The log must have an entry
    /// of this term.
    pub(super) fn first_index_of(&self, term: Term) -> Index {
        self.base.index.next() + self.entries.partition_point(|entry| entry.term < term)
    }

    /// The last index with this term, which may be the base.
    pub(super) fn last_index_of(&self, term: Term) -> Option<Index> {
        let index = self.base.index + self.entries.partition_point(|entry| entry.term <= term);
        (self.term_at(index) == Some(term)).then_some(index)
    }

    pub(super) fn append(&mut self, entry: Entry) {
        debug_assert!(
            entry.term >= self.last_term(),
            "entry of {} after one of {}",
            entry.term,
            self.last_term()
        );
        self.entries.push_back(entry);
    }

    /// Removes the entries at `index` and after it.
    pub(super) fn truncate_from(&mut self, index: Index) {
        assert!(index > self.base.index, "entry {index} is in the snapshot up to {}", self.base);
        self.entries.truncate(self.slot(index));
    }

    /// Moves the base forward (§7). If the log contains the new base, the entries after it stay.
    /// Otherwise the log is emptied. Returns whether the log contained it.
    pub(super) fn rebase(&mut self, base: LogPosition) -> bool {
        assert!(base.index >= self.base.index, "base goes back from {} to {base}", self.base);
        let connected = self.contains(base);
        if connected {
            for entry in self.entries.drain(..base.index.distance_from(self.base.index)) {
                self.retained_bytes += memory_of(&entry);
                self.retained.push_back(entry);
            }
        } else {
            self.entries.clear();
            self.retained.clear();
            self.retained_bytes = 0;
            self.retained_after = base;
        }
        self.base = base;
        connected
    }

    pub(super) fn retains_entries(&self) -> bool {
        !self.retained.is_empty()
    }

    /// Removes retained entries before `first`. Then removes the oldest ones until the rest takes
    /// at most `max_bytes`.
    pub(super) fn release_entries(&mut self, first: Index, max_bytes: usize) {
        while let Some(entry) = self.retained.front()
            && (self.retained_after.index.next() < first || self.retained_bytes > max_bytes)
        {
            self.retained_bytes -= memory_of(entry);
            self.retained_after =
                LogPosition { index: self.retained_after.index.next(), term: entry.term };
            self.retained.pop_front();
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Index, &Entry)> {
        let first = self.base.index.next();
        self.entries.iter().enumerate().map(move |(i, entry)| (first + i, entry))
    }

    /// The position in `entries` of the entry at `index`, whether it exists or not.
    #[inline]
    fn slot(&self, index: Index) -> usize {
        index.distance_from(self.base.index) - 1
    }
}

/// The approximate memory used by an entry, in bytes.
fn memory_of(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.command.len()
}
