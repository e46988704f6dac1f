//! Leaders: replicating and committing (Figure 2, Leaders; §5.3, §5.4.2).
//!
//! This file has the rules: what a leader does with a command, an answer and the time. `sending`
//! builds the requests, and lists when each of them leaves. `state` has what a leader remembers.

mod sending;
mod state;

use serde::{Deserialize, Serialize};

pub(super) use self::state::Leader;
use super::read::Reads;
use super::{Effects, Node, Role};
use crate::marks::Mark;
use crate::messages::AppendOutcome;
use crate::timing::{Rng, Time};
use crate::types::{Command, Entry, Index, ServerId};

/// The reason why a leader rejects a command. The command is not in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ProposeRejected {
    /// The number or the size of uncommitted entries has reached its limit.
    Overloaded,
    Transferring,
    /// The command begins like an entry with members.
    Reserved,
}

impl Node {
    /// Starts to lead (Figure 2, Leaders). The logs of the followers are unknown, and each follower
    /// gets a message from the new leader at once.
    pub(super) fn become_leader(&mut self, effects: &mut Effects) {
        self.become_member();
        let last = self.last().index;
        let mut leader = Leader {
            progress: Vec::new(),
            spread_at: Time::NEVER,
            pipeline_at: Time::NEVER,
            uncommitted_bytes: self.command_bytes(self.commit, last),
            quorum_check_at: Time::NEVER,
            reads: Reads::default(),
            transfer: None,
        };
        leader.follow(&self.config, self.members(), last, self.now);
        self.role = Role::Leader(leader);
        for peer in self.peers() {
            self.send_next(peer, effects);
        }
        self.advance_commit();
    }

    /// Appends a client's command to the log and begins to replicate it (Figure 2, Leaders; §5.3).
    pub(super) fn propose(&mut self, command: Command, effects: &mut Effects) {
        let Role::Leader(leader) = &self.role else { return };
        if leader.transfer.is_some() {
            effects.rejected = Some(ProposeRejected::Transferring);
            return;
        }
        if self.is_overloaded() {
            self.marks.insert(Mark::LeaderOverloaded);
            effects.rejected = Some(ProposeRejected::Overloaded);
            return;
        }
        let size = command.len();
        self.durable.append(Entry { term: self.term(), command });
        if let Role::Leader(leader) = &mut self.role {
            leader.uncommitted_bytes += size;
        }
        effects.proposed = Some(self.last());
        for peer in self.peers() {
            self.send_if_ready(peer, effects);
        }
        if self.members().voters.is_single() {
            self.advance_commit();
        }
    }

    /// Whether the uncommitted entries have reached a limit. Without a limit, a leader would fill
    /// its memory if it has lost its majority or is faster than the majority.
    ///
    /// The first command of a term is always accepted. Entries of earlier terms are committed only
    /// together with it (§5.4.2), and after a restart the whole log counts as uncommitted.
    fn is_overloaded(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        if self.last().term != self.term() {
            return false;
        }
        let entries = self.last().index.distance_from(self.commit);
        entries >= self.config.max_uncommitted_entries.max(1)
            || entries > 0 && leader.uncommitted_bytes >= self.config.max_uncommitted_bytes
    }

    /// Bytes of the commands after `after` up to `last`.
    fn command_bytes(&self, after: Index, last: Index) -> usize {
        let log = self.durable.log();
        (1..=last.distance_from(after))
            .filter_map(|i| log.entry(after + i))
            .map(|entry| entry.command.len())
            .sum()
    }

    /// Does what is due: stepping down without a majority, heartbeats (Figure 2, Leaders: idle
    /// periods), and the requests that have waited.
    pub(super) fn tick_leader(&mut self, effects: &mut Effects, rng: &mut dyn Rng) {
        let (now, members) = (self.now, self.members());
        if self.disk_is_stuck() {
            self.marks.insert(Mark::LeaderDiskStuck);
            return self.become_follower(self.term(), rng);
        }
        if let Role::Leader(leader) = &mut self.role
            && now >= leader.quorum_check_at
        {
            leader.quorum_check_at = leader.quorum_lost_at(&self.config, members);
            if now >= leader.quorum_check_at {
                self.marks.insert(Mark::LeaderLostQuorum);
                return self.become_follower(self.term(), rng);
            }
        }
        for peer in self.peers() {
            if self.progress_mut(peer).is_some_and(|progress| now >= progress.heartbeat_due) {
                self.send_heartbeat(peer, effects);
            }
        }
        self.go_on_with_reads(effects);
        self.go_on_with_transfer(effects);
        let Role::Leader(leader) = &mut self.role else { return };
        if self.now >= leader.pipeline_at {
            leader.pipeline_at = Time::NEVER;
            for peer in self.peers() {
                self.send_if_ready(peer, effects);
            }
        }
        let Role::Leader(leader) = &mut self.role else { return };
        if self.now >= leader.spread_at {
            leader.spread_at = Time::NEVER;
            self.spread_commit(effects);
        }
    }

    /// Handles the outcome of an AppendEntries that this leader sent in this term.
    pub(super) fn take_append_outcome(
        &mut self,
        from: ServerId,
        number: u64,
        prev: Index,
        last: Index,
        outcome: AppendOutcome,
        effects: &mut Effects,
    ) {
        let next_number = self.next_number;
        let hint = match outcome {
            AppendOutcome::Matched => return self.take_match(from, last, effects),
            AppendOutcome::TooShort { last } => {
                let Some(progress) = self.progress_mut(from) else { return };
                if progress.lost_entries(number, last, next_number) {
                    self.marks.insert(Mark::FollowerLostEntries);
                    return self.send_next(from, effects);
                }
                self.marks.insert(Mark::BackingUpTooShort);
                last.next()
            }
            AppendOutcome::Conflict { term, first } => {
                // If we have that term too, our last entry of it is where the logs may agree; if
                // not, none of the follower's entries of that term can stay.
                match self.durable.log().last_index_of(term) {
                    Some(known) => {
                        self.marks.insert(Mark::BackingUpKnownTerm);
                        known.next()
                    }
                    None => {
                        self.marks.insert(Mark::BackingUpUnknownTerm);
                        first
                    }
                }
            }
            AppendOutcome::StaleTerm => return,
        };
        let Some(progress) = self.progress_mut(from) else { return };
        if progress.heeds_rejection(number, prev) {
            progress.back_off(hint, prev, next_number);
            self.send_next(from, effects);
        } else {
            self.marks.insert(Mark::StaleRefusal);
            self.send_if_ready(from, effects);
        }
    }

    /// Records that a follower's log equals this one up to `index` (Figure 2, Leaders: success).
    pub(super) fn take_match(&mut self, from: ServerId, index: Index, effects: &mut Effects) {
        let Some(progress) = self.progress_mut(from) else { return };
        // Committed entries need no further copies.
        if progress.advance(index) && index > self.commit {
            self.advance_commit();
        }
        self.send_if_ready(from, effects);
        self.plan_spreading_commit();
        self.go_on_with_transfer(effects);
    }

    /// Handles a failed call. The request is repeated once immediately, and then with the
    /// heartbeats, so an unreachable server does not get a flood of calls.
    pub(super) fn take_lost_request(&mut self, from: ServerId, number: u64, effects: &mut Effects) {
        let (now, timing) = (self.now, self.config.timing);
        let Some(progress) = self.progress_mut(from) else { return };
        if !progress.give_up(number) {
            return; // a heartbeat, or something that was sent again since
        }
        progress.failures = progress.failures.saturating_add(1);
        if progress.is_ready(now, &timing) {
            self.send_next(from, effects);
        }
    }

    /// Commits the entries that a majority has, if the last of them belongs to this term (Figure 2,
    /// Leaders). Entries of earlier terms are never committed by counting copies (§5.4.2), because
    /// a server without them might still be elected (Figure 8).
    pub(super) fn advance_commit(&mut self) {
        let me = self.config.id;
        let last = self.durable_last();
        let Role::Leader(leader) = &self.role else { return };
        let matched = |id| match leader.follower(id) {
            Some(progress) => progress.counted(),
            None => {
                if id == me {
                    last
                } else {
                    Index::ZERO
                }
            }
        };
        let index = self.members().replicated(matched);
        if index <= self.commit {
            return;
        }
        let may_commit = self.term_at(index) == Some(self.term());
        if may_commit {
            let earlier = self.term_at(self.commit.next()) != Some(self.term());
            self.mark_if(earlier, Mark::CommitsEarlierTerms);
            let bytes = self.command_bytes(self.commit, index);
            self.commit = index;
            if let Role::Leader(leader) = &mut self.role {
                leader.uncommitted_bytes = leader.uncommitted_bytes.saturating_sub(bytes);
            }
            self.plan_spreading_commit();
        } else {
            self.marks.insert(Mark::CommitWaits);
        }
    }
}
