//! The changes of the Raft logs, as `logs.js` reads them. It replays them up to the cursor.
//!
//! Every server gets the same entries, so each is stored once, and changes refer to its position.
//! Here the server of lane 0 appends `x` of term 3 at index 7, and that of lane 1 copies it:
//!
//! ```text
//! {"entries":[[3,"x"]],"changes":[[0,1000,7,[0]],[1,2000,7,[0]]]}
//! ```

use std::collections::BTreeMap;

use serde::Serialize;

use super::encoder::{Encoder, page_text};
use super::rows::{EntryRow, LogChangeRow, Window};
use crate::logs::{EntryId, LogHistory};
use crate::time::Nanos;
use crate::timeline::Timeline;

/// If the page shows only a part of the run, each log begins with at most this many of the entries
/// that it had before. Earlier ones are drawn as unknown.
const MAX_INITIAL_ENTRIES: usize = 2000;

/// The logs of all servers on a page.
#[derive(Default, Serialize)]
pub(super) struct LogRows {
    entries: Vec<EntryRow>,
    changes: Vec<LogChangeRow>,
    /// The position of each entry in `entries`.
    #[serde(skip)]
    positions: BTreeMap<EntryId, usize>,
}

impl LogRows {
    /// Encodes the changes within a `window`, or all if there is none.
    pub(super) fn encode(
        timeline: &Timeline,
        encoder: &Encoder<'_>,
        window: Option<&Window>,
    ) -> LogRows {
        let span = window.map_or(0..=Nanos::MAX, |window| window.start..=window.end);
        let mut rows = LogRows::default();
        if let Some(just_before) = span.start().checked_sub(1) {
            rows.add_initial_logs(timeline, encoder, just_before);
        }

        for change in timeline.logs.changes.iter().filter(|change| span.contains(&change.time)) {
            let entries = rows.add_entries(&timeline.logs, &change.suffix.entries);
            rows.changes.push(LogChangeRow {
                lane: encoder.position(change.lane),
                time: change.time,
                first_index: change.suffix.first_index,
                entries,
            });
        }
        rows
    }

    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Sums up all changes until `time` in one change for each log.
    fn add_initial_logs(&mut self, timeline: &Timeline, encoder: &Encoder<'_>, time: Nanos) {
        for lane in timeline.lanes.ids() {
            let log = timeline.logs.log_at(lane, time);
            if log.entries.is_empty() {
                continue;
            }

            let skipped = log.entries.len().saturating_sub(MAX_INITIAL_ENTRIES);
            let entries = self.add_entries(&timeline.logs, &log.entries[skipped..]);
            self.changes.push(LogChangeRow {
                lane: encoder.position(lane),
                time,
                first_index: log.first_index.saturating_add(skipped as u64),
                entries,
            });
        }
    }

    /// Stores those entries that the page does not have yet. Returns the positions of all.
    fn add_entries(&mut self, logs: &LogHistory, ids: &[EntryId]) -> Vec<usize> {
        let mut positions = Vec::with_capacity(ids.len());
        for &id in ids {
            let position = *self.positions.entry(id).or_insert(self.entries.len());
            if position == self.entries.len() {
                let entry = &logs[id];
                self.entries
                    .push(EntryRow { term: entry.term, command: page_text(&entry.command) });
            }
            positions.push(position);
        }
        positions
    }
}
