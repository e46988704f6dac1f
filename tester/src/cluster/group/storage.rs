//! Inspects and damages the disks of a group's servers.
//!
//! A disk belongs to one *incarnation* of a server, which lasts from one start to the next. The
//! next incarnation gets a copy of it.

use labrt::{Persister, TornWrite};

use super::Group;
use crate::fatal;

/// # Disks
impl Group {
    /// The persister that server `i` currently uses.
    pub fn persister(&self, i: usize) -> Persister {
        self.check_index(i);
        self.inner.servers.lock().incarnations[i].disk.persister.clone()
    }

    /// Erases the disk of server `i`, which must be down.
    #[track_caller]
    pub fn erase_disk(&self, i: usize) {
        self.check_index(i);
        let mut servers = self.inner.servers.lock();
        let incarnation = &mut servers.incarnations[i];
        if incarnation.is_running() {
            drop(servers);
            fatal!("{} is running: shut it down before you erase its disk", self.inner.names[i]);
        }
        incarnation.disk = incarnation.disk.emptied();
    }

    /// Crashes server `i` in its `nth` write from now on; `written` is the part of the write that
    /// reaches the disk. With `nth` 0, a planned crash is cancelled.
    pub(crate) fn crash_in_write(&self, i: usize, nth: u64, written: TornWrite) {
        let disk = self.inner.servers.lock().incarnations[i].disk.clone();
        disk.crash_in_write(nth, written);
    }

    /// The size of the largest saved Raft state in the group, in bytes.
    pub fn log_size(&self) -> usize {
        self.largest(Persister::raft_state_size)
    }

    /// The size of the largest saved snapshot in the group, in bytes.
    pub fn snapshot_size(&self) -> usize {
        self.largest(Persister::snapshot_size)
    }

    /// The largest `size` of any server's disk.
    fn largest(&self, size: impl Fn(&Persister) -> usize) -> usize {
        let servers = self.inner.servers.lock();
        servers.incarnations.iter().map(|server| size(&server.disk.persister)).max().unwrap_or(0)
    }

    /// Fails the test if a saved snapshot has more than `limit` bytes. The failure report shows
    /// whether the snapshots have kept growing.
    #[track_caller]
    pub fn check_snapshot_size(&self, limit: usize) {
        let size = self.snapshot_size();
        if size > limit {
            let facts = runner::Facts::default().about(runner::Topic::SnapshotSizes);
            facts.fatal(format!("snapshot too large ({size} > {limit})"));
        }
    }

    /// Whether a server has started from a snapshot, or has received one from its leader. Only then
    /// can a wrong snapshot explain a wrong answer.
    pub(crate) fn has_restored_snapshot(&self) -> bool {
        let servers = self.inner.servers.lock();
        servers.has_started_from_snapshot
            || servers.incarnations.iter().any(|server| server.node.has_received_snapshot())
    }
}
