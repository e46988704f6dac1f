//! Steps about snapshots that keep growing, or that fail to shorten the log.

use super::Weight::Essential;
use super::messages::Note;
use super::{Draft, SECOND, Topic};
use crate::timeline::{Call, End, Mark, State};

impl<'a> Draft<'a> {
    /// Adds the first and the last snapshot of a server, with their sizes. Correct snapshots often
    /// grow too, so this happens only if the failure is about their size.
    pub(super) fn growth(&mut self, lane: usize) {
        let timeline = self.timeline;
        let saves = timeline.marks.iter().filter(|it| it.0 == lane as i64 && it.1 <= self.end);
        let mut saves = saves.filter(|it| it.2 == Mark::Snapshot);
        let (Some(first), Some(last)) = (saves.next(), saves.next_back()) else { return };
        if self.evidence.topics.contains(&Topic::SnapshotSizes) {
            let first = timeline.covers(0).map(|()| (first, "first"));
            for (&(_, t, _, text), which) in first.into_iter().chain([(last, "latest")]) {
                let text = format!("{}, its {which}", timeline.texts.texts[text]);
                self.add(Essential, t, lane, &text);
            }
        }
    }

    /// The last snapshot that a leader has sent a follower, if the leader has taken a newer one
    /// before the reply came.
    pub(super) fn overtaken_snapshot(&mut self, leader: usize, follower: usize) {
        let timeline = self.timeline;
        let is_snapshot = |call: &&Call| {
            call.end == End::Answered && timeline.methods.texts[call.method].contains("Snapshot")
        };
        let call = self.calls_between(leader, follower).rfind(is_snapshot);
        if let Some(call) = call.filter(|it| self.newer_snapshot(it).is_some()) {
            self.exchange(Essential, call, &[Note::NewerSnapshot]);
        }
    }

    /// The end of the sender's snapshot when a call ends, if it has changed during the call.
    pub(super) fn newer_snapshot(&self, call: &Call) -> Option<u64> {
        let sender = usize::try_from(call.from).ok()?;
        let base_at = |t| Some(self.timeline.state_at(sender, t)?.state.base.index);
        let (sent, now) = (base_at(call.sent)?, base_at(call.ended?)?);
        (sent < now).then_some(now)
    }

    /// Proposes a step for a server that should have compacted its log by now. Either it has saved
    /// a newer snapshot, or another server has a snapshot of entries that this one has committed.
    pub(super) fn old_snapshot(&mut self, now: &'a State, running: &[&'a State]) {
        let (timeline, base, commit) = (self.timeline, now.state.base.index, now.state.commit);
        if self.erasure(now.lane).is_some() {
            return;
        }
        let Ok(since) = timeline.onset(now, |it| it.base.index) else { return };
        let saves =
            timeline.marks.iter().filter(|it| it.0 == now.lane as i64 && it.2 == Mark::Snapshot);
        let mut saves = saves.filter(|it| (since.t..=self.end).contains(&it.1));
        let is_overtaken =
            running.iter().any(|it| (base + 1..commit).contains(&it.state.base.index));
        // The first save may be that of the snapshot itself.
        let own_save = saves.next().filter(|it| it.1 > since.t);
        let has = if base > 0 {
            format!("has a snapshot up to {base}")
        } else {
            "has no snapshot".into()
        };
        if let Some(&(_, t, _, text)) = saves.next_back().or(own_save).filter(|_| now.has_indexes) {
            self.add(Essential, since.t, now.lane, &has);
            self.last_line(now.lane, t, "snapshot");
            let saved = &timeline.texts.texts[text];
            let text = format!("{saved}, but its log still begins after index {base}");
            self.add(Essential, t, now.lane, &text);
        } else if is_overtaken && since.t + SECOND <= self.end {
            let text = format!("{has}, and gets no newer one while it commits up to {commit}");
            self.add(Essential, since.t, now.lane, &text);
        }
    }
}
