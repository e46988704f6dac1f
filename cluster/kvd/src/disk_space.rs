//! Free disk space, and which writes a leader accepts.
//!
//! **A write needs space on the leader's disk and on a majority of the disks**: for the log until
//! the next snapshot, and for that snapshot in addition to the last one. Otherwise the leader
//! accepts only deletes, for as long as those can be logged. If only its own disk is full, it
//! transfers its leadership.
//!
//! A disk's [`capacity`] is the size to which it lets the store grow. Each server measures its own,
//! and the leader collects them into the limit against which the router checks writes.

mod cluster;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;

use daemon::config::Config;
use labrt::{Instant, Persister};
use log::warn;

use crate::router::Router;
use crate::service::Service;
use crate::store::{Bytes, Keys, Op, Txn};
use cluster::ClusterDisks;

/// The shortest time between two warnings about a full disk.
const WARNING_INTERVAL: Duration = Duration::from_mins(10);

/// The size in bytes to which the store may grow on a disk that holds its last `snapshot` and has
/// `free` bytes left. It is at least 1, because 0 stands for a server that does not reply.
///
/// There are two limits. The next snapshot must fit on the disk together with the last one, and the
/// snapshot after that must fit together with the next. The second limit stays the same however far
/// the server lags behind. Each keeps a margin of an eighth.
fn capacity(free: u64, snapshot: u64) -> u64 {
    let next_snapshot_limit = free - free / 8;
    // Solving `size = 7/8 * (total - size)` gives `size = 7/15 * total`.
    let lasting_limit = free.saturating_add(snapshot) / 15 * 7;
    next_snapshot_limit.min(lasting_limit).max(1)
}

/// Watches the disks. A server whose disk is full pauses its writes, and once a majority has, not
/// even deletes can be committed. So the leader restricts writes to deletes before that.
#[derive(Debug)]
pub(crate) struct DiskMonitor {
    persister: Persister,
    /// The data directory, or `None` if everything is in memory.
    data_dir: Option<PathBuf>,
    /// The size of the log at which a snapshot is taken.
    log_bytes: usize,
    /// The largest size of the store since the disk became full, or since the last snapshot that
    /// was taken to free space.
    peak_bytes: u64,
    warned_at: Option<Instant>,
    cluster: ClusterDisks,
}

impl DiskMonitor {
    pub(crate) fn new(config: &Config, persister: Persister) -> DiskMonitor {
        DiskMonitor {
            persister,
            data_dir: config.data.clone(),
            log_bytes: config.log_bytes,
            peak_bytes: 0,
            warned_at: None,
            cluster: ClusterDisks::default(),
        }
    }

    /// Measures the disks, and restricts writes to deletes while one lacks space for the next
    /// snapshot and for the log up to it.
    pub(crate) fn poll(&mut self, service: &Service) {
        let Service { router, stats, .. } = service;
        let rsm = router.rsm();
        // This also keeps the summary fresh for the event loop.
        let store_bytes = router.await_summary().bytes;
        let free_bytes = self.free_bytes();
        let capacity = self.own_capacity(free_bytes);

        // Publish the results, for the leader and for this server's router.
        router.space.set_capacity(capacity);
        if self.data_dir.is_some() {
            let limit = self.cluster.poll(service, store_bytes, capacity);
            *router.space.limit.lock() = Some(limit);
        }

        // If this server's own disk is full, tell the operator and try to reclaim space.
        let is_full = store_bytes >= capacity || rsm.raft().lacks_room();
        let was_full = stats.is_full.swap(is_full, Ordering::Relaxed);
        if is_full {
            self.warn_rate_limited();
        }
        if is_full || was_full {
            self.snapshot_if_shrunk(router, store_bytes, free_bytes);
        } else {
            self.peak_bytes = store_bytes;
        }
    }

    /// The [`capacity`] of this server's disk, after setting space aside for the log.
    fn own_capacity(&self, free_bytes: u64) -> u64 {
        let snapshot_bytes = self.persister.snapshot_size() as u64;
        capacity(free_bytes.saturating_sub(self.expected_log_growth()), snapshot_bytes)
    }

    /// The free bytes that a snapshot could use. That is 0 if no file can be created, for example
    /// because the disk is out of inodes, and unlimited if there is no data directory to measure.
    fn free_bytes(&self) -> u64 {
        let dir = self.data_dir.as_deref().and_then(|dir| labrt::files::open(dir).ok());
        let can_create_file = self.persister.has_room(0);
        if can_create_file { dir.map_or(u64::MAX, |dir| dir.free_bytes()) } else { 0 }
    }

    /// The bytes by which the log may grow before the next snapshot, with a margin of a quarter.
    fn expected_log_growth(&self) -> u64 {
        let log =
            self.log_bytes.saturating_sub(self.persister.raft_state_size()) + self.log_bytes / 4;
        log as u64
    }

    fn warn_rate_limited(&mut self) {
        if self.warned_at.is_none_or(|time| time.elapsed() > WARNING_INTERVAL) {
            self.warned_at = Some(labrt::now());
            warn!(target: "kvd", "the disk is nearly full: delete keys, or free some disk space");
        }
    }

    /// Deleted keys still occupy the last snapshot. So on a full disk, take a new one once the
    /// store has shrunk noticeably, provided that it fits.
    fn snapshot_if_shrunk(&mut self, router: &Router, store_bytes: u64, free_bytes: u64) {
        self.peak_bytes = self.peak_bytes.max(store_bytes);
        let has_shrunk_by_an_eighth = store_bytes < self.peak_bytes - self.peak_bytes / 8;
        if store_bytes < free_bytes && has_shrunk_by_an_eighth {
            self.peak_bytes = store_bytes;
            router.rsm().take_snapshot();
            // The snapshot is taken at the next entry, so submit a delete that deletes nothing.
            let nothing = Keys::Span(Bytes::default(), Bytes::default());
            router.anywhere(Txn::of(Op::Delete(nothing)), Box::new(|_| ()));
        }
    }

    /// The servers that should take over the leadership because this disk is full, with their
    /// capacities. See [`daemon::host::Running::successors`].
    pub(crate) fn successors(&self, service: &Service) -> BTreeMap<u32, u64> {
        if !service.stats.is_full.load(Ordering::Relaxed) {
            return BTreeMap::new();
        }
        self.cluster.servers_with_space_for(service.router.summary().bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A lagging server has a smaller snapshot, and so more free disk space. It must not report a
    /// larger capacity than it will have once it has caught up.
    #[test]
    fn capacity_does_not_shrink_while_the_snapshot_catches_up() {
        const DISK: u64 = 15_000;
        for snapshot in [0, 3000, 7000] {
            assert_eq!(capacity(DISK - snapshot, snapshot), 7000, "with a snapshot of {snapshot}");
        }
        assert_eq!(capacity(DISK - 11_000, 11_000), 3500, "the next snapshot must fit");
        assert_eq!(capacity(0, 11_000), 1);
    }
}
