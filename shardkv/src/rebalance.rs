//! Distributes shards among groups. The result depends only on the arguments, so controllers that
//! apply the same join or leave to a configuration arrive at the same assignment.

use crate::shard::{Gid, SHARDS};

/// Distributes the shards evenly among `groups`, moving as few as possible. Afterwards, the numbers
/// of shards of two groups differ by at most one.
///
/// 1. Each shard whose group has left moves to the group with the fewest shards at that moment.
/// 2. While the fullest group has at least two shards more than the emptiest, its lowest shard
///    moves there.
///
/// `groups` is sorted. Among groups with equally many shards, the first one counts as fullest and
/// as emptiest. Without groups, no shard is assigned.
pub(crate) fn rebalance(shards: &mut [Gid; SHARDS], groups: impl Iterator<Item = Gid>) {
    let groups: Vec<Gid> = groups.collect();
    if groups.is_empty() {
        *shards = [Gid::NONE; SHARDS];
        return;
    }

    while let Some(orphan) = shards.iter().position(|owner| !groups.contains(owner)) {
        shards[orphan] = emptiest_group(shards, &groups);
    }

    loop {
        let from = fullest_group(shards, &groups);
        let to = emptiest_group(shards, &groups);
        if shard_count(shards, from) - shard_count(shards, to) <= 1 {
            return;
        }
        let lowest_shard = shards.iter().position(|&owner| owner == from);
        shards[lowest_shard.expect("the fullest group has a shard")] = to;
    }
}

/// The first of the groups that own the fewest shards.
fn emptiest_group(shards: &[Gid], groups: &[Gid]) -> Gid {
    *groups.iter().min_by_key(|&&gid| shard_count(shards, gid)).expect("there is a group")
}

/// The first of the groups that own the most shards.
fn fullest_group(shards: &[Gid], groups: &[Gid]) -> Gid {
    // Of several equal elements, `max_by_key` returns the last, so search backwards.
    *groups.iter().rev().max_by_key(|&&gid| shard_count(shards, gid)).expect("there is a group")
}

/// How many shards group `gid` owns.
fn shard_count(shards: &[Gid], gid: Gid) -> usize {
    shards.iter().filter(|&&owner| owner == gid).count()
}
