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
//!      retained.prev │ retained.entries, ending with the base │ entries[0] ……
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
    retained: Retained,
}

impl Log {
    pub(super) fn new(base: LogPosition, entries: VecDeque<Entry>) -> Log {
        Log { base, entries, retained: Retained { prev: base, ..Retained::default() } }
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
        if index < self.base.index {
            self.retained.position_at(index)
        } else {
            self.position_at(index)
        }
    }

    /// The entries from `first` on, which may be a retained one. Returns at most `max_entries`, and
    /// at most `max_bytes` of commands unless the first command is larger.
    pub(super) fn batch(&self, first: Index, max_entries: usize, max_bytes: usize) -> Vec<Entry> {
        if first > self.last_index() {
            return Vec::new();
        }

        // The batch may begin among the retained entries and continue in the log.
        let log_start = self.base.index.next();
        let retained = self.retained.newest(log_start.distance_from(first));
        let in_log = self.entries.range(self.slot(first.max(log_start))..);
        let available = retained.chain(in_log).take(max_entries);

        // Count first, so that the batch is allocated only once.
        let count = count_fitting(available.clone(), max_bytes);
        available.take(count).cloned().collect()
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

        let keeps_suffix = self.contains(base);
        if keeps_suffix {
            // The covered entries are retained until `release_entries` discards them.
            for entry in self.entries.drain(..base.index.distance_from(self.base.index)) {
                self.retained.push(entry);
            }
        } else {
            self.entries.clear();
            self.retained.restart_after(base);
        }
        self.base = base;
        keeps_suffix
    }

    pub(super) fn retains_entries(&self) -> bool {
        !self.retained.entries.is_empty()
    }

    /// Removes retained entries before `first`. Then removes the oldest ones until the rest takes
    /// at most `max_bytes`.
    pub(super) fn release_entries(&mut self, first: Index, max_bytes: usize) {
        while self.retains_entries()
            && (self.retained.first_index() < first || self.retained.bytes > max_bytes)
        {
            self.retained.remove_oldest();
        }
    }

    /// The entries after the base, with their indexes.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Index, &Entry)> {
        let first = self.base.index.next();
        self.entries.iter().enumerate().map(move |(offset, entry)| (first + offset, entry))
    }

    /// The position in `entries` of the entry at `index`, whether it exists or not.
    #[inline]
    fn slot(&self, index: Index) -> usize {
        index.distance_from(self.base.index) - 1
    }
}

/// The last entries that the snapshot covers, which a leader keeps for its followers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Retained {
    /// The position before the first of `entries`.
    prev: LogPosition,
    entries: VecDeque<Entry>,
    /// The approximate memory that the entries use.
    bytes: usize,
}

impl Retained {
    fn first_index(&self) -> Index {
        self.prev.index.next()
    }

    /// The position at `index`, if that is `prev` or a retained entry.
    fn position_at(&self, index: Index) -> Option<LogPosition> {
        if index < self.first_index() {
            return (index == self.prev.index).then_some(self.prev);
        }
        let entry = self.entries.get(index.distance_from(self.first_index()))?;
        Some(LogPosition { index, term: entry.term })
    }

    /// Up to `count` entries from the end, in log order.
    fn newest(&self, count: usize) -> impl Iterator<Item = &Entry> + Clone {
        self.entries.range(self.entries.len().saturating_sub(count)..)
    }

    fn push(&mut self, entry: Entry) {
        self.bytes += memory_of(&entry);
        self.entries.push_back(entry);
    }

    fn remove_oldest(&mut self) {
        let Some(entry) = self.entries.pop_front() else { return };
        self.bytes -= memory_of(&entry);
        self.prev = LogPosition { index: self.first_index(), term: entry.term };
    }

    fn restart_after(&mut self, prev: LogPosition) {
        self.entries.clear();
        self.bytes = 0;
        self.prev = prev;
    }
}

/// How many of the leading entries fit into `max_bytes`. The first always does, because an
/// oversized command could otherwise never be sent. An empty command counts as one byte.
fn count_fitting<'a>(entries: impl Iterator<Item = &'a Entry>, max_bytes: usize) -> usize {
    let mut count = 0;
    let mut bytes = 0;
    for entry in entries {
        let fits = count == 0 || bytes + entry.command.len() <= max_bytes;
        if !fits {
            break;
        }
        count += 1;
        bytes += entry.command.len().max(1);
    }
    count
}

/// The approximate memory used by an entry, in bytes.
fn memory_of(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.command.len()
}
