//! Compares the logs of a group, and divides their indexes into the columns of a picture.
//!
//! Logs are long and mostly alike. So they are first folded into *runs*, within which no server's
//! entries change their term or their status. Short runs are then unfolded if there is room:
//!
//! ```text
//! S0       snapshot up to 500, entries of T1 up to 600, commit index 598
//! S1       entries of T1 up to 40
//! runs     1-40  41-500  501-598  599-600
//! columns  1-40  41-500  501-598  599  600
//! ```

use std::collections::{BTreeMap, BTreeSet};

use super::changes::Suffix;
use super::{Cell, Column, EntryId, Indexes, LogHistory};
use crate::time::Nanos;
use crate::timeline::{Lane, Timeline};

/// A run is unfolded if it has at most this many entries. The limits are tried in order until the
/// picture fits.
const UNFOLDING_LIMITS: [u64; 4] = [40, 12, 3, 1];

/// What the servers of a group have at one moment.
pub(super) struct GroupLogs<'a> {
    history: &'a LogHistory,
    /// Servers that do not show their indexes are absent.
    logs: BTreeMap<Lane, ServerLog>,
    leader: Option<Lane>,
}

struct ServerLog {
    indexes: Indexes,
    /// The entries that the trace has, which may be more or fewer than the log has.
    known: Suffix,
}

impl ServerLog {
    /// The entry at `index`, if it is in the log and known.
    fn entry(&self, index: u64) -> Option<EntryId> {
        let is_in_log = self.indexes.base.index < index && index <= self.indexes.last;
        if is_in_log { self.known.get(index) } else { None }
    }
}

impl<'a> GroupLogs<'a> {
    /// Reconstructs the logs that these servers have at `time`.
    pub(super) fn at(timeline: &'a Timeline, servers: &[Lane], time: Nanos) -> GroupLogs<'a> {
        let mut logs = BTreeMap::new();
        for &lane in servers {
            if let Some(indexes) = timeline.indexes_at(lane, time) {
                logs.insert(lane, ServerLog { indexes, known: timeline.logs.log_at(lane, time) });
            }
        }
        let leader = timeline.leader_at(servers, time).map(|leader| leader.lane);
        GroupLogs { history: &timeline.logs, logs, leader }
    }

    /// What to draw for a server at `index`.
    pub(super) fn cell(&self, server: Lane, index: u64) -> Cell {
        let Some(log) = self.logs.get(&server) else { return Cell::Empty };
        match log.entry(index) {
            Some(entry) => Cell::Entry {
                entry: self.history[entry].clone(),
                is_committed: index <= log.indexes.commit,
                conflicts: self.conflicts(entry, index),
            },
            None if index <= log.indexes.base.index => Cell::Snapshot,
            None if index <= log.indexes.last => Cell::Unknown,
            None => Cell::Empty,
        }
    }

    /// Whether the servers have different entries at `index`.
    pub(super) fn has_conflict_at(&self, index: u64) -> bool {
        self.entries_at(index).any(|entry| self.conflicts(entry, index))
    }

    /// The known entries at `index`, one for each server that has one.
    fn entries_at(&self, index: u64) -> impl Iterator<Item = EntryId> {
        self.logs.values().filter_map(move |log| log.entry(index))
    }

    /// Whether an entry differs from the one that belongs at `index`. That is the committed entry,
    /// which takes precedence because a faulty leader may lack it, or else the leader's, or else
    /// the one with the most copies.
    fn conflicts(&self, entry: EntryId, index: u64) -> bool {
        let reference = self
            .committed_entry(index)
            .or_else(|| self.logs.get(&self.leader?)?.entry(index))
            .or_else(|| self.most_common_entry(index));
        reference != Some(entry)
    }

    /// The entry that is committed at `index`, if all servers that have committed one agree.
    fn committed_entry(&self, index: u64) -> Option<EntryId> {
        let logs = self.logs.values().filter(|log| index <= log.indexes.commit);
        let mut entries = logs.filter_map(|log| log.entry(index));
        let first = entries.next()?;
        entries.all(|other| other == first).then_some(first)
    }

    /// The entry at `index` with the most copies. The newer one wins a tie.
    fn most_common_entry(&self, index: u64) -> Option<EntryId> {
        self.entries_at(index).max_by_key(|&entry| {
            let copies = self.entries_at(index).filter(|&other| other == entry).count();
            (copies, entry)
        })
    }

    /// The most detailed columns that fit into `limit`, or the runs if even those do not fit. A
    /// column ends at each index in `required_ends`.
    pub(super) fn columns(&self, required_ends: BTreeSet<u64>, limit: usize) -> Vec<Column> {
        let runs = self.runs(required_ends);
        let mut choices = UNFOLDING_LIMITS.into_iter().map(|longest| self.unfold(&runs, longest));
        choices.find(|columns| columns.len() <= limit).unwrap_or(runs)
    }

    /// Divides all indexes into runs. A run also ends at each index in `ends`.
    fn runs(&self, mut ends: BTreeSet<u64>) -> Vec<Column> {
        for log in self.logs.values() {
            ends.extend([log.indexes.base.index, log.indexes.commit, log.indexes.last]);
            ends.extend(self.changes_of_appearance(log));
        }
        let highest = self.logs.values().map(|log| log.indexes.last).max().unwrap_or(0);
        ends.retain(|end| (1..=highest).contains(end));

        let previous_ends = [0].iter().chain(&ends);
        previous_ends.zip(&ends).map(|(before, &last)| Column { first: before + 1, last }).collect()
    }

    /// The indexes after which a log's entries have another term, or begin or cease to be known or
    /// to conflict.
    fn changes_of_appearance(&self, log: &ServerLog) -> Vec<u64> {
        let appearance = |index| {
            log.entry(index).map(|entry| (self.history[entry].term, self.conflicts(entry, index)))
        };
        let known = log.known.indexes();
        let first = known.start.saturating_sub(1).max(log.indexes.base.index);
        (first..known.end).filter(|&index| appearance(index) != appearance(index + 1)).collect()
    }

    /// Gives a column to each entry of those runs that have at most `longest` known entries.
    fn unfold(&self, runs: &[Column], longest: u64) -> Vec<Column> {
        let mut columns = Vec::new();
        for &run in runs {
            let is_known = self.entries_at(run.last).next().is_some();
            if is_known && run.last - run.first < longest {
                columns.extend((run.first..=run.last).map(Column::single));
            } else {
                columns.push(run);
            }
        }
        columns
    }
}
