//! What a server needs to know, and to set, if its disk can be slow or full.

use std::sync::atomic::Ordering;

use crate::driver::Raft;
use crate::driver::shared::DiskSpace;

impl Raft {
    /// Whether a snapshot is still being written to disk. The log is not compacted until that
    /// finishes, and taking another snapshot in the meantime would only use memory.
    pub fn saves_snapshot(&self) -> bool {
        self.shared.is_saving_snapshot.load(Ordering::Acquire)
    }

    /// Whether this follower dropped the latest entries or snapshot from its leader for lack of
    /// free disk space.
    pub fn lacks_room(&self) -> bool {
        let state = self.shared.state.lock();
        state.space_for_requests == DiskSpace::Lacking && !state.node.is_leader()
    }

    /// Lets the group elect and keep a leader although a write to a disk takes up to a second.
    /// Without this, writes must take less than about 100 ms. Call it on every server, after each
    /// start; real servers do. In exchange, a failed election may take up to
    /// [`disk_patience`](crate::timing::Timing::disk_patience) to be repeated, and a leader that is
    /// cut off with uncommitted entries steps down after two election timeouts instead of one.
    pub fn tolerate_slow_disks(&self) {
        self.shared.state.lock().node.tolerate_slow_disks();
    }
}
