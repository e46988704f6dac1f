//! Free disk space, and which writes a leader accepts.
//!
//! **A write needs space on the leader's disk and on a majority of the disks**: for the log until
//! the next snapshot, and for that snapshot in addition to the last one. Otherwise the leader
//! accepts only deletes, for as long as those can be logged. If only its own disk is full, it
//! transfers its leadership.
//!
//! A disk's [`capacity`] is the size to which it lets the store grow. Each server measures its own,
//! and the leader collects them into the [`Limit`] against which the router checks writes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use daemon::config::Config;
use daemon::group::Role;
use labrpc::CallError;
use labrt::{Instant, Mutex, Persister};
use log::warn;
use raft::Index;

use crate::limit::{AskCapacity, Limit};
use crate::router::{Leader, Router};
use crate::service::Service;
use crate::store::{Bytes, Keys, Op, Store, Txn};

/// The shortest time between two warnings about a full disk.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// The interval at which a leader asks the other servers for their free space. If a disk may soon
/// be full, it asks at every poll.
const ASK_INTERVAL: Duration = Duration::from_millis(500);

/// An entry that is not committed after this time is assumed to be waiting for disk space.
const STUCK_AFTER: Duration = Duration::from_secs(1);

/// Stands in for the capacity of a server that does not reply, and so cannot store anything.
const NO_REPLY: u64 = 0;

/// Stands in for a capacity that is not known, and so must not restrict writes.
const UNKNOWN_CAPACITY: u64 = u64::MAX;

/// The size in bytes to which the store may grow on a disk that holds its last `snapshot` and has
/// `free` bytes left. It is at least 1, to differ from [`NO_REPLY`].
///
/// There are two limits. The next snapshot must fit on the disk together with the last one, and the
/// snapshot after that must fit together with the next. The second limit stays the same however far
/// the server lags behind. Each keeps a margin of an eighth.
fn capacity(free: u64, snapshot: u64) -> u64 {
    let next_snapshot_limit = free - free / 8;
    // A store may take 7/8 of what another of its size leaves free, which is 7/15 of the whole.
    let lasting_limit = free.saturating_add(snapshot) / 15 * 7;
    next_snapshot_limit.min(lasting_limit).max(1)
}

/// Watches the disks. A server whose disk is full pauses its writes, and once a majority has, not
/// even deletes can be committed. So the leader restricts writes to deletes before that.
#[derive(Debug)]
pub(crate) struct Disks {
    disk: Persister,
    /// The data directory, or `None` if everything is in memory.
    data: Option<PathBuf>,
    /// The size of the log at which a snapshot is taken.
    log_bytes: usize,
    /// The largest size of the store since the disk became full, or since the last snapshot that
    /// was taken to free space.
    peak_bytes: u64,
    warned_at: Option<Instant>,
    asked_at: Option<Instant>,
    /// Whether the store has reached half of its limit.
    may_fill_soon: bool,
    /// The latest capacity that each other server has reported to this leader, by index.
    others: Arc<Mutex<BTreeMap<usize, u64>>>,
    /// Only a leader tracks this.
    commit: Option<CommitProgress>,
}

/// The commit index, and since when it has not advanced although the log has later entries.
#[derive(Clone, Copy, Debug)]
struct CommitProgress {
    index: Index,
    since: Instant,
}

struct VoterCapacity {
    id: u32,
    /// May be [`NO_REPLY`] or [`UNKNOWN_CAPACITY`], which sort below and above real capacities.
    bytes: u64,
}

impl Disks {
    pub(crate) fn new(config: &Config, disk: Persister) -> Disks {
        Disks {
            disk,
            data: config.data.clone(),
            log_bytes: config.log_bytes,
            peak_bytes: 0,
            warned_at: None,
            asked_at: None,
            may_fill_soon: false,
            others: Arc::default(),
            commit: None,
        }
    }

    /// The free bytes that a snapshot could use. The log knows whether there are inodes for one.
    fn free_bytes(&self) -> u64 {
        let dir = self.data.as_deref().and_then(|dir| labrt::files::open(dir).ok());
        let can_create_file = self.disk.has_room(0);
        if can_create_file { dir.map_or(u64::MAX, |dir| dir.free_bytes()) } else { 0 }
    }

    /// The bytes by which the log may grow before the next snapshot, with a margin of a quarter.
    fn expected_log_growth(&self) -> u64 {
        let log = self.log_bytes.saturating_sub(self.disk.raft_state_size()) + self.log_bytes / 4;
        log as u64
    }

    /// Measures the disks, and restricts writes to deletes while one lacks space for the next
    /// snapshot and for the log up to it.
    pub(crate) fn poll(&mut self, service: &Service) {
        let Service { router, stats, .. } = service;
        let rsm = router.rsm();
        let bytes = rsm.with_machine(Store::bytes);
        let free = self.free_bytes();
        let snapshot = self.disk.snapshot_size() as u64;
        let capacity = capacity(free.saturating_sub(self.expected_log_growth()), snapshot);
        router.space.capacity.store(capacity, Ordering::Relaxed);

        if self.data.is_some() {
            if router.leader() == Leader::Me {
                self.track_commit(router);
                self.request_capacities(router);
            } else {
                self.forget_leader_state();
            }
            let limit = self.limit(service, bytes, capacity);
            self.may_fill_soon = limit.bytes < 2 * bytes;
            *router.space.limit.lock() = Some(limit);
        }

        let is_full = bytes >= capacity || rsm.raft().lacks_room();
        let was_full = stats.is_full.swap(is_full, Ordering::Relaxed);
        if is_full {
            self.warn_now_and_then();
        }
        if is_full || was_full {
            self.snapshot_if_shrunk(router, bytes, free);
        } else {
            self.peak_bytes = bytes;
        }
    }

    fn warn_now_and_then(&mut self) {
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
        let bytes = service.router.rsm().with_machine(Store::bytes);
        with_spare_capacity(&self.others.lock(), bytes)
    }

    fn forget_leader_state(&mut self) {
        self.others.lock().clear();
        self.asked_at = None;
        self.commit = None;
    }

    /// Restarts the clock for stuck entries if the commit index has advanced, or no entry waits.
    fn track_commit(&mut self, router: &Router) {
        let (commit, last) = router.rsm().raft().inspect(|node| (node.commit(), node.last().index));
        if commit == last || self.commit.is_none_or(|progress| progress.index != commit) {
            self.commit = Some(CommitProgress { index: commit, since: labrt::now() });
        }
    }

    /// Asks the other servers for their capacity if that is due, without waiting for the answers.
    fn request_capacities(&mut self, router: &Router) {
        if !self.may_fill_soon && self.asked_at.is_some_and(|time| time.elapsed() < ASK_INTERVAL) {
            return;
        }
        self.asked_at = Some(labrt::now());
        for (server, end) in router.others() {
            let others = Arc::clone(&self.others);
            end.call_then::<AskCapacity>(&(), move |answer| {
                let capacity = match answer {
                    Ok(capacity) => capacity,
                    Err(CallError::NoReply) => NO_REPLY,
                    Err(_) => UNKNOWN_CAPACITY, // an older build cannot answer
                };
                others.lock().insert(server, capacity);
            });
        }
    }

    /// The limit for writes, which need space on this disk and on a majority of the disks.
    fn limit(&self, service: &Service, store_bytes: u64, own_capacity: u64) -> Limit {
        let peers = service.group.peers();
        let others = self.others.lock();
        let mut voters = Vec::new();
        for peer in peers.iter().filter(|peer| peer.role == Role::Voter) {
            let reported = others.get(&(peer.number as usize)).copied().unwrap_or(UNKNOWN_CAPACITY);
            let bytes = if peer.id == service.id { own_capacity } else { reported };
            voters.push(VoterCapacity { id: peer.id, bytes });
        }

        // In descending order, the voter in the middle is the one that completes a majority.
        voters.sort_unstable_by_key(|voter| Reverse(voter.bytes));
        let majority_capacity =
            voters.get(voters.len() / 2).map_or(own_capacity, |voter| voter.bytes);
        let capacity = own_capacity.min(majority_capacity);

        // Until the next poll, allow the store only half of the remaining space, because its
        // snapshot grows too.
        let bytes = if capacity <= store_bytes {
            capacity
        } else {
            store_bytes + (capacity - store_bytes) / 2
        };

        // A server that does not reply is not blamed for a full disk.
        let servers: BTreeSet<u32> = voters
            .iter()
            .filter(|voter| voter.bytes != NO_REPLY && voter.bytes <= capacity.max(store_bytes))
            .map(|voter| voter.id)
            .collect();

        let is_stuck = majority_capacity <= store_bytes
            && self.commit.is_some_and(|progress| progress.since.elapsed() > STUCK_AFTER);
        Limit { bytes, servers, is_stuck }
    }
}

/// The servers whose capacity exceeds a store of `bytes` by a margin. Without the margin,
/// leadership would move pointlessly between disks of the same size, which fill up together.
fn with_spare_capacity(answers: &BTreeMap<usize, u64>, bytes: u64) -> BTreeMap<u32, u64> {
    let enough = answers.iter().filter(|(_, capacity)| **capacity > bytes + bytes / 8 + 1);
    enough.map(|(number, capacity)| (*number as u32, *capacity)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_is_nearly_full_or_silent_is_no_successor() {
        assert_eq!(
            with_spare_capacity(&[(1, 2000), (2, 810), (3, NO_REPLY)].into(), 800),
            [(1, 2000)].into()
        );
    }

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
