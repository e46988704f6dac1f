//! The invariants of one server, checked after every step.
//!
//! These are the parts of the paper's Figure 3 that concern a single server; the tests check those
//! that span several. [`Node::check`] is cheap and runs after every step of a debug build.
//! [`Node::check_whole_log`] walks the log and is meant for tests.
//!
//! Most checks compare two [`View`]s, which summarize the server `before` and `after` the step. In
//! a view, `base` is the last entry that the snapshot covers, and `last` is the end of the log.

use super::{Effects, Member, Members, Node, Past, Recovery, Role, RoleKind, View};
use crate::messages::Request;
use crate::types::{Index, LogPosition, ServerId};

impl Node {
    /// Checks the state after a step that began in the state `before`. Panics if it is invalid.
    pub(super) fn check(&self, before: &View) {
        if !cfg!(debug_assertions) {
            return;
        }

        // Check monotonicity first: a value that has decreased may also fail the later checks,
        // whose messages would hide the cause.
        let after = self.view();
        check_nothing_decreased(before, &after);
        check_indexes_are_ordered(&after);
        if after.term == before.term {
            check_step_within_term(before, &after);
        }
        check_durable_state(self, &after);
        check_role(self);
        check_membership_entry_is_stored(self);
    }

    /// Checks the rules for lost disks. A server that started with an empty disk may have forgotten
    /// a vote, so it needs evidence that voting is safe, and a leader must not send it false
    /// evidence. `past` is what this server knew about its history before the step, whose changes
    /// have not been saved yet.
    pub(super) fn check_recovery(&self, before: &View, past: Past, effects: &Effects) {
        if !cfg!(debug_assertions) || !self.checks_past() {
            return;
        }
        check_vote_has_evidence(self, before, past, effects.recovery);
        check_heartbeats_show_history(self, effects);
    }

    /// Checks the whole log: terms never decrease from the base to the last entry, and never exceed
    /// the current term; the members are the latest in the snapshot and the log. Panics otherwise.
    pub fn check_whole_log(&self) {
        let mut last_term = self.base().term;
        for (index, entry) in self.entries() {
            assert!(
                entry.term >= last_term,
                "terms decrease at index {index} of {}: {:?}",
                self.id(),
                self.view()
            );
            last_term = entry.term;
        }
        assert!(last_term <= self.term(), "the log is ahead of the term: {:?}", self.view());

        if let Some(initial) = self.config.members {
            let stored = latest_stored_members(self).unwrap_or(initial);
            assert_eq!(
                self.members(),
                stored,
                "the members of {}, and those in its log",
                self.id()
            );
        }
    }
}

fn check_nothing_decreased(before: &View, after: &View) {
    assert!(after.term >= before.term, "the term decreased: {before:?} to {after:?}");
    assert!(after.commit >= before.commit, "the commit index decreased: {before:?} to {after:?}");
    assert!(
        after.applied >= before.applied,
        "the applied index decreased: {before:?} to {after:?}"
    );
    assert!(
        after.base.index >= before.base.index,
        "the snapshot index decreased: {before:?} to {after:?}"
    );
}

/// Checks that `base <= applied <= commit <= last`, and that no entry is from a future term.
fn check_indexes_are_ordered(after: &View) {
    assert!(
        after.base.index <= after.applied,
        "the snapshot includes unapplied entries: {after:?}"
    );
    assert!(after.applied <= after.commit, "an uncommitted entry was applied: {after:?}");
    assert!(after.commit <= after.last.index, "the commit index is beyond the log: {after:?}");
    assert!(after.last.term <= after.term, "the log is ahead of the term: {after:?}");
}

/// Checks what cannot change within a term: a vote, and the entries of a leader.
fn check_step_within_term(before: &View, after: &View) {
    assert!(
        before.voted_for.is_none() || after.voted_for == before.voted_for,
        "vote changes within a term (§5.2): {before:?} to {after:?}"
    );

    if before.role == RoleKind::Leader {
        // A leader that has lost its majority becomes a follower in its own term, with the same
        // log.
        let has_valid_role = matches!(after.role, RoleKind::Leader | RoleKind::Follower);
        assert!(
            has_valid_role && after.last.index >= before.last.index,
            "leader append-only (Figure 3): {before:?} to {after:?}"
        );
    }
}

/// Checks that the bookkeeping for the disk, the snapshot and the log agree with each other.
fn check_durable_state(node: &Node, after: &View) {
    let durable_last = node.durable.durable_last();
    assert!(
        durable_last <= after.last.index,
        "entries up to {durable_last} count as durable, but some were replaced: {after:?}"
    );
    assert!(node.durable.is_saved(), "a change was not handed out for saving: {after:?}");

    let end = node.snapshot().map_or(LogPosition::ZERO, |snapshot| snapshot.last);
    assert!(end == after.base, "the snapshot ends at {end} but the log begins after {after:?}");
}

/// Checks the state that belongs to the server's current role.
fn check_role(node: &Node) {
    let me = node.id();
    let voted_for_itself = node.voted_for() == Some(me);
    match &node.role {
        Role::Follower(follower) => assert!(follower.leader != Some(me), "{me} follows itself"),
        Role::Candidate(_) => {
            let is_pre_vote = node.role() == RoleKind::PreCandidate;
            assert!(is_pre_vote || voted_for_itself, "candidate {me} did not vote for itself");
        }
        Role::Leader(leader) => {
            assert!(voted_for_itself, "leader {me} did not vote for itself");
            assert!(node.members().voters.contains(me), "leader {me} is no voter");

            let last = node.last().index;
            for (peer, progress) in (0..).map(ServerId::new).zip(&leader.progress) {
                progress.check();
                let matched = progress.matched();
                assert!(matched <= last, "{peer}'s match index {matched} is beyond {last}");
            }
        }
    }
}

/// Checks that the entry which defines the current membership is still in the log or the snapshot
/// (§6).
fn check_membership_entry_is_stored(node: &Node) {
    if node.config.members.is_none() {
        return;
    }

    let index = node.durable.members().changed_at();
    let stored = if index > node.base().index {
        node.entry(index).map(|entry| &entry.command)
    } else {
        node.snapshot().and_then(|snapshot| snapshot.members.as_ref())
    };
    assert!(
        stored == node.members_entry(index),
        "{} has its members from entry {index}, which is in neither its log nor its snapshot",
        node.id()
    );
}

/// If the step has cast a vote, checks that the server knew that it had forgotten no earlier one.
fn check_vote_has_evidence(node: &Node, before: &View, past: Past, recovery: Option<Recovery>) {
    let Some(candidate) = node.voted_for() else { return };
    let is_old_vote = node.term() == before.term && before.voted_for == Some(candidate);
    if is_old_vote {
        return;
    }

    let me = node.id();
    let has_evidence = match (past, recovery) {
        // An established member still has its disk, and so remembers its votes.
        (Past::Member, _) => true,
        // A recovery ends with a vote for the leader, whose log must be on the disk by then.
        (_, Some(Recovery::Ended { last })) => last <= node.durable.durable_last(),
        (Past::Recovering, _) | (_, Some(Recovery::Begun)) => false,
        // A server that joins a group without entries spends its vote on the leader.
        (Past::Empty, _) => node.leader() == Some(candidate) && candidate != me,
        _ if candidate != me => true,
        // A non-member votes for itself only after a pre-vote, unless there is nobody to ask.
        _ => before.role == RoleKind::PreCandidate || node.members().voters.is_single(),
    };
    assert!(has_evidence, "recovery: {me} votes, but may have lost its disk: {before:?}");
}

/// Checks that a leader with entries sends no heartbeat for index 0 to a follower that has answered
/// it before. If that follower had lost its disk since, it would conclude that the group is new.
fn check_heartbeats_show_history(node: &Node, effects: &Effects) {
    let Role::Leader(leader) = &node.role else { return };
    if node.last().index == Index::ZERO {
        return;
    }

    for call in &effects.messages {
        let Request::Append(args) = &call.request else { continue };
        if args.prev.index == Index::ZERO && args.entries.is_empty() {
            let has_answered =
                leader.follower(call.to).is_some_and(|peer| peer.has_ever_answered());
            assert!(
                !has_answered,
                "recovery: {} has entries, but its heartbeat tells {} that the group is new",
                node.id(),
                call.to
            );
        }
    }
}

/// Searches the snapshot and the whole log for the last membership entry.
fn latest_stored_members(node: &Node) -> Option<Members> {
    let in_snapshot = node.snapshot().and_then(|snapshot| snapshot.members.as_ref());
    let in_log = node.entries().map(|(_, entry)| &entry.command);
    let lists = in_snapshot.into_iter().chain(in_log).filter_map(|command| Member::decode(command));
    lists.last().map(|list| Members::of(&list))
}
