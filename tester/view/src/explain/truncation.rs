//! Proposes steps for a failure report about the last entries that a server has lost from its log.
//! They are used when the failure names the server, but no index.
//!
//! ```text
//! terms of S0's log: [1 1 1], then [1 2]   ──▶  S0 replaces entry 2 of T1 with an entry of T2
//!                                               S0 had a log up to 3, and cuts it back to 2
//! ```
//!
//! Correct followers do both (Figure 2, AppendEntries), so neither step blames the server. A cut
//! comes with the request that has caused it, because a late one must not shorten the log.

use std::collections::BTreeMap;

use super::Weight::{Essential, Helpful};
use super::{Draft, Topic, Weight};
use crate::logs::EntryId;
use crate::time::Nanos;
use crate::timeline::{Lane, ServerState};

/// The first entry that a change of a log has replaced with another.
struct Overwrite {
    time: Nanos,
    index: u64,
    old: EntryId,
    new: EntryId,
}

/// Two consecutive states of a server, between which its log has become shorter.
struct Truncation<'a> {
    before: &'a ServerState,
    after: &'a ServerState,
}

impl Draft<'_> {
    /// Adds the last time that a server has overwritten entries, if that is not before `since`.
    pub(super) fn add_last_overwrite(&mut self, server: Lane, since: Nanos) {
        let Some(Overwrite { time, index, old, new }) = self.last_overwrite(server) else { return };
        if time < since {
            return;
        }

        let old_term = self.timeline.logs[old].term;
        let new_term = self.timeline.logs[new].term;
        let action = format!("replaces entry {index} of T{old_term} with an entry of T{new_term}");
        self.add_action(Helpful, time, server, &action);
        self.show_logs_of(server);
    }

    /// Replays the changes of a server's log, to find the last that has replaced an entry.
    fn last_overwrite(&self, server: Lane) -> Option<Overwrite> {
        let mut log: BTreeMap<u64, EntryId> = BTreeMap::new();
        let mut last = None;
        for change in self.timeline.logs.changes_of(server, self.end) {
            let suffix = &change.suffix;
            let removed = log.split_off(&suffix.first_index);
            log.extend(suffix.indexes().zip(suffix.entries.iter().copied()));

            let overwrite = removed.iter().find_map(|(&index, &old)| {
                let new = suffix.get(index).filter(|&new| new != old)?;
                Some(Overwrite { time: change.time, index, old, new })
            });
            if overwrite.is_some() {
                // A trace that has lost its beginning may lack the first of the replaced entries.
                // The step would then name the wrong index, so it is better to have none.
                let is_index_certain =
                    self.timeline.is_complete() || removed.contains_key(&suffix.first_index);
                last = if is_index_certain { overwrite } else { None };
            }
        }
        last
    }

    /// Adds the last time since its start that a server's log has become shorter. If the check is
    /// about its saved log, and the log in memory has lost nothing, says that instead.
    pub(super) fn add_last_truncation(&mut self, server: Lane) {
        let started = self.last_start(server);
        let states = self.timeline.states_until(self.end).iter();
        let states: Vec<&ServerState> =
            states.filter(|state| state.lane == server && state.time > started).collect();
        let Some(latest) = states.last() else { return };

        let truncation = states
            .array_windows()
            .map(|&[before, after]| Truncation { before, after })
            .rfind(|Truncation { before, after }| after.last.index < before.last.index);

        if self.evidence.topics.contains(&Topic::SavedLog) {
            self.add_log_in_memory(latest, truncation);
        } else if let Some(truncation) = truncation {
            self.add_truncation(Helpful, &truncation);
        }
    }

    /// For a server whose saved log has shrunk, says whether its log in memory has shrunk too. That
    /// tells the reader whether the mistake is in truncating the log or in saving it.
    fn add_log_in_memory(&mut self, latest: &ServerState, truncation: Option<Truncation<'_>>) {
        // The check compares sizes only within one term, so an earlier truncation does not count.
        if let Some(truncation) = truncation
            && truncation.after.term == latest.term
        {
            self.add_truncation(Essential, &truncation);
        } else if latest.has_indexes {
            self.add_intact_log(latest);
        }
    }

    fn add_truncation(&mut self, weight: Weight, truncation: &Truncation<'_>) {
        let Truncation { before, after } = truncation;
        let action = format!(
            "had a log up to {}, and cuts it back to {}",
            before.last.index, after.last.index
        );
        self.add_cutting_request(weight, after.lane, after.time);
        self.add_action(weight, after.time, after.lane, &action);
    }

    /// Adds the moment from which a server's log in memory has been as long as in `latest`.
    fn add_intact_log(&mut self, latest: &ServerState) {
        // The log may have been cut in a part of this term that the trace lacks.
        if self.timeline.last_change(latest, |state| state.term).is_err() {
            return;
        }
        let Ok(grown) = self.timeline.last_change(latest, |state| state.last.index) else { return };

        let action = format!("has a log up to {} in memory, from here on", latest.last.index);
        self.add_action(Essential, grown.time, latest.lane, &action);
    }
}
