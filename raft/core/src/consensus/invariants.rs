//! The invariants of one server, checked after every step.
//!
//! These are the parts of the paper's Figure 3 that concern a single server; the tests check those
//! that span several. [`Node::check`] is cheap and runs after every step of a debug build.
//! [`Node::check_whole_log`] walks the log and is meant for tests.

use super::{Effects, Member, Members, Node, Past, Recovery, Role, RoleKind, View};
use crate::messages::Request;
use crate::types::{Index, ServerId};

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

    /// Checks the invariant of `recovery` on a step that began in the state `past` and is not saved
    /// yet: this server votes only with evidence, and sends no false evidence to others.
    pub(super) fn check_recovery(&self, before: &View, past: Past, effects: &Effects) {
        if !cfg!(debug_assertions) || !self.checks_past() {
            return;
        }
        let (me, vote, saved) = (self.id(), self.voted_for(), self.durable.durable_last());
        if vote.is_some() && (self.term(), vote) != (before.term, before.voted_for) {
            let has_evidence = match (past, effects.recovery) {
                (Past::Member, _) => true,
                (_, Some(Recovery::Ended { last })) => last <= saved,
                (Past::Recovering, _) | (_, Some(Recovery::Begun)) => false,
                _ if vote != Some(me) => true,
                _ => before.role == RoleKind::PreCandidate || self.members().voters.is_single(),
            };
            assert!(has_evidence, "recovery: {me} votes, but may have lost its disk: {before:?}");
        }
        let Role::Leader(leader) = &self.role else { return };
        for call in effects.messages.iter().filter(|_| self.last().index > Index::ZERO) {
            let Request::Append(args) = &call.request else { continue };
            let looks_new = args.prev.index == Index::ZERO && args.entries.is_empty();
            assert!(
                !looks_new || leader.follower(call.to).is_none_or(|it| it.answered == 0),
                "recovery: {me} has entries, but its heartbeat tells {} that the group is new",
                call.to
            );
        }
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
