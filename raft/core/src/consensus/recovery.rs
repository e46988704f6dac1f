//! Recovery of a server whose disk was emptied. The paper assumes that disks keep everything that
//! was saved.
//!
//! Such a server has forgotten its term, votes and entries, but other servers rely on them. Its
//! vote could elect a server that lacks committed entries, and acknowledged writes would be lost.
//! So it neither votes nor starts elections until a leader has refilled it, and the leader does not
//! count its answers before that.
//!
//! **New or emptied?** A new server has an empty disk, too, and a new group must be able to elect a
//! leader. What distinguishes the two cases is the history of the group. A leader exists only if a
//! majority has voted, and a server saves its vote before it grants it:
//!
//! ```text
//!   Empty ── votes, no leader known so far ─▶ Voted ── follows a leader, or becomes one ─▶ Member
//!     │  └── hears a leader with an empty log ────────────────────────────────────────────▶  ▲
//!     └─ hears a leader with entries, or a candidate that is a member ─▶ Recovering ─ refilled ┘
//! ```
//!
//! A member rejects vote requests of a candidate that is not a member. Otherwise two servers
//! without entries could elect each other after one of them has lost its disk.
//!
//! **When is it refilled?** Three conditions must hold, as in Viewstamped Replication Revisited
//! (§4.3):
//!
//! 1. Its log equals the leader's, up to the last entry that the leader had when it sent the
//!    message.
//! 2. The leader is not deposed. The emptied server may have helped to elect a later leader and
//!    have forgotten it. So enough *other* servers must have answered the leader since it learned
//!    of the loss: at least one of every majority to which the emptied server can have belonged. If
//!    the members can change, the leader knows these majorities only after it has committed an entry
//!    of its term. Before that, all other members must have answered.
//! 3. The longest election timeout had passed since its start *before* the leader asked these other
//!    servers. Candidates for which it may have voted had then won or given up, so the answers show
//!    a winner. Earlier answers do not: among five servers, one can confirm the leader and then
//!    complete a candidate's majority, in which the forgotten vote counts.
//!
//! Messages from before the loss prove nothing. So the server chooses a random nonce when the
//! recovery begins and includes it in its answers. The leader returns the nonce once the second
//! condition holds. If the server has chosen the nonce before the timeout had passed, it changes
//! the nonce afterwards, and the leader asks the others again.
//!
//! **Limits.** A server that starts for the first time in a group with a history is treated like an
//! emptied one, because the two cannot be distinguished. If a majority loses its disks at once, its
//! entries are lost, and no server can detect it. In a group of three, the second condition needs
//! both other servers. A heartbeat that was sent before the group's first entry must not reach the
//! server after the loss, or it becomes a member at once. TCP delivers none to a new process.

use serde::{Deserialize, Serialize};

use super::{Effects, Node, Role};
use crate::marks::Mark;
use crate::messages::RequestVoteArgs;
use crate::timing::Rng;
use crate::types::{Index, ServerId};

/// The bit of a nonce that was chosen when the server's forgotten votes were too old to count.
const LATE: u64 = 1 << 63;

/// A server's knowledge about its own past in the group. Saved with term and vote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Past {
    /// It has neither voted nor heard from a leader. It is new, or its disk was emptied.
    #[default]
    Empty,
    /// It has voted but has never heard from a leader. The group may be new.
    Voted,
    /// It has followed a leader or has led.
    Member,
    /// Its disk was empty, but its group has a history. It does not vote until it is refilled.
    Recovering,
}

/// A change that an operator should know of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Recovery {
    /// This server has detected an empty disk in a group with a history. It does not vote from now
    /// on.
    Begun,
    /// A leader has refilled this server. It votes again.
    Ended {
        /// The last index of its log.
        last: Index,
    },
}

/// The leader's message to a recovering server that ends the recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Refill {
    /// From the server's answer.
    pub nonce: u64,
    /// The last index of the leader's log.
    pub last: Index,
}

impl Node {
    /// Whether votes depend on the past of the servers.
    fn checks_past(&self) -> bool {
        self.config.rules.recovery && (self.config.servers > 1 || self.config.members.is_some())
    }

    /// This server's knowledge about its past in the group.
    pub fn past(&self) -> Past {
        self.durable.past()
    }

    /// Whether this server has lost its disk and is not refilled yet.
    pub(super) fn is_recovering(&self) -> bool {
        self.checks_past() && self.past() == Past::Recovering
    }

    /// Whether the past of both servers allows a vote for the sender of `args`.
    pub(super) fn past_allows_vote(
        &mut self,
        args: &RequestVoteArgs,
        effects: &mut Effects,
    ) -> bool {
        if !self.checks_past() {
            return true;
        }
        if args.is_member && self.past() == Past::Empty {
            self.begin_recovery(effects);
        }
        let allows = match self.past() {
            Past::Empty | Past::Voted => true,
            Past::Member => args.is_member,
            Past::Recovering => false,
        };
        self.mark_if(!allows, Mark::VoteRefusedPast);
        allows
    }

    /// Records a message from a leader, whose existence proves that a majority has voted.
    /// `has_entries`: whether the leader's log has entries.
    pub(super) fn note_leader(
        &mut self,
        has_entries: bool,
        effects: &mut Effects,
        rng: &mut dyn Rng,
    ) {
        if !self.checks_past() {
            return;
        }
        match self.past() {
            Past::Empty if has_entries => self.begin_recovery(effects),
            Past::Empty | Past::Voted => self.durable.set_past(Past::Member),
            Past::Member | Past::Recovering => {}
        }
        if self.is_recovering() && self.nonce.is_none() {
            let late = if self.are_votes_old() { LATE } else { 0 };
            self.nonce = Some(rng.roll(1, LATE - 1) | late);
        }
    }

    /// Whether each election in which this server may have voted before its start is over.
    fn are_votes_old(&self) -> bool {
        self.now.since(self.started) >= self.config.timing.election_max
    }

    /// On a leader: the message that ends the recovery of a follower. `None` until enough other
    /// servers have answered since this leader learned of the loss.
    pub(super) fn refill_for(&self, peer: ServerId) -> Option<Refill> {
        let Role::Leader(leader) = &self.role else { return None };
        let follower = leader.follower(peer)?;
        let nonce = follower.recovering?;
        let has_answered = |id| match leader.follower(id) {
            Some(other) => id != peer && other.has_answered(follower.valid_from),
            None => id == self.config.id,
        };
        let (members, changed_at) = (self.members(), self.durable.members().changed_at());
        // The servers that have not answered could have elected another leader only as a majority.
        let confirmed = if self.config.members.is_none() || self.has_committed_in_term() {
            changed_at <= self.commit && !members.are_majority(|id| !has_answered(id))
        } else {
            // Another server may have members in its log that this leader does not know.
            changed_at <= self.commit
                && members.all().iter().all(|id| id == peer || has_answered(id))
        };
        confirmed.then(|| Refill { nonce, last: self.last().index })
    }

    /// Records that this server has heard from a leader, or leads itself.
    pub(super) fn become_member(&mut self) {
        if self.checks_past() {
            self.durable.set_past(Past::Member);
        }
    }

    pub(super) fn note_vote(&mut self) {
        if self.checks_past() && self.past() == Past::Empty {
            self.durable.set_past(Past::Voted);
        }
    }

    fn begin_recovery(&mut self, effects: &mut Effects) {
        self.marks.insert(Mark::RecoveryBegins);
        self.durable.set_past(Past::Recovering);
        effects.recovery = Some(Recovery::Begun);
    }

    /// Called when this server's log equals the leader's up to `checked`. Ends the recovery if all
    /// conditions hold.
    pub(super) fn maybe_end_recovery(
        &mut self,
        leader: ServerId,
        refill: Option<Refill>,
        checked: Index,
        effects: &mut Effects,
    ) {
        let Some(refill) = refill else { return };
        if !self.is_recovering()
            || Some(refill.nonce) != self.nonce
            || checked < refill.last
            || !self.are_votes_old()
        {
            return;
        }
        // Only now, because a new nonce makes the leader forget what it has in flight.
        if refill.nonce & LATE == 0 {
            self.nonce = Some(refill.nonce | LATE);
            return;
        }
        self.durable.set_past(Past::Member);
        // The server may have forgotten a vote in this term. A vote for the leader of the term is
        // safe.
        self.durable.vote(leader);
        self.nonce = None;
        self.marks.insert(Mark::RecoveryEnds);
        effects.recovery = Some(Recovery::Ended { last: refill.last });
    }
}
