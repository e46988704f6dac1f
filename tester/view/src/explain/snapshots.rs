//! Proposes steps for a failure report about snapshots that keep growing, or that fail to shorten
//! the log.
//!
//! They compare the saves of a server with its `base`, the last entry that its snapshot covers:
//!
//! ```text
//! 1.0 s  base 2                          S0 has a snapshot up to 2
//! 3.0 s  a save of 7 bytes         ──▶   S0 saves a snapshot (7 bytes), but its log still
//! 9.0 s  base 2 at the failure           begins after index 2
//! ```

use super::Weight::Essential;
use super::{Draft, Remark};
use crate::time::{Nanos, RUN_START, SECOND};
use crate::timeline::{Call, Lane, Marker, MarkerKind, ServerState};

/// A snapshot that is younger than this is not called outdated, whatever other servers have.
const MIN_OUTDATED_AGE: Nanos = SECOND;

impl<'a> Draft<'a> {
    /// Adds the first and the latest snapshot of a server, with their sizes.
    pub(super) fn add_snapshot_growth(&mut self, server: Lane) {
        let texts = &self.timeline.texts;
        let [first, .., latest] = self.snapshot_saves(server, RUN_START)[..] else { return };

        if self.timeline.is_complete() {
            let action = format!("{}, its first", &texts[first.text]);
            self.add_action(Essential, first.time, server, &action);
        }
        let action = format!("{}, its latest", &texts[latest.text]);
        self.add_action(Essential, latest.time, server, &action);
    }

    /// The times that a server has saved a snapshot, from `since` to the failure.
    fn snapshot_saves(&self, server: Lane, since: Nanos) -> Vec<&'a Marker> {
        let markers = self.timeline.markers.iter();
        markers
            .filter(|marker| marker.lane == Some(server) && marker.kind == MarkerKind::SaveSnapshot)
            .filter(|save| (since..=self.end).contains(&save.time))
            .collect()
    }

    /// Adds the last snapshot that a leader has sent a follower, if the leader has taken a newer
    /// one before the reply came.
    pub(super) fn add_superseded_snapshot(&mut self, leader: Lane, follower: Lane) {
        let mut answered = self.calls_between(leader, follower).filter(|call| call.is_answered());
        if let Some(call) = answered.rfind(|call| self.timeline.method(call).is_snapshot)
            && self.newer_base_of_sender(call).is_some()
        {
            self.add_call_with(Essential, call, Remark::NewerSnapshot);
        }
    }

    /// The last index of the sender's snapshot when a call ends, if it has grown during the call.
    pub(super) fn newer_base_of_sender(&self, call: &Call) -> Option<u64> {
        let sender = call.from?;
        let old_base = self.timeline.state_at(sender, call.sent)?.base.index;
        let new_base = self.timeline.state_at(sender, call.ended?)?.base.index;
        (old_base < new_base).then_some(new_base)
    }

    /// Adds steps for a server that should have compacted its log by its final `state`. Either it
    /// has saved a newer snapshot, or one of the `running` servers has a snapshot of entries that
    /// this one has committed.
    pub(super) fn add_missed_compaction(&mut self, state: &ServerState, running: &[&ServerState]) {
        let &ServerState { lane: server, base, commit, .. } = state;
        if self.snapshot_erased_at(server).is_some() {
            return;
        }
        let Ok(compacted) = self.timeline.last_change(state, |state| state.base.index) else {
            return;
        };

        let description = match base.index {
            0 => "has no snapshot".to_owned(),
            index => format!("has a snapshot up to {index}"),
        };
        let is_old = compacted.time + MIN_OUTDATED_AGE <= self.end;

        if state.has_indexes
            && let Some(save) = self.save_after_compaction(server, compacted.time)
        {
            self.add_action(Essential, compacted.time, server, &description);
            self.add_ineffective_save(server, save, base.index);
        } else if is_old && running.iter().any(|peer| has_compacted_further(peer, state)) {
            let action =
                format!("{description}, and gets no newer one while it commits up to {commit}");
            self.add_action(Essential, compacted.time, server, &action);
        }
    }

    /// The last snapshot that a server has saved since it compacted its log, not counting the save
    /// that belongs to that compaction.
    fn save_after_compaction(&self, server: Lane, compacted_at: Nanos) -> Option<&'a Marker> {
        match self.snapshot_saves(server, compacted_at)[..] {
            [] => None,
            [only] if only.time == compacted_at => None,
            [.., latest] => Some(latest),
        }
    }

    /// Adds the save of a snapshot that has left the log as it was, and what the server has logged
    /// about it.
    fn add_ineffective_save(&mut self, server: Lane, save: &Marker, base: u64) {
        let texts = &self.timeline.texts;

        // A line such as `snapshot(9)` may show which index the service has asked for. Log lines
        // are free text, so this is a guess, and the step only quotes the line.
        let mut lines = self.log_lines_right_before(server, save.time);
        if let Some(line) = lines.rfind(|line| texts[line.text].contains("snapshot")) {
            self.add_log_line(server, line);
        }

        let action = format!("{}, but its log still begins after index {base}", &texts[save.text]);
        self.add_action(Essential, save.time, server, &action);
    }
}

/// Whether `peer` has a newer snapshot than `server`, although the server has committed past the
/// end of that snapshot, and so could have taken it too.
fn has_compacted_further(peer: &ServerState, server: &ServerState) -> bool {
    server.base.index < peer.base.index && peer.base.index < server.commit
}
