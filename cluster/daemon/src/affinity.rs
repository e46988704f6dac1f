//! Keeps a client with the cluster that it has reached first.
//!
//! A cluster's name does not identify it: an address may lead to a second cluster of the same name,
//! such as one for testing, which would acknowledge writes that the first one never sees. So a
//! client compares the [`ClusterId`] of each server before it calls it.
//!
//! It changes its cluster only if most of its servers belong to one other cluster, and then only in
//! two cases: that cluster was restored from a backup, or the client has never seen the first one
//! serve, which may have been a single machine with the wrong data directory.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Identifies a cluster by a digest of the data directories that bootstrapped it. `None` if an
/// earlier release bootstrapped the cluster, or if it keeps everything in memory.
pub(crate) type ClusterDigest = Option<u64>;

/// What a server tells clients about its cluster. It travels as JSON.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterId {
    pub(crate) id: ClusterDigest,
    /// The cluster was certainly not restored.
    pub(crate) began_empty: bool,
}

/// The cluster of one client.
#[derive(Debug, Default)]
pub struct Affinity {
    /// The id of that cluster. It is `None` until a server has answered, and `Some(None)` if that
    /// server belongs to a cluster without an id.
    pub(crate) own: Option<ClusterDigest>,
    /// Whether one of its servers was seen in contact with a majority.
    pub(crate) is_confirmed: bool,
    /// The servers that belonged to another cluster at their last answer, with its id.
    pub(crate) foreign: BTreeMap<u32, ClusterDigest>,
}

impl Affinity {
    /// Records that `server` belongs to `cluster`, and returns whether the client may call it. The
    /// client knows `server_count` servers. `serves` is true if this one can reach a majority.
    pub fn admits(
        &mut self,
        server: u32,
        server_count: usize,
        cluster: ClusterId,
        serves: bool,
    ) -> bool {
        // The first server that answers determines the cluster.
        let own_cluster = *self.own.get_or_insert(cluster.id);
        if cluster.id != own_cluster {
            self.foreign.insert(server, cluster.id);
            if !self.should_switch_to(cluster, server_count) {
                return false;
            }
            *self = Affinity { own: Some(cluster.id), ..Affinity::default() };
        }

        self.foreign.remove(&server);
        self.is_confirmed |= serves;
        true
    }

    /// Whether the client should give up its own cluster for this foreign one.
    fn should_switch_to(&self, cluster: ClusterId, server_count: usize) -> bool {
        let its_servers = self.foreign.values().filter(|id| **id == cluster.id).count();
        let would_lose_data = self.is_confirmed && cluster.began_empty;
        its_servers > server_count / 2 && !would_lose_data
    }
}

/// The reason that error messages give for a server that [`Affinity::admits`] has rejected.
pub const FOREIGN: &str = "it belongs to another cluster than the one that this client has reached";

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: ClusterId = ClusterId { id: Some(1), began_empty: true };
    const EMPTY: ClusterId = ClusterId { id: Some(2), began_empty: true };
    const RESTORED: ClusterId = ClusterId { id: Some(2), began_empty: false };

    const SERVING: bool = true;
    const ISOLATED: bool = false;

    /// A client reaches a server of [`FIRST`]. Then all three of its servers answer for `second`.
    /// Returns whether each of them is admitted.
    fn admissions(first_serves: bool, second: ClusterId) -> [bool; 3] {
        let mut affinity = Affinity::default();
        assert!(affinity.admits(1, 3, FIRST, first_serves));
        [1, 2, 3].map(|server| affinity.admits(server, 3, second, SERVING))
    }

    #[test]
    fn an_empty_cluster_never_replaces_one_that_has_served() {
        assert_eq!(admissions(SERVING, EMPTY), [false; 3]);
    }

    #[test]
    fn a_restored_cluster_takes_over_with_a_majority() {
        assert_eq!(admissions(SERVING, RESTORED), [false, true, true]);
    }

    #[test]
    fn a_cluster_that_never_served_yields_to_any_majority() {
        assert_eq!(admissions(ISOLATED, EMPTY), [false, true, true]);
    }
}
