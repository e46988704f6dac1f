//! The history of one log index: which server had which entry there, and when.
//!
//! ```text
//! changes of the logs                 history of index 2
//! 1.0  S0 from index 1: [a b]         1.0  S0 has b        b is created at 1.0
//! 1.1  S1 from index 2: [b]     ──▶   1.1  S1 has b        S0 and S1 hold it at 1.1
//! 1.2  S0 from index 3: [c]
//! 2.0  S1 from index 1: [a]           2.0  S1 has nothing
//! ```
//!
//! A failure report uses this to accuse a leader of committing an entry without a majority. It
//! needs to know who held the entry, and which servers counted as voters. A false accusation would
//! mislead the reader, so both answers are [`NotRecorded`] whenever the trace leaves a doubt.

use std::collections::BTreeSet;

use super::{Lane, MarkerKind, NotRecorded, Recorded, ServerState, Timeline};
use crate::logs::EntryId;
use crate::time::Nanos;

/// A test samples a log of at least this many entries only now and then, if the Raft does not
/// report its own steps.
const LONG_LOG_ENTRIES: u64 = 64;

/// What the servers of a group have had at one index.
pub(crate) struct IndexHistory<'a> {
    timeline: &'a Timeline,
    servers: &'a [Lane],
    pub(crate) index: u64,
    /// Each time that one of the servers has written or cut its log at or before the index.
    pub(crate) changes: Vec<IndexChange>,
}

/// From `time` on, a server has this entry at the index, or none.
pub(crate) struct IndexChange {
    pub(crate) time: Nanos,
    pub(crate) lane: Lane,
    pub(crate) entry: Option<EntryId>,
}

impl Timeline {
    /// Follows `index` through the logs of these servers.
    pub(crate) fn index_history<'a>(&'a self, servers: &'a [Lane], index: u64) -> IndexHistory<'a> {
        let changes = self.logs.changes.iter();
        let changes = changes
            .filter(|change| servers.contains(&change.lane) && change.suffix.first_index <= index)
            .map(|change| IndexChange {
                time: change.time,
                lane: change.lane,
                entry: change.suffix.get(index),
            });
        IndexHistory { timeline: self, servers, index, changes: changes.collect() }
    }

    /// Whether a server's log changes at `time` because it has restarted and read its disk. That is
    /// so for the first change after a start.
    pub(crate) fn is_read_from_disk(&self, lane: Lane, time: Nanos) -> bool {
        let Some(start) = self.last_start(lane, time) else { return false };
        let mut changes = self.logs.changes.iter();
        !changes.any(|change| change.lane == lane && (start..time).contains(&change.time))
    }

    /// Whether all of these servers have been voters until `time`, so that a majority of them is
    /// what Raft needs.
    pub(crate) fn are_all_voters(&self, servers: &[Lane], time: Nanos) -> Recorded<bool> {
        // A server that has yet to join neither calls nor is called.
        let joined: BTreeSet<Lane> = self
            .sent_during(0..=time)?
            .iter()
            .filter(|call| call.from.is_some_and(|sender| servers.contains(&sender)))
            .flat_map(|call| [call.from, call.to])
            .flatten()
            .collect();

        Ok(servers.iter().all(|&lane| {
            joined.contains(&lane)
                && self.last_marker(lane, time, &[MarkerKind::ChangeMembers]).is_none()
        }))
    }
}

impl IndexHistory<'_> {
    /// The entry that the trace last shows on a server, up to `time`.
    pub(crate) fn entry_at(&self, lane: Lane, time: Nanos) -> Option<EntryId> {
        self.changes.iter().rfind(|change| change.lane == lane && change.time <= time)?.entry
    }

    /// Whether the first appearance of an entry in the trace is also its first in the run. A
    /// shortened trace proves that only if it shows the leader of the entry's term appending it.
    pub(crate) fn shows_creation_of(&self, entry: EntryId) -> bool {
        let timeline = self.timeline;
        let Some(first) = self.changes.iter().find(|change| change.entry == Some(entry)) else {
            return false;
        };

        let term = timeline.logs[entry].term;
        let before = timeline.state_at(first.lane, first.time.saturating_sub(1));
        let is_appended_by_leader = before.is_some_and(|state| {
            state.is_leader() && state.term == term && state.last.index < self.index
        });
        is_appended_by_leader || timeline.is_complete()
    }

    /// The servers that have an entry in their logs at `time`. That is unknown once a snapshot
    /// covers the index, because the snapshot may have been made from another entry.
    pub(crate) fn holders(&self, entry: EntryId, time: Nanos) -> Recorded<Vec<Lane>> {
        if !self.shows_creation_of(entry) {
            return Err(NotRecorded);
        }

        let mut holders = Vec::new();
        for &lane in self.servers {
            let state = self.timeline.state_at(lane, time).ok_or(NotRecorded)?;
            if state.base.index >= self.index {
                return Err(NotRecorded);
            }
            if self.entry_at(lane, time) == Some(entry) {
                holders.push(lane);
            } else if self.may_hold_unseen(state, entry, time)? {
                return Err(NotRecorded);
            }
        }
        Ok(holders)
    }

    /// Whether a server may have got an entry between its last known `state` and `time`, although
    /// the trace does not show that. A log that is sampled from outside shows its changes late.
    fn may_hold_unseen(&self, state: &ServerState, entry: EntryId, time: Nanos) -> Recorded<bool> {
        // A short log is sampled so often that the entry would appear in its next change.
        let is_sampled_rarely = state.last.index >= state.base.index + LONG_LOG_ENTRIES;
        let next = self.changes.iter().find(|next| next.lane == state.lane && next.time > time);
        let shows_it_next = next.is_some_and(|next| next.entry == Some(entry));
        if !is_sampled_rarely && !shows_it_next {
            return Ok(false);
        }

        // Only a request other than a heartbeat can have brought the entry.
        let mut messages = self.timeline.received_during(state.lane, state.time + 1..=time)?;
        Ok(messages.any(|message| message.is_request() && !message.call.is_heartbeat))
    }
}
