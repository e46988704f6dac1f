//! The picture of the Raft logs at one moment, as in Figures 6 to 8 of the paper: a row for each
//! server, and a box for each entry that shows its term.
//!
//! ```text
//! S0 has 42 entries of T1, and has committed 41     index           1-41  42
//! S1 has 41 of them, and then one of T2       ──▶   S0 leader T3    [1]    1
//!                                                   S1 follower T2  [1]    2!
//! ```
//!
//! `changes.rs` gives each log at that moment, and `layout.rs` folds them into columns and finds
//! the conflicts. The result is a [`Picture`], which `text.rs` and `svg.rs` draw. The page has to
//! follow the cursor, so `page/logs.js` repeats the same decisions in the browser.
//!
//! Nothing is guessed. Entries that the trace does not have are drawn as unknown, and a server that
//! does not even show its indexes gets a note instead of a row of boxes.

mod changes;
mod inferred;
mod layout;
mod svg;
#[cfg(test)]
mod tests;
mod text;

use std::collections::BTreeSet;
use std::ops::Range;

use events::raft::{Entry, Position};

pub(crate) use self::changes::{EntryId, LogHistory};
pub(crate) use self::inferred::with_inferred_entries;
use self::layout::GroupLogs;
use crate::time::Nanos;
use crate::timeline::{Lane, MarkerKind, Timeline};

/// Stands in for the boxes of a server that does not show its log. The tester samples a log through
/// the two methods named here, and stops if one of them blocks. The trace does not say whether that
/// has happened or `inside` is missing, so the note covers both.
const NOT_SHOWN: &str =
    "log unknown: showing it needs a `Raft::inside` and a `Raft::state` that only lock and read";
/// The same for a server of which a shortened trace has no state at all.
const NOT_RECORDED: &str = "log unknown: it is not in the trace";

/// The logs of one group at one moment.
pub struct Picture {
    time: Nanos,
    columns: Vec<Column>,
    /// Whether columns were left out before the first one.
    is_cut_left: bool,
    /// Whether columns were left out after the last one.
    is_cut_right: bool,
    /// The index that the failure is about.
    focus: Option<u64>,
    rows: Vec<Row>,
}

/// The log indexes from `first` to `last`, within which all entries of a server look the same.
#[derive(Clone, Copy, PartialEq)]
struct Column {
    first: u64,
    last: u64,
}

/// One server in the picture.
struct Row {
    name: String,
    /// `leader T3`, `down` or `killed`.
    status: String,
    is_down: bool,
    /// Whether the trace has at least the term and the role of the server.
    is_recorded: bool,
    /// `None` if the server does not show them.
    indexes: Option<Indexes>,
    /// The last index that it has handed to its service, if that is known.
    applied: Option<u64>,
    /// One for each column.
    cells: Vec<Cell>,
}

/// The extent of a server's log.
#[derive(Clone, Copy)]
struct Indexes {
    /// The last entry that its snapshot covers.
    base: Position,
    commit: u64,
    last: u64,
}

/// What a server has in one column.
#[derive(Clone, PartialEq)]
enum Cell {
    /// The column is beyond the end of the log.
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

impl Timeline {
    /// The logs of `group` at `time` nanoseconds, in at most `limit` columns. If they need more,
    /// the picture shows the part around the index `focus`, or else around the first conflict, or
    /// else the end.
    pub fn logs(&self, group: u64, time: u64, focus: Option<u64>, limit: usize) -> Picture {
        let servers = self.servers_of(group);
        let logs = GroupLogs::at(self, &servers, time);
        let mut rows: Vec<Row> = servers.iter().map(|&lane| self.empty_row(lane, time)).collect();

        // A column ends at each applied index, and the focus has one to itself.
        let mut column_ends: BTreeSet<u64> = rows.iter().filter_map(|row| row.applied).collect();
        if let Some(index) = focus {
            column_ends.extend([index.saturating_sub(1), index]);
        }
        let all_columns = logs.columns(column_ends, limit);

        let visible = visible_columns(&logs, &all_columns, focus, limit);
        let is_cut_left = visible.start > 0;
        let is_cut_right = visible.end < all_columns.len();
        let columns = all_columns[visible].to_vec();

        for (row, &lane) in rows.iter_mut().zip(&servers) {
            row.cells = columns.iter().map(|column| logs.cell(lane, column.last)).collect();
        }
        Picture { time, columns, is_cut_left, is_cut_right, focus, rows }
    }

    /// The row of a server, still without its cells.
    fn empty_row(&self, lane: Lane, time: Nanos) -> Row {
        let state = self.state_at(lane, time);
        let outage = self.outage(lane, time);
        let status = match (outage, state) {
            (Some(outage), _) if outage.kind == MarkerKind::Kill => "killed".to_owned(),
            (Some(_), _) => "down".to_owned(),
            (None, Some(state)) => format!("{} T{}", state.role.word(), state.term),
            (None, None) => String::new(),
        };

        Row {
            name: self.name(lane),
            status,
            is_down: outage.is_some(),
            is_recorded: state.is_some(),
            indexes: self.indexes_at(lane, time),
            applied: if outage.is_some() { None } else { self.applied_at(lane, time) },
            cells: Vec::new(),
        }
    }

    /// The extent of a server's log at `time`, if it shows that.
    fn indexes_at(&self, lane: Lane, time: Nanos) -> Option<Indexes> {
        let state = self.state_at(lane, time).filter(|state| state.has_indexes)?;
        Some(Indexes { base: state.base, commit: state.commit, last: state.last.index })
    }
}

/// The positions of at most `max_count` adjacent columns, centred on the most interesting one as
/// far as the ends of the logs allow.
fn visible_columns(
    logs: &GroupLogs<'_>,
    columns: &[Column],
    focus: Option<u64>,
    max_count: usize,
) -> Range<usize> {
    let centre = focus
        .and_then(|index| columns.iter().position(|column| column.last >= index))
        .or_else(|| columns.iter().position(|column| logs.has_conflict_at(column.last)))
        .unwrap_or(columns.len());

    let count = max_count.min(columns.len());
    let latest_start = columns.len() - count;
    let start = centre.saturating_sub(count / 2).min(latest_start);
    start..start + count
}

impl Picture {
    /// Whether any server shows its indexes.
    fn has_any_log(&self) -> bool {
        self.rows.iter().any(|row| row.indexes.is_some())
    }

    fn cells(&self) -> impl Iterator<Item = &Cell> {
        self.rows.iter().flat_map(|row| &row.cells)
    }

    fn has_conflict(&self) -> bool {
        self.cells().any(|cell| matches!(cell, Cell::Entry { conflicts: true, .. }))
    }
}

impl Column {
    fn single(index: u64) -> Column {
        Column { first: index, last: index }
    }

    fn is_single(self) -> bool {
        self.first == self.last
    }

    /// `7`, or `3-17`.
    fn heading(self) -> String {
        let Column { first, last } = self;
        if self.is_single() { first.to_string() } else { format!("{first}-{last}") }
    }
}

impl Row {
    /// The text after the boxes: `commit 4, applied 3`, or the note that the log is unknown.
    fn summary(&self) -> String {
        match (self.indexes, self.applied) {
            (Some(indexes), Some(applied)) => {
                format!("commit {}, applied {applied}", indexes.commit)
            }
            (Some(indexes), None) => format!("commit {}", indexes.commit),
            (None, _) if self.is_recorded => NOT_SHOWN.to_owned(),
            (None, _) => NOT_RECORDED.to_owned(),
        }
    }
}
