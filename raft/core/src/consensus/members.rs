//! Membership changes (§6; dissertation §4).
//!
//! ```text
//!   learner ── has the log ──▶ voter ── is removed ──▶ (stops)
//!   gets entries, counts       votes, and counts
//!   towards no majority        towards majorities
//! ```
//!
//! The membership is stored in log entries. A server uses the latest such entry in its log, whether
//! or not it is committed. If a leader overwrites that entry, the previous membership applies
//! again.
//!
//! Voters are added or removed one at a time, so that every majority before a change overlaps every
//! majority after it. That alone is not safe, because leaders of different terms could each begin a
//! change. If one adds E to ABCD and the other adds F, then ABE and CDF are both majorities.
//!
//! A leader therefore changes the voters only after it has committed an entry of its own term, the
//! same condition as for reads (§8). From then on, no server with an older, competing change in its
//! log can be elected.
//!
//! A server replies to every candidate, because its own view of the membership may be out of date.
//! Candidates and leaders, however, count only the voters that they know. Pre-vote and check-quorum
//! keep a removed server from deposing the leader (§6, last paragraph).
//!
//! A group with fixed membership runs the same code, with a membership that never changes.
//!
//! This file contains the rules. `set` implements sets of servers and their majorities, `entry` the
//! format of a membership entry, and `history` the membership at each index.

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

/// Why a leader rejected a membership change. The membership is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeRejected {
    #[error("this server is not the leader: ask another one")]
    NotLeader,
    #[error("the membership of this group is fixed")]
    Fixed,
    /// The leader has not committed an entry of its own term yet. To commit one, propose the
    /// current membership again, which does not have to meet this condition.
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
    #[error("{id} does not have the whole log yet{}: try again later", describe_lag(*entries))]
    Behind { id: ServerId, entries: usize },
    /// Too few of the new voters are reachable to form a majority, so the group would stall.
    #[error("too few of the remaining voters can store entries: start them, or free disk space")]
    NoMajority,
    /// The leader is not accepting any entries at the moment.
    #[error("the leader is busy: try again")]
    Busy(ProposeRejected),
    #[error("{0} is out of range: a group can use at most {most} ids", most = Servers::MOST)]
    Id(ServerId),
}

/// The clause of [`ChangeRejected::Behind`] that says how far. A server that is still recovering
/// from a lost disk may lack no entries.
fn describe_lag(entries: usize) -> String {
    if entries == 0 { String::new() } else { format!(", it is {entries} entries behind") }
}

impl Node {
    /// The current membership: the latest one in the log, whether committed or not.
    #[inline]
    pub fn members(&self) -> Members {
        self.durable.members().latest()
    }

    /// The last membership entry at or before `index`, for [`Member::decode`]. `None` if the
    /// membership had not changed by then.
    pub fn members_entry(&self, index: Index) -> Option<&Command> {
        self.durable.members().entry_at(index)
    }

    /// Whether the entry at `index` is a membership entry rather than a command of the service.
    #[inline]
    pub fn is_change(&self, index: Index) -> bool {
        let members = self.durable.members();
        index > self.base().index
            && index <= members.changed_at()
            && self.entry(index).is_some_and(|entry| members.reserves(&entry.command))
    }

    /// The last index at or before `index` that is delivered to the service, which never sees
    /// membership entries.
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

    /// Asks this leader to change the membership to `to` (§6). Returns the position of the new
    /// entry, or an error. In both cases, the driver must carry out the effects.
    ///
    /// A change may add or remove at most one voter. The conditions for changing the voters do not
    /// apply to an entry that leaves them as they are.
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

    /// Appends the membership entry, which takes effect immediately.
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

        // Start replicating to the servers that have joined, and stop for those that have left.
        let position = self.last();
        if let Role::Leader(leader) = &mut self.role {
            leader.follow(&self.config, Members::of(to), position.index.prev(), self.now);
        }

        // A read may be waiting for servers that have just left, and whose replies will never
        // count. Check whether the replies so far are a majority of the new voters.
        self.finish_round(effects);
        Ok(position)
    }

    /// Checks whether [`change_members`](Node::change_members) would accept `to`, as of the last
    /// step. Changes nothing.
    ///
    /// # Errors
    /// The reason for a rejection, other than [`ChangeRejected::Busy`].
    pub fn check_change(&self, to: &[Member]) -> Result<(), ChangeRejected> {
        if !self.is_leader() {
            return Err(ChangeRejected::NotLeader);
        }
        if self.config.members.is_none() {
            return Err(ChangeRejected::Fixed);
        }
        if let Some(member) = to.iter().find(|member| member.id.get() >= Servers::MOST as usize) {
            return Err(ChangeRejected::Id(member.id));
        }

        let new_members = Members::of(to);
        let changed_voters = self.members().voters.differing(new_members.voters);
        let Some(voter) = changed_voters.iter().next() else { return Ok(()) };
        if changed_voters.len() > 1 {
            return Err(ChangeRejected::OneAtATime);
        }
        self.check_change_is_safe(voter)?;
        self.check_change_keeps_quorum(voter, new_members)
    }

    /// Checks that `voter` is not the leader itself, and that no other change can compete with this
    /// one: neither an earlier leader's, nor an uncommitted one of this leader.
    fn check_change_is_safe(&self, voter: ServerId) -> Result<(), ChangeRejected> {
        if voter == self.config.id {
            return Err(ChangeRejected::Leader);
        }
        if !self.has_committed_in_term() {
            return Err(ChangeRejected::NothingCommitted);
        }
        if self.durable.members().changed_at() > self.commit {
            return Err(ChangeRejected::InProgress);
        }
        Ok(())
    }

    /// Checks that the group can still commit entries once `voter` is added or removed.
    fn check_change_keeps_quorum(
        &self,
        voter: ServerId,
        new_members: Members,
    ) -> Result<(), ChangeRejected> {
        // A voter that lacks the log can raise the size of a majority without helping to form one.
        // So a new voter must be close enough to catch up with a single AppendEntries.
        if new_members.voters.contains(voter) {
            let peer =
                responsive_follower(self, voter).ok_or(ChangeRejected::Unreachable(voter))?;
            let lag = self.commit.distance_from(peer.matched());
            if peer.is_recovering() || lag > self.config.batch_entries {
                return Err(ChangeRejected::Behind { id: voter, entries: lag });
            }
        }

        let can_acknowledge = |id| {
            id == self.config.id
                || responsive_follower(self, id).is_some_and(|peer| !peer.is_recovering())
        };
        let has_quorum = new_members.are_majority(can_acknowledge);
        if has_quorum { Ok(()) } else { Err(ChangeRejected::NoMajority) }
    }
}

/// The progress of a follower of `node`, if it has replied within the maximum election timeout.
fn responsive_follower(node: &Node, id: ServerId) -> Option<&Progress> {
    let Role::Leader(leader) = &node.role else { return None };
    let peer = leader.follower(id)?;

    // A server that crashed while the group was idle has the whole log, and no request with
    // entries has timed out, so also check when it last replied.
    let has_replied = peer.has_ever_answered();
    let is_recent = node.now.since(peer.heard) < node.config.timing.election_max;
    (has_replied && is_recent && !peer.is_silent()).then_some(peer)
}
