//! Lets a running server try again after a bootstrap that did not complete.
//!
//! Servers that start together can accept different offers to bootstrap a cluster. For example,
//! server 3 accepts the offer of server 2, which then crashes, forgets it, and bootstraps with
//! server 1 instead. Server 3 is left in a cluster that will never have a majority.
//!
//! When a handshake reveals this, it sets `must_start_over`, and no peer is admitted from then on.
//! If Raft has not used the data directory yet, the server can then leave its cluster and join the
//! other one, without a restart.

use std::sync::atomic::Ordering;

use raft::Raft;

use super::disk::DiskSummary;
use super::{CONTACT_WINDOW, Identity};

impl Identity {
    /// Records that the program will call [`start_over_if_due`](Identity::start_over_if_due).
    pub(crate) fn allow_starting_over(&self) {
        self.can_start_over.store(true, Ordering::Relaxed);
    }

    /// Makes the directory new again after a failed bootstrap. Call it several times a second.
    pub(crate) fn start_over_if_due(&self, raft: &Raft, endpoint: &wire::Endpoint) {
        self.allow_starting_over();
        if !self.handshakes.lock().must_start_over {
            return;
        }

        // Nobody is admitted any more, so Raft hears from no other server after this.
        endpoint.disconnect_servers();
        self.leave_cluster(raft);
    }

    /// Forgets the failed cluster. If Raft is still saving something, a later call must try again.
    fn leave_cluster(&self, raft: &Raft) {
        let in_memory = raft.inspect(|node| (node.term().get(), node.last().index.get()));
        let mut stored = self.stored.lock();
        let disk = DiskSummary::of(&self.persister);
        if in_memory != (disk.term, disk.last) {
            return;
        }

        let mut handshakes = self.handshakes.lock();
        handshakes.must_start_over = false;
        // If Raft has used the directory after all, the rules decide again at the next handshake.
        if stored.is_unused(disk) {
            stored.prepare_start(disk);
            handshakes.admitted.clear();
            handshakes.quiet_until = labrt::now() + CONTACT_WINDOW;
            // Otherwise peers would take the next handshakes for old ones that were delayed.
            self.process.store(labrt::random_u64(), Ordering::Relaxed);
        }
        drop((stored, handshakes));
        self.save();
    }
}
