//! The history of one log index: which server had which entry there, and when.

use std::collections::BTreeSet;

use events::raft::Role;

use super::{Mark, NotRecorded, Recorded, Timeline};

/// A test samples a log of at least this many entries only now and then, if the Raft does not
/// report its own steps.
const LONG_LOG: u64 = 64;

/// A change at one index of a server's log: from this moment, it has this entry there, or none.
pub(crate) struct Holding {
    pub(crate) t: u64,
    pub(crate) lane: usize,
    pub(crate) entry: Option<usize>,
}

/// What the servers of a group have had at one index.
pub(crate) struct Slot<'a> {
    timeline: &'a Timeline,
    servers: &'a [usize],
    index: u64,
    /// Each time that one of the servers has written or cut its log at or before the index.
    pub(crate) history: Vec<Holding>,
}

impl Timeline {
    pub(crate) fn slot<'a>(&'a self, servers: &'a [usize], index: u64) -> Slot<'a> {
        let changes = self.logs.list.iter().filter(|it| servers.contains(&it.lane));
        let history = changes.filter_map(|change| {
            let offset = usize::try_from(index.checked_sub(change.first)?).ok()?;
            let entry = change.entries.get(offset).copied();
            Some(Holding { t: change.t, lane: change.lane, entry })
        });
        Slot { timeline: self, servers, index, history: history.collect() }
    }

    /// Whether a server's log changes at time `t` because it has restarted and read its disk.
    pub(crate) fn is_read_from_disk(&self, lane: usize, t: u64) -> bool {
        let Some((start, ..)) = self.last_mark(lane, t, &[Mark::Start]) else { return false };
        !self.logs.list.iter().any(|it| it.lane == lane && (start..t).contains(&it.t))
    }

    /// Whether all of these servers have been voters until time `t`, so that a majority of them is
    /// what Raft needs. Nobody calls a server that has yet to join.
    pub(crate) fn are_all_voters(&self, servers: &[usize], t: u64) -> Recorded<bool> {
        let calls = self.sent_during(0..=t)?.iter();
        let calls = calls.filter(|it| servers.iter().any(|&lane| lane as i64 == it.from));
        let members: BTreeSet<i64> = calls.flat_map(|it| [it.from, it.to]).collect();
        let has_changed = |lane| self.last_mark(lane, t, &[Mark::Members]).is_some();
        Ok(servers.iter().all(|&lane| members.contains(&(lane as i64)) && !has_changed(lane)))
    }
}

impl Slot<'_> {
    /// The entry that the trace last shows on a server, up to time `t`.
    pub(crate) fn held(&self, lane: usize, t: u64) -> Option<usize> {
        self.history.iter().rfind(|it| it.lane == lane && it.t <= t)?.entry
    }

    /// The time at which an entry first appears on any server.
    pub(crate) fn creation(&self, entry: usize) -> Recorded<u64> {
        let timeline = self.timeline;
        let first = self.history.iter().find(|it| it.entry == Some(entry)).ok_or(NotRecorded)?;
        let before = timeline.state_at(first.lane, first.t.saturating_sub(1)).map(|it| it.state);
        let leads = (Role::Leader, timeline.logs.entries[entry].term);
        if !before.is_some_and(|it| (it.role, it.term) == leads && it.last.index < self.index) {
            timeline.covers(0)?;
        }
        Ok(first.t)
    }

    /// The servers that have an entry in their logs at time `t`. That is unknown once a snapshot
    /// covers the index, because the snapshot may have been made from another entry.
    pub(crate) fn copies(&self, entry: usize, t: u64) -> Recorded<Vec<usize>> {
        let (timeline, mut copies) = (self.timeline, Vec::new());
        self.creation(entry)?;
        for &lane in self.servers {
            let seen = timeline.state_at(lane, t).filter(|it| it.state.base.index < self.index);
            let seen = seen.ok_or(NotRecorded)?;
            if self.held(lane, t) == Some(entry) {
                copies.push(lane);
                continue;
            }
            // The trace may record the change of a log late, but only a request can cause one.
            let next = self.history.iter().find(|it| it.lane == lane && it.t > t);
            let is_long = seen.state.last.index >= seen.state.base.index + LONG_LOG;
            if is_long || next.is_some_and(|it| it.entry == Some(entry)) {
                let mut messages = timeline.received_during(lane, seen.t + 1..=t)?;
                if messages.any(|it| !it.is_reply && !it.call.is_heartbeat) {
                    return Err(NotRecorded);
                }
            }
        }
        Ok(copies)
    }
}
