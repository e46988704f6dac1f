//! Decides when a server that has lost its disk has recovered, and may vote again. Until then, the
//! leader does not count its replies.
//!
//! Three conditions must hold, as in Viewstamped Replication Revisited (§4.3):
//!
//! 1. The server has saved the leader's log, as it was when the leader sent the message. It saves
//!    its new state only afterwards, because a torn write can keep the header and lose entries.
//! 2. The leader has not been deposed. The server may have helped to elect a later leader and then
//!    forgotten it, so enough *other* servers must have replied to the leader since it learned of
//!    the loss: at least one from every majority that the server could have been part of. If the
//!    membership can change, the leader knows those majorities only once it has committed an entry
//!    of its own term. Until then, all other members must have replied.
//! 3. The maximum election timeout had passed since the server's start *before* the leader asked
//!    those other servers. By then, any candidate that it voted for has won or given up, so the
//!    replies reveal a winner. Earlier replies would not: in a group of five, a server can confirm
//!    the leader and afterwards complete a candidate's majority, which includes the forgotten vote.
//!
//! Messages from before the loss prove nothing, so the server marks its replies with a random
//! number, its *nonce*. The leader echoes the nonce in a [`Refill`], its permission to finish:
//!
//! ```text
//!   recovering server            leader                      other servers
//!   replies with a nonce ──────▶ learns of the loss
//!                                AppendEntries ────────────▶
//!                                condition 2 holds ◀──────── enough of them reply
//!   saves the log, and   ◀────── Refill with the nonce
//!   votes again
//! ```
//!
//! If the server has picked its nonce too early for condition 3, it changes the nonce instead of
//! finishing, which makes the leader repeat this exchange.

use super::{Recovery, Refill};
use crate::consensus::event::RequestNumber;
use crate::consensus::{Effects, Leader, Node, Role};
use crate::marks::cover;
use crate::timing::Rng;
use crate::types::{Index, ServerId};

/// The highest bit of a nonce is set if the nonce was chosen late enough for condition 3.
const LATE_BIT: u64 = 1 << 63;

impl Node {
    /// On a leader: the permission for `peer` to end its recovery. `None` if it is not recovering,
    /// or if condition 2 does not hold yet.
    pub(in crate::consensus) fn refill_for(&self, peer: ServerId) -> Option<Refill> {
        let Role::Leader(leader) = &self.role else { return None };
        let follower = leader.follower(peer)?;
        let nonce = follower.recovering?;

        let is_confirmed = others_confirm_leader(self, leader, peer, follower.valid_from);
        is_confirmed.then(|| Refill { nonce, last: self.last().index })
    }

    /// On a follower: ends the recovery if all conditions hold. Called after each successful
    /// AppendEntries, which shows that this server's log equals the leader's up to `matched`.
    pub(in crate::consensus) fn maybe_end_recovery(
        &mut self,
        leader: ServerId,
        refill: Option<Refill>,
        matched: Index,
        effects: &mut Effects,
    ) {
        if let Some(refill) = refill {
            handle_refill(self, refill, matched);
        }

        // Condition 1: the leader's log must be on the disk.
        let saved = self.durable.durable_last();
        let Some(last) = self.durable.recovers_at.take_if(|last| *last <= saved) else { return };

        self.join(leader);
        self.nonce = None;
        cover!(self, RecoveryEnds);
        effects.recovery = Some(Recovery::Ended { last });
    }
}

/// Picks the nonce with which a recovering server marks its replies.
pub(super) fn draw_nonce(node: &Node, rng: &mut dyn Rng) -> u64 {
    let nonce = rng.roll(1, LATE_BIT - 1);
    if forgotten_elections_are_over(node) { nonce | LATE_BIT } else { nonce }
}

/// Condition 2: whether enough servers other than the recovering `peer` have answered a request
/// with the sequence number `first_request` or a later one.
fn others_confirm_leader(
    node: &Node,
    leader: &Leader,
    peer: ServerId,
    first_request: RequestNumber,
) -> bool {
    let members_are_committed = node.durable.members().changed_at() <= node.commit;
    let has_answered = |id| match leader.follower(id) {
        Some(other) => id != peer && other.has_answered(first_request),
        None => id == node.config.id,
    };

    let members = node.members();
    let has_fixed_members = node.config.members.is_none();
    if has_fixed_members || node.has_committed_in_term() {
        // Those that have not answered could have elected another leader only as a majority.
        members_are_committed && !members.are_majority(|id| !has_answered(id))
    } else {
        // Another server may have members in its log that this leader does not know.
        members_are_committed && members.all().iter().all(|id| id == peer || has_answered(id))
    }
}

/// If the leader's permission is valid, records the index up to which the log must now be saved.
fn handle_refill(node: &mut Node, refill: Refill, matched: Index) {
    let is_for_this_recovery = Some(refill.nonce) == node.nonce;
    let has_whole_log = matched >= refill.last;
    if !is_for_this_recovery || !has_whole_log || !forgotten_elections_are_over(node) {
        return;
    }

    let asked_too_early = refill.nonce & LATE_BIT == 0;
    if asked_too_early {
        // Condition 3: make the leader ask the others again. The nonce is changed only now that
        // the log has arrived, because a new nonce makes the leader drop its requests in flight.
        node.nonce = Some(refill.nonce | LATE_BIT);
    } else {
        node.durable.recovers_at.get_or_insert(refill.last);
    }
}

/// Whether every election in which the server may have voted before it restarted is over.
fn forgotten_elections_are_over(node: &Node) -> bool {
    node.now.since(node.started) >= node.config.timing.election_max
}
