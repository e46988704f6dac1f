//! The picture of the Raft logs at one moment, as in Figures 6 to 8 of the paper: a row for each
//! server, and a box for each entry that shows its term.
//!
//! This module decides what is drawn; `text.rs` and `svg.rs` draw it. The page has to follow the
//! cursor, so `page/logs.js` repeats the same decisions in the browser.
//!
//! Nothing is guessed. Entries that the trace does not have are drawn as unknown, and a server that
//! does not even show its indexes gets a note instead of a row of boxes.

mod changes;
mod inferred;
mod svg;
#[cfg(test)]
mod tests;
mod text;

use std::collections::BTreeSet;

use events::raft::{Entry, State};

pub(crate) use self::changes::{Changes, Log};
pub(crate) use self::inferred::with_entries;
use crate::timeline::{Mark, Timeline};

/// A sequence of similar entries gets one box for each entry if it is at most this long, and a
/// single box otherwise. The limits are tried in order until the picture fits.
const UNFOLDED: [u64; 4] = [40, 12, 3, 1];

/// Stands in for the boxes of a server that does not show its log. The trace does not say whether
/// `inside` is missing, or whether one of the two methods waits, which ends the sampling.
const NOT_SHOWN: &str =
    "log unknown: showing it needs a `Raft::inside` and a `Raft::state` that only lock and read";
/// The same for a server of which a shortened trace has no state at all.
const NOT_RECORDED: &str = "log unknown: it is not in the trace";

/// The logs of one group at one moment.
pub struct Picture {
    /// In nanoseconds.
    t: u64,
    /// The first and the last index of each column. In a column of several indexes, all entries of
    /// a server look the same.
    columns: Vec<(u64, u64)>,
    /// Whether columns were left out before the first one, and after the last one.
    is_cut: (bool, bool),
    /// The index that the failure is about.
    focus: Option<u64>,
    rows: Vec<Row>,
}

struct Row {
    name: String,
    /// `leader T3`, `down` or `killed`.
    status: String,
    is_down: bool,
    /// Whether the trace has at least the term and the role of the server.
    is_recorded: bool,
    /// `None` if the server does not show its indexes.
    state: Option<State>,
    applied: Option<u64>,
    /// One for each column.
    cells: Vec<Cell>,
}

#[derive(Clone, PartialEq)]
enum Cell {
    /// Beyond the end of the log.
    Empty,
    Snapshot,
    /// An entry that exists, but of which the trace has no record.
    Unknown,
    /// In a column of several indexes, this is the last entry.
    Entry {
        entry: Entry,
        is_committed: bool,
        conflicts: bool,
    },
}

/// What the servers of a group have at one moment.
struct Group<'a> {
    changes: &'a Changes,
    logs: Vec<(Option<State>, Log)>,
    /// The position of the leader in `logs`.
    leader: Option<usize>,
}

impl Group<'_> {
    /// The number of a server's entry at `index`, if the entry is in its log and known.
    fn entry(&self, server: usize, index: u64) -> Option<usize> {
        let (state, log) = &self.logs[server];
        state.filter(|it| it.base.index < index && index <= it.last.index).and(log.get(index))
    }

    /// Whether a server's entry differs from the reference. The reference is the committed entry,
    /// if the servers agree on one; it takes precedence because a faulty leader may lack it.
    /// Otherwise it is the leader's entry, or else the one with the most copies.
    fn conflicts(&self, server: usize, index: u64) -> bool {
        let all = || (0..self.logs.len()).filter_map(|other| self.entry(other, index));
        let copies = |entry: &usize| (all().filter(|other| other == entry).count(), *entry);
        let of_leader = self.leader.and_then(|leader| self.entry(leader, index));
        let has_committed = |it: &usize| self.logs[*it].0.is_some_and(|it| index <= it.commit);
        let mut committed =
            (0..self.logs.len()).filter(has_committed).filter_map(|it| self.entry(it, index));
        let undisputed = committed.next().filter(|first| committed.all(|it| it == *first));
        let reference = undisputed.or(of_leader).or_else(|| all().max_by_key(copies));
        self.entry(server, index).is_some_and(|entry| Some(entry) != reference)
    }

    fn cell(&self, server: usize, index: u64) -> Cell {
        match (self.logs[server].0, self.entry(server, index)) {
            (Some(state), Some(entry)) => Cell::Entry {
                entry: self.changes.entries[entry].clone(),
                is_committed: index <= state.commit,
                conflicts: self.conflicts(server, index),
            },
            (Some(state), None) if index <= state.base.index => Cell::Snapshot,
            (Some(state), None) if index <= state.last.index => Cell::Unknown,
            _ => Cell::Empty,
        }
    }

    /// The ranges of indexes within which no server's entries change their appearance. A new range
    /// also begins after each index in `ends`.
    fn runs(&self, mut ends: BTreeSet<u64>) -> Vec<(u64, u64)> {
        let mut highest = 0;
        for (server, (state, log)) in self.logs.iter().enumerate() {
            let Some(state) = state else { continue };
            ends.extend([state.base.index, state.commit, state.last.index]);
            highest = highest.max(state.last.index);
            let looks = |index| {
                let entry = self.entry(server, index)?;
                Some((self.changes.entries[entry].term, self.conflicts(server, index)))
            };
            let known = log.indexes();
            let first = known.start.saturating_sub(1).max(state.base.index);
            ends.extend((first..known.end).filter(|&index| looks(index) != looks(index + 1)));
        }
        let ends = ends.into_iter().filter(|end| (1..=highest).contains(end));
        ends.scan(0, |before, end| Some((std::mem::replace(before, end) + 1, end))).collect()
    }

    /// Splits short runs of similar entries into one column for each, if that fits into `limit`.
    fn columns(&self, runs: &[(u64, u64)], limit: usize) -> Vec<(u64, u64)> {
        let unfolded = |longest: u64| {
            let split = |&(first, last): &(u64, u64)| {
                let is_known = (0..self.logs.len()).any(|it| self.entry(it, last).is_some());
                if is_known && last - first < longest {
                    (first..=last).map(|index| (index, index)).collect()
                } else {
                    vec![(first, last)]
                }
            };
            runs.iter().flat_map(split).collect::<Vec<_>>()
        };
        let mut choices = UNFOLDED.into_iter().map(unfolded);
        choices.find(|columns| columns.len() <= limit).unwrap_or_else(|| runs.to_vec())
    }
}

impl Timeline {
    /// The groups that have Raft servers, in ascending order.
    pub fn raft_groups(&self) -> Vec<u64> {
        self.groups_of(self.states.iter().map(|state| state.lane)).into_iter().collect()
    }

    /// The time of the last event, in nanoseconds.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// The logs of `group` at `t` nanoseconds, in at most `limit` columns. If they need more, the
    /// picture shows the part around the index `focus`, or else around the first conflict, or else
    /// the end.
    pub fn logs(&self, group: u64, t: u64, focus: Option<u64>, limit: usize) -> Picture {
        let lanes = self.servers_of(group);
        let state = |lane| self.state_at(lane, t).filter(|it| it.has_indexes).map(|it| it.state);
        let logs = lanes.iter().map(|&lane| (state(lane), self.logs.at(lane, t))).collect();
        let leader = self.leader_at(&lanes, t);
        let leader = leader.and_then(|leader| lanes.iter().position(|&lane| lane == leader.lane));
        let group = Group { changes: &self.logs, logs, leader };

        let mut rows: Vec<Row> = lanes.iter().map(|&lane| self.row(lane, t)).collect();
        let around_focus = focus.into_iter().flat_map(|index| [index.saturating_sub(1), index]);
        let ends = rows.iter().filter_map(|row| row.applied).chain(around_focus).collect();
        let all = group.columns(&group.runs(ends), limit);
        let has_conflict = |it: &(u64, u64)| (0..rows.len()).any(|row| group.conflicts(row, it.1));
        let middle = focus.and_then(|index| all.iter().position(|column| column.1 >= index));
        let middle = middle.or_else(|| all.iter().position(has_conflict)).unwrap_or(all.len());
        let first = middle.saturating_sub(limit / 2).min(all.len().saturating_sub(limit));
        let columns: Vec<(u64, u64)> = all.iter().skip(first).take(limit).copied().collect();
        for (server, row) in rows.iter_mut().enumerate() {
            row.cells = columns.iter().map(|column| group.cell(server, column.1)).collect();
        }
        let is_cut = (first > 0, first + columns.len() < all.len());
        Picture { t, columns, is_cut, focus, rows }
    }

    /// The row of a server, still without its cells.
    fn row(&self, lane: usize, t: u64) -> Row {
        let (shown, is_down) = (self.state_at(lane, t), self.is_down(lane, t));
        let status = match (self.outage(lane, t), shown) {
            (Some((_, Mark::Killed)), _) => "killed".to_owned(),
            (Some(_), _) => "down".to_owned(),
            (None, Some(shown)) => format!("{} T{}", shown.state.role.word(), shown.state.term),
            (None, None) => String::new(),
        };
        let state = shown.filter(|it| it.has_indexes).map(|it| it.state);
        let applied = self.applied_at(lane, t).filter(|_| !is_down);
        let (name, is_recorded) = (self.short(lane), shown.is_some());
        Row { name, status, is_down, is_recorded, state, applied, cells: Vec::new() }
    }
}

impl Picture {
    /// Whether any server shows its indexes.
    pub(crate) fn is_known(&self) -> bool {
        self.rows.iter().any(|row| row.state.is_some())
    }

    fn has(&self, wanted: impl Fn(&Cell) -> bool) -> bool {
        self.rows.iter().flat_map(|row| &row.cells).any(wanted)
    }

    fn has_conflict(&self) -> bool {
        self.has(|cell| matches!(cell, Cell::Entry { conflicts: true, .. }))
    }
}

impl Row {
    /// `commit 4, applied 3`, or the note that the log is unknown.
    fn numbers(&self) -> String {
        let Some(state) = self.state else { return unknown(self.is_recorded) };
        let applied = self.applied.map(|index| format!(", applied {index}"));
        format!("commit {}{}", state.commit, applied.unwrap_or_default())
    }
}

/// The note for a log that is not drawn.
fn unknown(has_state: bool) -> String {
    if has_state { NOT_SHOWN } else { NOT_RECORDED }.to_owned()
}

/// The heading of a column: `7`, or `3-17`.
fn heading(&(first, last): &(u64, u64)) -> String {
    if first == last { first.to_string() } else { format!("{first}-{last}") }
}
