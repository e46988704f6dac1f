//! The leader's view of all disks in the cluster, from which it derives the [`Limit`] for writes.
//!
//! A disk's *capacity* is the size in bytes to which it lets the store grow. A write must fit on
//! the leader and on a majority of the voters. For example, with capacities of 9, 5 and 2 GB, the
//! store may grow to 5 GB, unless the server with 2 GB leads.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use daemon::group::Role;
use labrpc::CallError;
use labrt::{Instant, Mutex};
use raft::Index;

use crate::limit::{AskCapacity, Limit, UNKNOWN_CAPACITY};
use crate::router::{Leader, Router};
use crate::service::Service;

/// The interval at which a leader asks the other servers for their free space. If a disk may soon
/// be full, it asks at every poll.
const ASK_INTERVAL: Duration = Duration::from_millis(500);

/// An entry that is not committed after this time is assumed to be waiting for disk space.
const STUCK_AFTER: Duration = Duration::from_secs(1);

/// Stands in for the capacity of a server that does not reply, and so cannot store anything.
const NO_REPLY: u64 = 0;

/// What this server has learned about the other disks since it became the leader.
#[derive(Debug, Default)]
pub(super) struct ClusterDisks {
    /// The latest capacity that each other server has reported, by its index inside Raft.
    reported: Arc<Mutex<BTreeMap<usize, u64>>>,
    asked_at: Option<Instant>,
    /// Whether the store has reached half of its limit.
    may_fill_soon: bool,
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

impl ClusterDisks {
    /// Refreshes the view if this server leads, and returns the current limit for writes.
    pub(super) fn poll(&mut self, service: &Service, store_bytes: u64, own_capacity: u64) -> Limit {
        let router = &service.router;
        if router.leader() == Leader::Me {
            self.track_commit(router);
            self.request_capacities(router);
        } else {
            self.forget_leader_state();
        }

        let limit = self.limit(service, store_bytes, own_capacity);
        self.may_fill_soon = limit.bytes < 2 * store_bytes;
        limit
    }

    /// The capacities of the other servers on which a store of this size could still grow.
    pub(super) fn servers_with_space_for(&self, store_bytes: u64) -> BTreeMap<u32, u64> {
        with_spare_capacity(&self.reported.lock(), store_bytes)
    }

    fn forget_leader_state(&mut self) {
        self.reported.lock().clear();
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
            let reported = Arc::clone(&self.reported);
            end.call_then::<AskCapacity>(&(), move |answer| {
                let capacity = match answer {
                    Ok(capacity) => capacity,
                    Err(CallError::NoReply) => NO_REPLY,
                    Err(_) => UNKNOWN_CAPACITY,
                };
                reported.lock().insert(server, capacity);
            });
        }
    }

    /// The limit for writes, which need space on this disk and on a majority of the disks.
    fn limit(&self, service: &Service, store_bytes: u64, own_capacity: u64) -> Limit {
        let peers = service.group.peers();
        let reported = self.reported.lock();
        let mut voters = Vec::new();
        for peer in peers.iter().filter(|peer| peer.role == Role::Voter) {
            let bytes = if peer.id == service.id {
                own_capacity
            } else {
                reported.get(&(peer.number as usize)).copied().unwrap_or(UNKNOWN_CAPACITY)
            };
            voters.push(VoterCapacity { id: peer.id, bytes });
        }
        let majority_capacity = majority_capacity(&mut voters).unwrap_or(own_capacity);
        let capacity = own_capacity.min(majority_capacity);

        // A server that does not reply is not blamed for a full disk.
        let servers = voters
            .iter()
            .filter(|voter| voter.bytes != NO_REPLY && voter.bytes <= capacity.max(store_bytes))
            .map(|voter| voter.id)
            .collect();

        let is_stuck = majority_capacity <= store_bytes
            && self.commit.is_some_and(|progress| progress.since.elapsed() > STUCK_AFTER);
        Limit { bytes: allowed_size(store_bytes, capacity), servers, is_stuck }
    }
}

/// The largest capacity that a majority of the voters has.
fn majority_capacity(voters: &mut [VoterCapacity]) -> Option<u64> {
    // In descending order, the voter in the middle is the one that completes a majority.
    voters.sort_unstable_by_key(|voter| Reverse(voter.bytes));
    voters.get(voters.len() / 2).map(|voter| voter.bytes)
}

/// The size to which the store may grow before the next poll. It gets only half of the remaining
/// capacity, because its snapshot grows too.
fn allowed_size(store_bytes: u64, capacity: u64) -> u64 {
    if capacity <= store_bytes { capacity } else { store_bytes + (capacity - store_bytes) / 2 }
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
}
