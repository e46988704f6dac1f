//! The members of a group, and how they change (§6; dissertation §4).
//!
//! ```text
//!   learner ── has the log ──▶ voter ── is removed ──▶ (stops)
//!   gets entries, counts       votes, and counts
//!   towards no majority        towards majorities
//! ```
//!
//! The members are a log entry. A server uses the latest such entry in its log, whether the entry is
//! committed or not. If a leader replaces the entry, the members before it hold again.
//!
//! One voter comes or goes at a time, so each majority before a change shares a server with each
//! majority after it. That alone is not safe: two leaders of different terms could each begin a
//! change, and the majorities of their two groups need not share a server. So a leader changes the
//! voters only after it has committed an entry of its own term, which is also the condition for
//! reads (§8). After that, no server with an older change in its log can be elected.
//!
//! A server answers every candidate, because it may not know all members yet. The candidate and the
//! leader count only the voters that they know. Pre-votes and check-quorum keep a removed server
//! from deposing the leader (§6, last paragraph).
//!
//! If the members are fixed, the same code runs with a constant.
//!
//! This file has the rules. `set` has the sets and their majorities, `entry` the format of the
//! entry, and `history` the members at each index.

mod entry;
mod history;
mod set;

use serde::{Deserialize, Serialize};

pub use self::entry::{Member, MemberKind};
pub(super) use self::history::History;
pub use self::set::{Members, Servers};
use super::leader::ProposeRejected;
use super::progress::Progress;
use super::{Effects, Node, Role};
use crate::timing::Time;
use crate::types::{Command, Index, LogPosition, ServerId};

/// The reason why a leader does not change the members. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeRejected {
    #[error("this server is not the leader: ask another one")]
    NotLeader,
    #[error("the members of this group are fixed")]
    Fixed,
    /// Repeat the present members: the leader accepts such an entry at any time.
    #[error("the leader has committed nothing in its term yet: try again")]
    NothingCommitted,
    #[error("the last change is not committed yet: try again")]
    InProgress,
    #[error("add or remove one voter at a time")]
    OneAtATime,
    #[error("a leader cannot remove itself: transfer its leadership first")]
    Leader,
    #[error("{0} does not answer the leader: start it, and check its address")]
    Unreachable(ServerId),
    #[error("{id} does not have the whole log yet{}: try again later", missing(*entries))]
    Behind { id: ServerId, entries: usize },
    /// The change would stop the group.
    #[error("too few of the remaining voters store entries: start them, or give them room")]
    NoMajority,
    /// The leader accepts no entries at present.
    #[error("the leader is busy: try again")]
    Busy(ProposeRejected),
    #[error("{0} is not a possible id: a group has at most {most} in its life", most = Servers::MOST)]
    Id(ServerId),
}

fn missing(entries: usize) -> String {
    if entries == 0 { String::new() } else { format!(", it is {entries} entries behind") }
}

impl Node {
    /// The members in force: the latest in the log, committed or not.
    #[inline]
    pub fn members(&self) -> Members {
        self.durable.members().latest()
    }

    /// The last entry with members up to `index`, for [`Member::decode`]. `None` if there was no
    /// change.
    pub fn members_entry(&self, index: Index) -> Option<&Command> {
        self.durable.members().entry_at(index)
    }

    /// Whether the entry at `index` contains members, and no command of the service.
    #[inline]
    pub fn is_change(&self, index: Index) -> bool {
        let members = self.durable.members();
        index > self.base().index
            && index <= members.changed_at()
            && self.entry(index).is_some_and(|entry| members.reserves(&entry.command))
    }

    /// The last index up to `index` that the service receives. Entries with members are not for the
    /// service.
    pub fn last_delivered(&self, mut index: Index) -> Index {
        while self.is_change(index) {
            index = index.prev();
        }
        index
    }

    /// Whether this leader has committed an entry of its term. Only then does it know all committed
    /// entries (§8).
    pub(super) fn has_committed_in_term(&self) -> bool {
        self.term_at(self.commit) == Some(self.term())
    }

    /// Asks this leader to make `to` the members (§6). Returns the position of the entry, or an
    /// error. The effects must be applied in both cases.
    ///
    /// A change of voters adds or removes one. An entry with the same voters is accepted at any
    /// time.
    pub fn change_members(
        &mut self,
        now: Time,
        to: &[Member],
    ) -> (Effects, Result<LogPosition, ChangeRejected>) {
        self.now = self.now.max(now);
        let before = self.view();
        let mut effects = Effects::default();
        let outcome = self.begin_change(to, &mut effects);
        self.finish(before, &mut effects);
        (effects, outcome)
    }

    fn begin_change(
        &mut self,
        to: &[Member],
        effects: &mut Effects,
    ) -> Result<LogPosition, ChangeRejected> {
        self.check_change(to)?;
        self.propose(Member::encode(to), effects);
        if let Some(rejected) = effects.rejected {
            return Err(ChangeRejected::Busy(rejected));
        }
        let at = self.last();
        if let Role::Leader(leader) = &mut self.role {
            leader.follow(&self.config, Members::of(to), at.index.prev(), self.now);
        }
        // The servers for which a read waits may have left. No further answer would end its round.
        self.finish_round(effects);
        Ok(at)
    }

    /// Checks whether [`change_members`](Node::change_members) would accept `to`, as of the last
    /// step. Changes nothing.
    ///
    /// # Errors
    /// The reason for a rejection, other than [`ChangeRejected::Busy`].
    pub fn check_change(&self, to: &[Member]) -> Result<(), ChangeRejected> {
        let next = Members::of(to);
        if !self.is_leader() {
            return Err(ChangeRejected::NotLeader);
        }
        if self.config.members.is_none() {
            return Err(ChangeRejected::Fixed);
        }
        if let Some(member) = to.iter().find(|it| it.id.get() >= Servers::MOST as usize) {
            return Err(ChangeRejected::Id(member.id));
        }
        let changed = self.members().voters.differing(next.voters);
        changed.iter().next().map_or(Ok(()), |voter| self.may_change(voter, changed, next))
    }

    /// Whether this leader may add or remove `voter`.
    fn may_change(
        &self,
        voter: ServerId,
        changed: Servers,
        next: Members,
    ) -> Result<(), ChangeRejected> {
        if changed.len() > 1 {
            return Err(ChangeRejected::OneAtATime);
        }
        if voter == self.config.id {
            return Err(ChangeRejected::Leader);
        }
        if !self.has_committed_in_term() {
            return Err(ChangeRejected::NothingCommitted);
        }
        if self.durable.members().changed_at() > self.commit {
            return Err(ChangeRejected::InProgress);
        }
        let Role::Leader(leader) = &self.role else { return Err(ChangeRejected::NotLeader) };
        // A server that has died in a quiet time has the whole log, and is not silent.
        let is_alive = |peer: &&Progress| {
            let is_recent = self.now.since(peer.heard) < self.config.timing.election_max;
            peer.answered > 0 && !peer.is_silent() && is_recent
        };
        let answers = |id| leader.follower(id).filter(is_alive);
        if next.voters.contains(voter) {
            // A voter without the log makes majorities larger and does not help them.
            let peer = answers(voter).ok_or(ChangeRejected::Unreachable(voter))?;
            let entries = self.commit.distance_from(peer.matched());
            if peer.recovering.is_some() || entries > self.config.batch_entries {
                return Err(ChangeRejected::Behind { id: voter, entries });
            }
        }
        let counts = |id| answers(id).is_some_and(|peer| peer.recovering.is_none());
        match next.are_majority(|id| id == self.config.id || counts(id)) {
            true => Ok(()),
            false => Err(ChangeRejected::NoMajority),
        }
    }
}
