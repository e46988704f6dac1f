//! Leadership transfer (Ongaro's dissertation §3.10).
//!
//! ```text
//!   leader S0                         target S1                         others
//!   takes no more commands
//!   sends what S1 lacks ────────────▶ stores it
//!   TimeoutNow ─────────────────────▶ next term, own vote, no pre-vote
//!   votes for S1 ◀── RequestVote (transfer) ──────────────────────────▶ vote, although S0 is alive
//! ```
//!
//! The target's vote request says that the current leader asked for this election, so the other
//! servers consider it even though they have a live leader. If no server takes over within the
//! maximum election timeout, the leader resumes accepting commands. A target that has not won by
//! its own election timeout falls back to a pre-vote, like any other server.

use super::event::SentWhat;
use super::{Effects, Leader, Node, Role};
use crate::marks::cover;
use crate::messages::{Request, TimeoutNowArgs, VoteKind};
use crate::timing::{Rng, Time};
use crate::types::ServerId;

/// A transfer in progress. Only meaningful within the leader's term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Transfer {
    target: ServerId,
    /// The time at which this leader gives up the transfer and accepts commands again.
    pub(super) until: Time,
    /// When TimeoutNow may be sent, or sent again.
    pub(super) send_at: Time,
}

/// Why a leadership transfer was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum TransferRejected {
    /// This server is not the leader. Ask the leader instead.
    #[error("this server is not the leader: ask another one")]
    NotLeader,
    /// The target is the leader itself, or is not a voting member of the group.
    #[error("{0} is not another server of the group")]
    NotAPeer(ServerId),
    /// No other server is replying to this leader, so none could take over.
    #[error("the leader cannot reach any server that could take over: check the others")]
    NoTarget,
    /// A transfer to the given server is already in progress. Wait for it to finish.
    #[error("a leadership transfer to {0} is already in progress: wait for it to finish")]
    InProgress(ServerId),
}

impl Node {
    /// Starts a transfer to `to`, or to the server with the most complete log among those that have
    /// answered lately. Further requests for the same server have no effect.
    pub(super) fn transfer_leadership(&mut self, to: Option<ServerId>, effects: &mut Effects) {
        effects.transfer = Some(self.begin_transfer(to));
        self.go_on_with_transfer(effects);
    }

    /// Validates or chooses the target, and returns it.
    fn begin_transfer(&mut self, to: Option<ServerId>) -> Result<ServerId, TransferRejected> {
        let Role::Leader(leader) = &self.role else { return Err(TransferRejected::NotLeader) };
        let target = match to {
            Some(to) if self.other_voters().all(|voter| voter != to) => {
                return Err(TransferRejected::NotAPeer(to));
            }
            Some(to) => to,
            None => best_target(self, leader).ok_or(TransferRejected::NoTarget)?,
        };

        // A request joins the transfer in progress, unless it names another server.
        if let Some(ongoing) = leader.transfer {
            if to.is_some_and(|to| to != ongoing.target) {
                return Err(TransferRejected::InProgress(ongoing.target));
            }
            return Ok(ongoing.target);
        }

        if let Role::Leader(leader) = &mut self.role {
            let until = self.now + self.config.timing.election_max;
            leader.transfer = Some(Transfer { target, until, send_at: self.now });
        }
        Ok(target)
    }

    /// Sends TimeoutNow once the target has the whole log, and repeats it at the heartbeat
    /// interval. Abandons the transfer at its deadline.
    pub(super) fn go_on_with_transfer(&mut self, effects: &mut Effects) {
        let last = self.last().index;
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(transfer) = &mut leader.transfer else { return };
        if self.now >= transfer.until {
            leader.transfer = None;
            cover!(self, TransferAborted);
            return;
        }

        let target = transfer.target;
        let lacks_entries = leader.progress[target.get()].matched() < last;
        if self.now < transfer.send_at || lacks_entries {
            return;
        }

        transfer.send_at = self.now + self.config.timing.heartbeat;
        let args = TimeoutNowArgs { term: self.term(), leader: self.config.id };
        self.call(target, SentWhat::TimeoutNow, Request::TimeoutNow(args), effects);
    }

    /// Handles the leader's request to take over. This server starts an election at once. It skips
    /// the pre-vote, because the others would reject it while the leader is alive. A server
    /// that has never known a leader cannot skip it, and ignores the request.
    pub(super) fn take_over(&mut self, leader: ServerId, effects: &mut Effects, rng: &mut dyn Rng) {
        if self.hear_leader(leader, rng) && self.may_lead() && !self.needs_pre_vote() {
            cover!(self, TransferTaken);
            self.start_election(VoteKind::Transfer, effects, rng);
        }
    }

    /// The target of the leadership transfer in progress, if any (dissertation §3.10).
    pub fn transfer_target(&self) -> Option<ServerId> {
        let Role::Leader(leader) = &self.role else { return None };
        leader.transfer.map(|transfer| transfer.target)
    }
}

/// The voter that is likely to take over fastest, or `None` if none is able to.
fn best_target(node: &Node, leader: &Leader) -> Option<ServerId> {
    let can_take_over = |peer: &ServerId| {
        let progress = &leader.progress[peer.get()];
        !progress.is_silent() && !progress.is_recovering()
    };

    // A server that crashed while the group was idle has the whole log and does not count as
    // silent, so a recent reply ranks above a long log.
    let rank = |peer: &ServerId| {
        let progress = &leader.progress[peer.get()];
        let is_alive = node.now.since(progress.heard) < node.config.timing.election_min;
        (is_alive, progress.matched(), progress.heard)
    };

    node.other_voters().filter(can_take_over).max_by_key(rank)
}
