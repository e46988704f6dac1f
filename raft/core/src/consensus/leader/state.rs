//! A leader's timers and the progress of each follower (Figure 2, "Volatile state on leaders").
//! This state is reinitialized after each election. A timer that is not running is `Time::NEVER`.
//!
//! The file also records who has replied, for two extensions of the paper:
//!
//! - With *check-quorum* (dissertation §6.2), a leader steps down if no majority has replied for
//!   the maximum election timeout, or for longer if slow disks may be saving its entries.
//! - A follower that has lost its disk is *recovering* until it has the log again, and counts
//!   towards no majority in the meantime.

use crate::consensus::event::RequestNumber;
use crate::consensus::progress::{Progress, RecoveryReport};
use crate::consensus::read::Reads;
use crate::consensus::transfer::Transfer;
use crate::consensus::{Config, Members, Node, Role, Servers};
use crate::timing::Time;
use crate::types::{Index, ServerId};

/// The state of a leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::consensus) struct Leader {
    /// Indexed by server id. The slots of servers that are not followers are unused.
    pub(in crate::consensus) progress: Vec<Progress>,
    /// When to send the commit index to followers that have not received it with another message.
    pub(super) spread_at: Time,
    /// Bytes of the commands after the commit index.
    pub(super) uncommitted_bytes: usize,
    /// When to send the entries that are being held back to pace the requests on a slow link.
    pub(super) pipeline_at: Time,
    /// When to check next that a majority is still replying (check-quorum). This is never later
    /// than the time at which the leader would have to step down.
    pub(super) quorum_check_at: Time,
    /// Until this time, a leader that has committed nothing in its term does not step down for lack
    /// of replies. It does not know which entries its followers have saved, so each reply may have
    /// to wait for a slow disk. With fast disks, the time has already passed at the election.
    pub(super) awaits_first_saves_until: Time,
    /// The reads that wait for a majority to confirm this leader.
    pub(in crate::consensus) reads: Reads,
    /// The leadership transfer in progress, if any.
    pub(in crate::consensus) transfer: Option<Transfer>,
}

impl Leader {
    /// The progress of another member.
    #[inline]
    pub(in crate::consensus) fn follower(&self, id: ServerId) -> Option<&Progress> {
        self.progress.get(id.get()).filter(|progress| progress.follows)
    }

    #[inline]
    pub(super) fn follower_mut(&mut self, id: ServerId) -> Option<&mut Progress> {
        self.progress.get_mut(id.get()).filter(|progress| progress.follows)
    }

    pub(in crate::consensus) fn followers(&self) -> impl Iterator<Item = &Progress> {
        self.progress.iter().filter(|progress| progress.follows)
    }

    /// Updates the set of followers to match the membership. Nothing is known yet about new ones,
    /// so their logs are assumed to end at `last`.
    pub(in crate::consensus) fn follow(
        &mut self,
        config: &Config,
        members: Members,
        last: Index,
        now: Time,
    ) {
        self.set_followers(members.all().without(config.id), last, now);
        self.quorum_check_at = self.quorum_lost_at(config, members);
    }

    fn set_followers(&mut self, followers: Servers, last: Index, now: Time) {
        let needed_slots = followers.iter().last().map_or(0, |id| id.get() + 1);
        if self.progress.len() < needed_slots {
            self.progress.resize(needed_slots, Progress::new(last, now));
        }

        // Reset the slot of each server that has joined or left.
        for (id, progress) in (0..).map(ServerId::new).zip(&mut self.progress) {
            let follows = followers.contains(id);
            if progress.follows != follows {
                *progress = Progress::new(last, now);
                progress.follows = follows;
            }
        }
    }

    /// The earliest time at which this leader has something to do.
    pub(in crate::consensus) fn wake_at(&self, config: &Config) -> Time {
        let next_timer = self
            .pipeline_at
            .min(self.spread_at)
            .min(self.reads.due(&config.timing))
            .min(self.quorum_check_at)
            .min(self.transfer.map_or(Time::NEVER, |transfer| transfer.until));
        self.followers().map(|progress| progress.heartbeat_due).fold(next_timer, Time::min)
    }

    /// The time at which this leader steps down, unless a majority answers before (check-quorum).
    pub(super) fn quorum_lost_at(&self, config: &Config, members: Members) -> Time {
        let is_majority_alone = members.are_majority(|id| id == config.id);
        if !config.rules.check_quorum || is_majority_alone {
            return Time::NEVER;
        }

        // Find the latest time since which a whole majority has replied. For example, if four
        // followers last replied at 10, 20, 30 and 40, the leader needs two of them, so that is 30.
        let has_quorum_since = |time: &Time| {
            members.are_majority(|id| id == config.id || self.has_heard_since(id, *time))
        };
        let reply_times = self.followers().map(|peer| peer.heard);
        let last_quorum = reply_times.filter(has_quorum_since).max();
        last_quorum.unwrap_or(Time::ZERO) + config.timing.election_max
    }

    /// Whether a follower has replied at `time` or later. A recovering one does not count.
    fn has_heard_since(&self, id: ServerId, time: Time) -> bool {
        self.follower(id).is_some_and(|peer| !peer.is_recovering() && peer.heard >= time)
    }

    /// Applies `shift` to every point in time except those of reads, for the model checker.
    pub(in crate::consensus) fn shift_times(&mut self, shift: impl Fn(&mut Time)) {
        shift(&mut self.spread_at);
        shift(&mut self.pipeline_at);
        shift(&mut self.quorum_check_at);
        shift(&mut self.awaits_first_saves_until);
        for progress in &mut self.progress {
            progress.shift_times(&shift);
        }
        if let Some(transfer) = &mut self.transfer {
            shift(&mut transfer.until);
            shift(&mut transfer.send_at);
        }
    }
}

impl Node {
    /// Records that a server has answered `request` in this term. So it is connected and accepts
    /// this leader.
    pub(in crate::consensus) fn note_contact(&mut self, from: ServerId, request: RequestNumber) {
        let now = self.now;
        if let Some(progress) = self.progress_mut(from) {
            progress.answered_at(request, now);
        }
    }

    /// Acts on the `nonce` in the reply to `request`, which only a recovering server sends. Returns
    /// whether the rest of the reply is still valid. One from before the loss of the disk is not.
    pub(in crate::consensus) fn note_recovering(
        &mut self,
        from: ServerId,
        request: RequestNumber,
        nonce: Option<u64>,
    ) -> bool {
        let Role::Leader(leader) = &mut self.role else { return false };
        let Some(progress) = leader.follower_mut(from) else { return false };

        let report = progress.recovery_report(request, nonce);
        match report {
            RecoveryReport::Outdated | RecoveryReport::Unchanged => {}
            RecoveryReport::Began { nonce } => {
                progress.recovering = Some(nonce);
                progress.start_over(self.next_number, self.now);
            }
            RecoveryReport::Ended => {
                // The follower's entries count towards a majority again.
                progress.recovering = None;
                self.advance_commit();
            }
        }
        report != RecoveryReport::Outdated
    }

    /// The progress of a follower. `None` if this server does not lead, or `peer` is no follower.
    pub(in crate::consensus) fn progress_mut(&mut self, peer: ServerId) -> Option<&mut Progress> {
        match &mut self.role {
            Role::Leader(leader) => leader.follower_mut(peer),
            _ => None,
        }
    }
}
