//! The clerks through which a controller calls the groups.
//!
//! A clerk learns which server leads its group, and how slow the group is. A change sends many
//! requests to the same groups, so it keeps its clerks instead of making one for each request.

use std::collections::BTreeMap;

use crate::Connect;
use crate::group::GroupClerk;
use crate::shard::Gid;

/// A cache of clerks, which lasts for one call of a controller.
pub(super) struct Clerks<'a> {
    connect: &'a Connect,
    /// The key includes the names of the servers, because a group that has left may join again
    /// under the same number with other servers.
    by_group: BTreeMap<(Gid, Vec<String>), GroupClerk>,
}

impl Clerks<'_> {
    /// An empty cache, whose clerks will get their client ends from `connect`.
    pub(super) fn new(connect: &Connect) -> Clerks<'_> {
        Clerks { connect, by_group: BTreeMap::new() }
    }

    /// The clerk for group `gid` with these servers. It is created on first use.
    pub(super) fn for_group(&mut self, gid: Gid, servers: &[String]) -> &GroupClerk {
        self.by_group
            .entry((gid, servers.to_vec()))
            .or_insert_with(|| GroupClerk::connect(self.connect, servers).with_adaptive_timeout())
    }
}
