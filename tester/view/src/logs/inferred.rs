//! Works out the terms of log entries for a recording of real servers, which has no commands and
//! says only where each log ends.
//!
//! That is enough because of the Log Matching Property (§5.3). A log whose last entry has term T is
//! a prefix of the log of T's leader, which consists of that leader's log when it was elected,
//! followed by entries of T. Going back from leader to leader therefore gives the term of every
//! entry, as far as the recording has the elections:
//!
//! ```text
//! T1's leader was elected with an empty log
//! T2's leader was elected with a log up to 2@T1    ──▶   the terms in S0's log are 1 1 2 2
//! S0's log ends with 4@T2
//! ```

use std::collections::BTreeMap;

use events::raft::{Entry, Position, Role, State, What};
use events::{Event, Raft, Record};

/// The maximum number of entries that are inferred from one state. Earlier ones are drawn as
/// unknown.
const MAX_ENTRIES_PER_STATE: u64 = 2000;

/// Adds the changes of the logs to `records`, which are from one group and in chronological order.
/// If the records already list entries, they are returned unchanged.
pub(crate) fn with_inferred_entries(records: Vec<Record>) -> impl Iterator<Item = Record> {
    let has_entries = records
        .iter()
        .any(|record| matches!(record.event, Event::Raft(Raft { what: What::Entries { .. }, .. })));

    let mut inference = Inference::default();
    records.into_iter().flat_map(move |record| {
        let change = if has_entries { None } else { inference.on_record(&record) };
        [record].into_iter().chain(change)
    })
}

/// What the states so far say about the logs.
#[derive(Default)]
struct Inference {
    /// The last entry of each node's log.
    log_ends: BTreeMap<String, Position>,
    /// For each term, the last entry that its leader had when it was elected.
    inherited: BTreeMap<u64, Position>,
}

impl Inference {
    /// Learns from a record. If it is a state with a new last entry, returns the change of the log.
    fn on_record(&mut self, record: &Record) -> Option<Record> {
        let Event::Raft(Raft { server, what: What::State { state, .. } }) = &record.event else {
            return None;
        };

        let previous_end = self.log_ends.insert(record.about().to_owned(), state.last);
        if let Some(previous_end) = previous_end {
            self.learn_election(state, previous_end);
        }
        if previous_end == Some(state.last) {
            return None;
        }

        let entries = self.new_entries(state, previous_end);
        let first = (state.last.index - entries.len() as u64).saturating_add(1);
        let event = Raft { server: *server, what: What::Entries { first, entries } };
        Some(Record { event: event.into(), ..record.clone() })
    }

    /// If `state` is that of a new leader, records that it was elected with a log up to `log_end`.
    fn learn_election(&mut self, state: &State, log_end: Position) {
        if state.role == Role::Leader && log_end.term < state.term {
            self.inherited.entry(state.term).or_insert(log_end);
        }
    }

    /// The entries at the end of a log that may have changed, as far back as their terms are known.
    fn new_entries(&self, state: &State, previous_end: Option<Position>) -> Vec<Entry> {
        // A log that has grown within one term keeps what it had, and gains entries of that term.
        // In any other log, every entry after the snapshot may have changed.
        let last = state.last;
        let kept_end = previous_end.filter(|end| end.term == last.term && end.index < last.index);
        let has_grown_within_term = kept_end.is_some();
        let last_unchanged = kept_end.unwrap_or(state.base).index;
        let last_skipped = last_unchanged.max(last.index.saturating_sub(MAX_ENTRIES_PER_STATE));

        // Walk backwards. The term changes at the last entry that its leader has inherited.
        let mut entries = Vec::new();
        let mut term = last.term;
        let mut index = last.index;
        while index > last_skipped {
            // Index and term identify an entry, so the index can serve as the hash of its command.
            entries.push(Entry::new(term, index as u32, "(not recorded)".to_owned()));
            index -= 1;
            match self.inherited.get(&term) {
                Some(inherited) if inherited.index == index => term = inherited.term,
                // Without its election, the recording does not show where this term begins.
                None if !has_grown_within_term => break,
                _ => {}
            }
        }
        entries.reverse();
        entries
    }
}
