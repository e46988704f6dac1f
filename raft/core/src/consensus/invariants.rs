//! The invariants of one server, checked after every step.
//!
//! These are the parts of the paper's Figure 3 that concern a single server; the tests check those
//! that span several. [`Node::check`] is cheap and runs after every step of a debug build.
//! [`Node::check_whole_log`] walks the log and is meant for tests.

use super::{Member, Members, Node, Role, RoleKind, View};
use crate::types::ServerId;

impl Node {
    pub(super) fn check(&self, before: &View) {
        if !cfg!(debug_assertions) {
            return;
        }
        let now = self.view();
        // Check monotonicity first: a value that has decreased may also fail the comparisons below,
        // whose messages would hide the cause.
        assert!(now.term >= before.term, "the term decreased: {before:?} to {now:?}");
        assert!(now.commit >= before.commit, "the commit index decreased: {before:?} to {now:?}");
        assert!(
            now.applied >= before.applied,
            "the applied index decreased: {before:?} to {now:?}"
        );
        assert!(
            now.base.index >= before.base.index,
            "the snapshot index decreased: {before:?} to {now:?}"
        );

        assert!(now.base.index <= now.applied, "the snapshot includes unapplied entries: {now:?}");
        assert!(now.applied <= now.commit, "an uncommitted entry was applied: {now:?}");
        assert!(now.commit <= now.last.index, "the commit index is beyond the log: {now:?}");
        assert!(now.last.term <= now.term, "the log is ahead of the term: {now:?}");

        if now.term == before.term {
            assert!(
                before.voted_for.is_none() || now.voted_for == before.voted_for,
                "vote changes within a term (§5.2): {before:?} to {now:?}"
            );
            if before.role == RoleKind::Leader {
                // A leader that has lost its majority becomes a follower in its own term, with the
                // same log.
                let role = matches!(now.role, RoleKind::Leader | RoleKind::Follower);
                assert!(
                    role && now.last.index >= before.last.index,
                    "leader append-only (Figure 3): {before:?} to {now:?}"
                );
            }
        }
        let durable_last = self.durable.durable_last();
        assert!(
            durable_last <= now.last.index,
            "entries up to {durable_last} count as durable, but some were replaced: {now:?}"
        );
        assert!(self.durable.is_saved(), "a change was not handed out for saving: {now:?}");
        let base = self.snapshot().map_or_else(Default::default, |snapshot| snapshot.last);
        assert!(base == now.base, "the snapshot ends at {base} but the log begins after {now:?}");
        self.check_role();
        self.check_last_change();
    }

    /// Checks that the entry which defines the current membership is still in the log or the
    /// snapshot (§6).
    fn check_last_change(&self) {
        let at = self.durable.members().changed_at();
        let saved = match self.entry(at) {
            Some(entry) => Some(&entry.command),
            None if at > self.base().index => None,
            None => self.snapshot().and_then(|snapshot| snapshot.members.as_ref()),
        };
        assert!(
            self.config.members.is_none() || saved == self.members_entry(at),
            "{} has its members from entry {at}, which is in neither its log nor its snapshot",
            self.id()
        );
    }

    fn check_role(&self) {
        let me = self.id();
        match &self.role {
            Role::Follower(follower) => {
                assert!(follower.leader != Some(me), "{me} follows itself");
            }
            Role::Candidate(_) => {
                let voted = self.role() == RoleKind::PreCandidate || self.voted_for() == Some(me);
                assert!(voted, "candidate {me} did not vote for itself");
            }
            Role::Leader(leader) => {
                assert!(self.voted_for() == Some(me), "leader {me} did not vote for itself");
                assert!(self.members().voters.contains(me), "leader {me} is no voter");
                for (id, progress) in leader.progress.iter().enumerate() {
                    progress.check();
                    let (matched, last) = (progress.matched(), self.last().index);
                    let peer = ServerId::new(id as u32);
                    assert!(matched <= last, "{peer}'s match index {matched} is beyond {last}");
                }
            }
        }
    }

    /// Checks the whole log: terms never decrease from the base to the last entry, and never exceed
    /// the current term; the members are the latest in the snapshot and the log. Panics otherwise.
    pub fn check_whole_log(&self) {
        let mut before = self.base().term;
        for (index, entry) in self.entries() {
            assert!(
                entry.term >= before,
                "terms decrease at index {index} of {}: {:?}",
                self.id(),
                self.view()
            );
            before = entry.term;
        }
        assert!(before <= self.term(), "the log is ahead of the term: {:?}", self.view());
        if let Some(first) = self.config.members {
            let in_snapshot = self.snapshot().and_then(|snapshot| snapshot.members.as_ref());
            let commands = in_snapshot.into_iter().chain(self.entries().map(|(_, it)| &it.command));
            let latest = commands.filter_map(|command| Member::decode(command)).last();
            let saved = latest.map_or(first, |list| Members::of(&list));
            assert_eq!(self.members(), saved, "the members of {}, and those in its log", self.id());
        }
    }
}
