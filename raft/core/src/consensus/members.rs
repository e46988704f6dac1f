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

use serde::{Deserialize, Serialize};

use super::leader::ProposeRejected;
use super::progress::Progress;
use super::quorum::{majority, replicated_on_majority};
use super::{Config, Effects, Node, Role};
use crate::timing::Time;
use crate::types::{Command, Index, LogPosition, ServerId};

/// The first bytes of an entry with members. The last byte is the version of the format.
const MARK: [u8; 16] = *b"\0raft members\xf5\x9e\x01";

/// A set of servers with ids below [`MOST`](Servers::MOST).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Servers(u128);

impl Servers {
    /// The number of ids.
    pub const MOST: u32 = u128::BITS;

    /// The servers 0 to `count - 1`.
    pub fn first(count: u32) -> Servers {
        Servers(u128::MAX.checked_shr(Servers::MOST.saturating_sub(count)).unwrap_or(0))
    }

    pub fn len(self) -> u32 {
        self.0.count_ones()
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether there is exactly one server. Cheaper than [`len`](Servers::len).
    #[inline]
    pub fn is_single(self) -> bool {
        self.0 != 0 && self.0 & (self.0 - 1) == 0
    }

    #[inline]
    pub fn contains(self, id: ServerId) -> bool {
        id.get() < Servers::MOST as usize && self.0 >> id.get() & 1 == 1
    }

    /// The servers in the order of their ids.
    #[inline]
    pub fn iter(self) -> impl Iterator<Item = ServerId> {
        // In halves, because a processor handles 64 bits at once.
        let (mut rest, mut upper, mut first) = (self.0 as u64, (self.0 >> 64) as u64, 0);
        std::iter::from_fn(move || {
            if rest == 0 {
                (rest, upper, first) = (upper, 0, 64);
            }
            let id = (rest != 0).then(|| ServerId::new(first + rest.trailing_zeros()));
            rest &= rest.wrapping_sub(1);
            id
        })
    }

    #[must_use]
    pub fn without(self, id: ServerId) -> Servers {
        Servers(self.0 & !Servers::from_iter([id]).0)
    }
}

impl FromIterator<ServerId> for Servers {
    /// Ids from [`MOST`](Servers::MOST) on are left out.
    fn from_iter<I: IntoIterator<Item = ServerId>>(ids: I) -> Servers {
        let bit = |id: ServerId| 1u128.checked_shl(id.get() as u32).unwrap_or(0);
        Servers(ids.into_iter().fold(0, |set, id| set | bit(id)))
    }
}

/// The members of a group. No server is in both sets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Members {
    /// The servers that vote and count towards majorities.
    pub voters: Servers,
    /// The servers that only receive entries.
    pub learners: Servers,
}

/// A server in the list that a log entry contains.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    pub id: ServerId,
    pub kind: MemberKind,
    /// For the driver, which finds the server by it. The core does not read it.
    pub address: String,
}

/// The part that a server has in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MemberKind {
    Voter,
    Learner,
    /// A former member. It stays in the list, so that nobody uses its id for another server.
    Removed,
}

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

impl Members {
    /// A group of the servers 0 to `count - 1`, which all vote.
    pub fn first(count: u32) -> Members {
        Members { voters: Servers::first(count), learners: Servers::default() }
    }

    pub fn all(self) -> Servers {
        Servers(self.voters.0 | self.learners.0)
    }

    /// Whether the servers that agree are a majority of the voters.
    #[inline]
    pub fn are_majority(self, agrees: impl Fn(ServerId) -> bool) -> bool {
        // One pass: counting the bits of a set takes as long as a pass.
        let count = |(all, agree), id| (all + 1, agree + usize::from(agrees(id)));
        let (all, agree) = self.voters.iter().fold((0, 0), count);
        agree >= majority(all)
    }

    /// The highest index that a majority of the voters has.
    pub(super) fn replicated(self, matched: impl Fn(ServerId) -> Index) -> Index {
        replicated_on_majority(self.voters.iter().map(matched))
    }

    /// The voters and learners in a list.
    pub fn of(list: &[Member]) -> Members {
        let of = |kind| list.iter().filter(move |it| it.kind == kind).map(|it| it.id).collect();
        Members { voters: of(MemberKind::Voter), learners: of(MemberKind::Learner) }
    }
}

impl Member {
    /// The log entry that makes these the members.
    pub fn encode(list: &[Member]) -> Command {
        let mut bytes = MARK.to_vec();
        for Member { id, kind, address } in list {
            bytes.extend_from_slice(&(id.get() as u32).to_le_bytes());
            bytes.push(*kind as u8);
            bytes.extend_from_slice(&(address.len() as u32).to_le_bytes());
            bytes.extend_from_slice(address.as_bytes());
        }
        bytes.into()
    }

    /// The members in a log entry. `None` if it is a command of the service.
    pub fn decode(command: &[u8]) -> Option<Vec<Member>> {
        let mut rest = command.strip_prefix(&MARK)?;
        let mut list = Vec::new();
        while let Some((id, tail)) = rest.split_first_chunk() {
            let (kind, tail) = tail.split_first()?;
            let (length, tail) = tail.split_first_chunk()?;
            let (address, tail) = tail.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            let kinds = [MemberKind::Voter, MemberKind::Learner, MemberKind::Removed];
            list.push(Member {
                id: ServerId::new(u32::from_le_bytes(*id)),
                kind: *kinds.get(usize::from(*kind))?,
                address: String::from_utf8(address.to_vec()).ok()?,
            });
            rest = tail;
        }
        rest.is_empty().then_some(list)
    }
}

/// The members by the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct History {
    first: Members,
    latest: Members,
    /// The entries with members, with their indexes: the last one in the snapshot, which counts with
    /// the last index of the snapshot, and all after it. `None` if the members are fixed.
    changes: Option<Vec<(Index, Command)>>,
}

impl History {
    pub(super) fn new(config: &Config) -> History {
        let first = config.members.unwrap_or_else(|| Members::first(config.servers));
        History { first, latest: first, changes: config.members.map(|_| Vec::new()) }
    }

    #[inline]
    pub(super) fn latest(&self) -> Members {
        self.latest
    }

    /// The index of the latest change; 0 if there was none.
    pub(super) fn changed_at(&self) -> Index {
        self.changes.iter().flatten().next_back().map_or(Index::ZERO, |(at, _)| *at)
    }

    /// The last entry with members up to `index`.
    pub(super) fn entry_at(&self, index: Index) -> Option<&Command> {
        let mut changes = self.changes.iter().flatten().rev();
        changes.find(|(at, _)| *at <= index).map(|(_, command)| command)
    }

    /// Whether a command of a service may not begin like this one.
    pub(super) fn reserves(&self, command: &Command) -> bool {
        self.changes.is_some() && command.starts_with(&MARK)
    }

    #[inline]
    pub(super) fn appended(&mut self, index: Index, command: &Command) {
        if self.reserves(command) {
            self.update(|changes| changes.push((index, command.clone())));
        }
    }

    pub(super) fn truncated_from(&mut self, index: Index) {
        if self.changed_at() >= index {
            self.update(|changes| changes.retain(|(at, _)| *at < index));
        }
    }

    /// A snapshot has replaced the log up to `last`. `entry` is the last entry with members that it
    /// includes. If `connected`, the log goes on after it.
    pub(super) fn rebased(&mut self, last: Index, entry: Option<&Command>, connected: bool) {
        self.update(|changes| {
            changes.retain(|(at, _)| connected && *at > last);
            changes.splice(..0, entry.map(|entry| (last, entry.clone())));
        });
    }

    fn update(&mut self, change: impl FnOnce(&mut Vec<(Index, Command)>)) {
        let Some(changes) = &mut self.changes else { return };
        change(changes);
        let list = changes.last().and_then(|(_, command)| Member::decode(command));
        self.latest = list.map_or(self.first, |list| Members::of(&list));
    }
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
        let changed = Servers(self.members().voters.0 ^ next.voters.0);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_contains_the_list() {
        let member = |id, kind, address: &str| Member {
            id: ServerId::new(id),
            kind,
            address: address.to_owned(),
        };
        let list = [
            member(0, MemberKind::Voter, "a:1"),
            member(300, MemberKind::Removed, ""),
            member(7, MemberKind::Learner, "b c\nd"),
        ];
        let entry = Member::encode(&list);
        assert_eq!(Member::decode(&entry), Some(list.to_vec()));
        for length in MARK.len() + 1..entry.len() {
            let cut = Member::decode(&entry[..length]);
            assert!(cut.is_none_or(|cut| cut.len() < list.len()), "{length}");
        }
        assert_eq!(Member::decode(b"x := 1"), None);
    }

    #[test]
    fn sets_have_up_to_128_ids() {
        for count in [0, 1, 3, 99, 127, 128] {
            let set = Servers::first(count);
            assert_eq!((set.len(), set.iter().count()), (count, count as usize));
            assert_eq!(set.iter().collect::<Servers>(), set);
        }
        assert!(!Servers::first(128).contains(ServerId::new(128)));
        assert!(Servers::from_iter([ServerId::new(128)]).is_empty());
    }
}
