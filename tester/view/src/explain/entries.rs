//! Steps about one log index: who created, committed, replaced and lost entries there. They are
//! proposed for the *story* in a failure report, which keeps those of the greatest [`Weight`].
//!
//! The [`IndexHistory`] has every change at the index. Most are ordinary replication, which a story
//! sums up in the step of the commit:
//!
//! ```text
//! S0 has a                S0 appends entry 1 of T1: a
//! S1 has a          ──▶   S0 commits entry 1 of T1 as leader in T1, when 2 of 3 servers have it
//! S1 has nothing          S1 restarts without entry 1 of T1, which it had before
//! ```
//!
//! The *culprit* is the server on which a rule about this index has broken.

use std::collections::{BTreeMap, BTreeSet};

use super::Weight::{Background, Cause, Essential, Helpful, Suspect};
use super::elections::majority_of;
use super::{Draft, Weight};
use crate::logs::EntryId;
use crate::timeline::{IndexChange, IndexHistory, Lane, NotRecorded, ServerState};

/// The index that a broken rule is about, and what makes a change there important.
struct Dispute<'a> {
    history: IndexHistory<'a>,
    culprit: Lane,
    /// The entries that any server has committed at the index. Normally there is only one.
    committed: Vec<EntryId>,
    /// The entries that the culprit and the leader have there at the failure.
    final_entries: Vec<EntryId>,
}

/// A server has committed an entry.
struct Commit<'a> {
    /// The state in which it has done so.
    state: &'a ServerState,
    index: u64,
    entry: EntryId,
}

impl<'a> Draft<'a> {
    /// Adds the history of `index` among these servers, and their latest elections.
    pub(super) fn add_history_of_index(&mut self, servers: &[Lane], culprit: Lane, index: u64) {
        let timeline = self.timeline;
        let history = timeline.index_history(servers, index);
        let commits = self.first_commits(servers, &history);
        if commits.is_empty() {
            self.add_first_application(servers, index);
        }

        let leader = timeline.leader_at(servers, self.end).map(|leader| leader.lane);
        let parties = [culprit].into_iter().chain(leader);
        let dispute = Dispute {
            culprit,
            committed: commits.iter().map(|commit| commit.entry).collect(),
            final_entries: parties.filter_map(|lane| history.entry_at(lane, self.end)).collect(),
            history,
        };
        self.add_changes_at_index(&dispute);

        // Commits are added last, because a follower may append and commit at the same moment.
        for commit in &commits {
            self.add_first_commit(servers, commit, &dispute.history);
        }

        let weight = self.weight_of_last_election(servers, culprit, leader);
        self.add_latest_elections(servers, &[weight, Background]);
    }

    /// Adds the first commit of an entry. If the leader has committed it together with a later
    /// entry that only a minority had, that mistake is shown instead.
    fn add_first_commit(
        &mut self,
        servers: &[Lane],
        commit: &Commit<'a>,
        history: &IndexHistory<'_>,
    ) {
        let is_mistake_shown = self.try_add_minority_commit(servers, commit.state);
        if !is_mistake_shown && history.shows_creation_of(commit.entry) {
            self.add_commit(Essential, servers, commit, history);
        }
    }

    /// How much the last election matters, given the steps so far and the `leader` at the failure.
    fn weight_of_last_election(
        &self,
        servers: &[Lane],
        culprit: Lane,
        leader: Option<Lane>,
    ) -> Weight {
        let last_election = self.timeline.elections(servers, self.end).pop();
        if last_election.is_none_or(|elected| elected.time < self.start()) {
            Background
        } else if leader == Some(culprit) {
            Essential
        } else {
            // A follower's mistake has more to do with the leader's request than with its election.
            Helpful
        }
    }

    /// The first commit of each distinct entry at the index.
    fn first_commits(&self, servers: &[Lane], history: &IndexHistory<'_>) -> Vec<Commit<'a>> {
        let index = history.index;
        let mut commits: Vec<Commit> = Vec::new();
        for state in self.timeline.states_until(self.end) {
            let is_committed_in_log = state.base.index < index && index <= state.commit;
            if servers.contains(&state.lane)
                && is_committed_in_log
                && let Some(entry) = history.entry_at(state.lane, state.time)
                && commits.iter().all(|earlier| earlier.entry != entry)
            {
                commits.push(Commit { state, index, entry });
            }
        }
        commits
    }

    /// Adds the first server to apply an index. That stands in for the commit of a Raft that does
    /// not show its log.
    fn add_first_application(&mut self, servers: &[Lane], index: u64) {
        let mut samples = self.timeline.applied_indexes.iter();
        let first =
            samples.find(|applied| servers.contains(&applied.lane) && applied.value >= index);
        if let Some(first) = first
            && self.timeline.is_complete()
        {
            let action = format!("is the first server to apply index {index}");
            self.add_action(Essential, first.time, first.lane, &action);
        }
    }

    /// Adds the first appearance of each entry, and each time that a server has lost one.
    fn add_changes_at_index(&mut self, dispute: &Dispute<'_>) {
        let end = self.end;
        let mut seen: BTreeSet<EntryId> = BTreeSet::new();
        let mut held: BTreeMap<Lane, EntryId> = BTreeMap::new();
        for change in dispute.history.changes.iter().filter(|change| change.time <= end) {
            let previous = held.remove(&change.lane);
            if let Some(entry) = change.entry {
                if !seen.contains(&entry) {
                    self.add_creation(dispute, change, entry, &seen);
                }
                seen.insert(entry);
                held.insert(change.lane, entry);
            }

            if let Some(lost) = previous
                && previous != change.entry
            {
                self.add_loss(dispute, change, lost);
            }
        }
    }

    /// Adds the `change` with which an entry first appears, after these `earlier` entries.
    fn add_creation(
        &mut self,
        dispute: &Dispute<'_>,
        change: &IndexChange,
        entry: EntryId,
        earlier: &BTreeSet<EntryId>,
    ) {
        // The trace may have missed an entry that a server has appended just before a crash.
        let is_from_disk = change.time > 0 && change.time == self.last_start(change.lane);
        if is_from_disk || !dispute.history.shows_creation_of(entry) {
            return;
        }

        let logs = &self.timeline.logs;
        let index = dispute.history.index;
        let events::raft::Entry { term, command, .. } = &logs[entry];
        let action = if earlier.iter().any(|&other| logs[other].term == *term) {
            format!("appends a different entry {index} of T{term}: {command}")
        } else {
            format!("appends entry {index} of T{term}: {command}")
        };

        let matters = dispute.committed.contains(&entry) || dispute.final_entries.contains(&entry);
        let weight = if matters { Essential } else { Background };
        self.add_action(weight, change.time, change.lane, &action);
    }

    /// Adds the `change` with which a server has `lost` an entry.
    fn add_loss(&mut self, dispute: &Dispute<'_>, change: &IndexChange, lost: EntryId) {
        let logs = &self.timeline.logs;
        let index = dispute.history.index;
        let term = logs[lost].term;
        let is_restart = self.timeline.is_read_from_disk(change.lane, change.time);
        let action = if is_restart {
            self.shown_restarts.push((change.lane, change.time));
            format!("restarts without entry {index} of T{term}, which it had before")
        } else if let Some(new) = change.entry {
            format!("replaces entry {index} of T{term} with an entry of T{}", logs[new].term)
        } else {
            format!("removes entry {index} of T{term} from its log")
        };

        // This is never a cause, because a correct server may lose an entry that it has not
        // acknowledged yet.
        let weight = if dispute.committed.contains(&lost) {
            if is_restart { Suspect } else { Essential }
        } else if change.lane == dispute.culprit {
            Helpful
        } else {
            Background
        };

        // A new entry in its place explains a loss by itself.
        if !is_restart && change.entry.is_none() {
            self.add_cutting_request(weight, change.lane, change.time);
        }
        self.add_action(weight, change.time, change.lane, &action);
    }

    /// Adds a server's last commit up to `state`, if it has made that commit as leader when only a
    /// minority had the entry. Returns whether it has added the commit.
    pub(super) fn try_add_minority_commit(
        &mut self,
        servers: &[Lane],
        state: &'a ServerState,
    ) -> bool {
        let timeline = self.timeline;
        let history = timeline.index_history(servers, state.commit);
        let Some(commit) = self.find_minority_commit(servers, state, &history) else {
            return false;
        };

        // After a change of members, a minority of the servers may be a majority of the voters.
        let weight = match timeline.are_all_voters(servers, commit.state.time) {
            Ok(true) => Cause,
            Err(NotRecorded) if self.tests_raft_alone() => Suspect,
            Ok(false) | Err(NotRecorded) => return false,
        };

        // Either the last message claims too much, or the leader counts it wrongly.
        self.add_trigger(state.lane, commit.state.time);
        self.add_commit(weight, servers, &commit, &history);
        self.log_group = timeline.group_of(state.lane);
        self.log_index = Some(commit.index);
        true
    }

    /// The commit with which a server has reached the commit index of `latest`, if the trace proves
    /// that it was the leader then, and that no majority had ever held the entry.
    fn find_minority_commit(
        &self,
        servers: &[Lane],
        latest: &'a ServerState,
        history: &IndexHistory<'_>,
    ) -> Option<Commit<'a>> {
        let state = self.timeline.last_change(latest, |state| state.commit).ok()?;
        let entry = history.entry_at(state.lane, state.time)?;
        let holders = history.holders(entry, state.time).ok()?;

        // A server may have acknowledged the entry, and lost its disk afterwards.
        let earlier = history.changes.iter().filter(|change| change.time <= state.time);
        let ever_held: BTreeSet<Lane> = earlier
            .filter(|change| change.entry == Some(entry))
            .map(|change| change.lane)
            .chain(holders)
            .collect();

        let is_minority = ever_held.len() < majority_of(servers);
        (state.is_leader() && is_minority).then_some(Commit { state, index: history.index, entry })
    }

    /// Adds a commit, with the servers that had the entry at that moment if the trace shows them.
    fn add_commit(
        &mut self,
        weight: Weight,
        servers: &[Lane],
        commit: &Commit<'_>,
        history: &IndexHistory<'_>,
    ) {
        let &Commit { state, index, entry } = commit;
        let mut action = format!(
            "commits entry {index} of T{} as {} in T{}",
            self.timeline.logs[entry].term,
            state.role.word(),
            state.term
        );

        if let Ok(holders) = history.holders(entry, state.time) {
            let names: Vec<String> = holders.iter().map(|&lane| self.timeline.name(lane)).collect();
            action += &format!(", when {} of {} servers have it", holders.len(), servers.len());
            action += &format!(" ({})", names.join(", "));
        }
        self.add_action(weight, state.time, state.lane, &action);
    }
}
