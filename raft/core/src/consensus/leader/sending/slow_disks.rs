//! Followers whose disks may be slow. Without [`tolerate_slow_disks`](Node::tolerate_slow_disks),
//! nothing in this file has any effect.
//!
//! A follower acknowledges entries only once it has saved them, which may take longer than an
//! election timeout. The leader must neither send them again meanwhile, nor conclude that it has
//! lost its majority. So it waits longer, and sends heartbeats whose replies need no save.

use crate::consensus::progress::Progress;
use crate::consensus::{Node, Role};
use crate::timing::Timing;
use crate::types::{Entry, Index, LogPosition, ServerId};

impl Node {
    /// The timeouts for requests to a follower. One that is up gets time to save the entries.
    pub(super) fn timing_for(&self, peer: ServerId) -> Timing {
        let timing = self.config.timing;
        let is_up = |follower: &Progress| self.now.since(follower.heard) < timing.election_max;
        let may_be_saving = self.slow_follower(peer).is_some_and(is_up);
        if may_be_saving { Timing { resend: timing.disk_patience, ..timing } } else { timing }
    }

    /// The last entry that a follower has acknowledged, if its disk may be what has kept it from
    /// replying lately. A heartbeat that refers to it is answered at once.
    ///
    /// This is never index 0, which would tell a server that has lost its disk that the group is
    /// new.
    pub(super) fn saved_by_slow_follower(&self, peer: ServerId) -> Option<LogPosition> {
        let follower = self.slow_follower(peer)?;

        // React after one heartbeat interval. Check-quorum allows for the next heartbeat's round
        // trip.
        let is_late = self.now.since(follower.heard) >= self.config.timing.heartbeat;
        if !is_late || follower.matched() == Index::ZERO {
            return None;
        }

        // A follower that is catching up is often behind the snapshot, among the retained entries.
        self.durable.log().sendable_after(follower.matched())
    }

    /// Whether a request with these entries replaces the next heartbeat. It cannot if its reply
    /// will wait for a slow disk.
    pub(super) fn serves_as_heartbeat(&self, peer: ServerId, entries: &[Entry]) -> bool {
        entries.is_empty() || self.saved_by_slow_follower(peer).is_none()
    }

    /// The progress of a follower, but only if this server leads a group whose disks may be slow.
    fn slow_follower(&self, peer: ServerId) -> Option<&Progress> {
        match &self.role {
            Role::Leader(leader) if self.durable.may_be_slow => leader.follower(peer),
            _ => None,
        }
    }
}
