//! Keeps a client with the cluster that it has reached first.
//!
//! A cluster's name does not identify it: a server that was started with `--cluster` instead of
//! `--join` bootstraps a second cluster of the same name, and would acknowledge writes that the
//! first one never sees. So a client compares the [`ClusterId`] of each server before it calls it.
//!
//! It changes its cluster only if most of its servers belong to one other cluster, and then only in
//! two cases: that cluster was restored from a backup, or the client has never seen the first one
//! serve, which may have been a single machine with the wrong data directory.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// What a server tells clients about its cluster. It travels as JSON.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterId {
    /// `None` if an earlier release bootstrapped the cluster, or if it keeps everything in memory.
    pub(crate) id: Option<u64>,
    /// The cluster was certainly not restored. Earlier releases do not say.
    pub(crate) began_empty: bool,
}

/// The cluster of one client.
#[derive(Debug, Default)]
pub struct Affinity {
    /// The id of that cluster, once a server has answered.
    pub(crate) own: Option<Option<u64>>,
    /// Whether it was seen with a majority.
    pub(crate) is_confirmed: bool,
    /// The servers that belonged to another cluster at their last answer, with its id.
    pub(crate) foreign: BTreeMap<u32, Option<u64>>,
}

impl Affinity {
    /// Whether the client may call `server`, one of its `servers` many, which belongs to `cluster`.
    /// `serves` tells whether that server is in contact with a majority.
    pub fn admits(
        &mut self,
        server: u32,
        servers: usize,
        cluster: ClusterId,
        serves: bool,
    ) -> bool {
        if *self.own.get_or_insert(cluster.id) != cluster.id {
            self.foreign.insert(server, cluster.id);
            let theirs = self.foreign.values().filter(|id| **id == cluster.id).count();
            if theirs <= servers / 2 || self.is_confirmed && cluster.began_empty {
                return false;
            }
            *self = Affinity { own: Some(cluster.id), ..Affinity::default() };
        }
        self.foreign.remove(&server);
        self.is_confirmed |= serves;
        true
    }
}

/// Why a client does not call a server.
pub const FOREIGN: &str = "it belongs to another cluster than the one that this client has reached";

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the servers 1, 2 and 3 of a second cluster are admitted, one after the other.
    fn after_a_first_cluster(has_served: bool, began_empty: bool) -> [bool; 3] {
        let mut affinity = Affinity::default();
        assert!(affinity.admits(1, 3, ClusterId { id: Some(1), began_empty: true }, has_served));
        [1, 2, 3].map(|at| affinity.admits(at, 3, ClusterId { id: Some(2), began_empty }, true))
    }

    #[test]
    fn only_a_restore_or_a_first_cluster_that_never_served_lets_a_majority_win() {
        assert_eq!(after_a_first_cluster(true, true), [false; 3]);
        assert_eq!(after_a_first_cluster(true, false), [false, true, true]);
        assert_eq!(after_a_first_cluster(false, true), [false, true, true]);
    }
}
