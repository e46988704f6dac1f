//! Configurations that move exactly the shards that a test wants to move.
//!
//! The course's tests use `join_balance` and `leave_balance`, which choose the shards themselves.
//! The functions here query the current configuration and compute its successor from an [`Edit`].
//! They change nothing until the test passes their result to a controller.

use std::collections::BTreeMap;

use shardkv::{Gid, ShardConfig};

use super::{BOTH_OWNERS, GIDS, MOVING_SHARD, MoveFixture, SECOND_SHARD};
use crate::harness::group_entry;

/// How a configuration differs from the one before it. By default, only its number does.
#[derive(Default)]
pub struct Edit {
    /// The shards that move, each with the number of its new group.
    pub new_owners: BTreeMap<usize, u64>,
    /// The groups that are added, unless they are in the configuration already.
    pub joins: Vec<u64>,
    /// The groups that are removed, if they are in it.
    pub leaves: Vec<u64>,
}

impl Edit {
    /// The group joins, but gets no shard.
    pub fn join(gid: u64) -> Edit {
        Edit { joins: vec![gid], ..Edit::default() }
    }

    /// The group leaves. Any shards that it owns need a [move](Edit::with_move).
    pub fn leave(gid: u64) -> Edit {
        Edit { leaves: vec![gid], ..Edit::default() }
    }

    /// Also gives `shard` to group `gid`.
    pub fn with_move(mut self, shard: usize, gid: u64) -> Edit {
        self.new_owners.insert(shard, gid);
        self
    }
}

/// One of the two groups in a move.
#[derive(Clone, Copy)]
pub enum Owner {
    Old,
    New,
}

impl MoveFixture {
    /// The group that owns the shard in the current configuration.
    pub fn owner_of(&self, shard: usize) -> u64 {
        self.config().shards()[shard].get()
    }

    /// Whether the current configuration lists the group, with or without shards.
    pub fn has_group(&self, gid: u64) -> bool {
        self.config().groups().contains_key(&Gid::new(gid))
    }

    /// The group that will have this role when [`MOVING_SHARD`] next moves back or forth.
    pub fn gid_in_next_move(&self, role: Owner) -> u64 {
        let old_owner = self.owner_of(MOVING_SHARD);
        match role {
            Owner::Old => old_owner,
            Owner::New => other_owner(old_owner),
        }
    }

    /// The configuration that follows the current one by this edit.
    pub fn next_config(&self, edit: &Edit) -> ShardConfig {
        let current = self.config();

        let mut shards = *current.shards();
        for (&shard, &gid) in &edit.new_owners {
            shards[shard] = Gid::new(gid);
        }

        let mut groups = current.groups().clone();
        groups.extend(edit.joins.iter().flat_map(|&gid| group_entry(gid)));
        groups.retain(|gid, _| !edit.leaves.contains(&gid.get()));

        // The text form is the only public way to choose the owners freely.
        let json =
            serde_json::json!({ "Num": current.num().next(), "Shards": shards, "Groups": groups });
        json.to_string().parse().expect("the text of a configuration")
    }

    /// The next configuration, in which group `gid` owns `shard`.
    pub fn config_with_owner(&self, shard: usize, gid: u64) -> ShardConfig {
        self.next_config(&Edit::default().with_move(shard, gid))
    }

    /// The next configuration, in which `shard` has gone from group 1 to group 2, or back.
    pub fn config_after_move_of(&self, shard: usize) -> ShardConfig {
        self.config_with_owner(shard, other_owner(self.owner_of(shard)))
    }

    /// The usual change of these tests, in which [`MOVING_SHARD`] moves back or forth.
    pub fn config_after_move(&self) -> ShardConfig {
        self.config_after_move_of(MOVING_SHARD)
    }

    /// The next configuration, in which [`MOVING_SHARD`] and [`SECOND_SHARD`] have swapped owners.
    pub fn config_after_swap(&self) -> ShardConfig {
        let edit = Edit::default()
            .with_move(MOVING_SHARD, self.owner_of(SECOND_SHARD))
            .with_move(SECOND_SHARD, self.owner_of(MOVING_SHARD));
        self.next_config(&edit)
    }

    /// Draws any members from [`GIDS`], and any owner among them for any shard. The edit lists all
    /// of these members under `joins`, and all other groups under `leaves`.
    pub fn random_edit(&self) -> Edit {
        // At least one group must remain to own the shards.
        let certain_member = random_gid(&GIDS);
        let (members, others): (Vec<u64>, Vec<u64>) =
            GIDS.into_iter().partition(|&gid| gid == certain_member || labrt::random_bool(0.5));

        let new_owners = random_moves(&self.config(), &members);
        Edit { new_owners, joins: members, leaves: others }
    }
}

/// Draws new owners among `members`: for every shard whose group leaves, and for some others.
fn random_moves(config: &ShardConfig, members: &[u64]) -> BTreeMap<usize, u64> {
    /// A change moves none, some or all of the shards that could stay where they are.
    const MOVE_PROBABILITIES: [f64; 3] = [0.0, 0.3, 1.0];

    let move_probability = MOVE_PROBABILITIES[labrt::random_range(0..MOVE_PROBABILITIES.len())];
    let mut new_owners = BTreeMap::new();
    for (shard, old_owner) in config.shards().iter().enumerate() {
        let must_move = !members.contains(&old_owner.get());
        let may_move = must_move || labrt::random_bool(move_probability);
        let new_owner = random_gid(members);
        if may_move && new_owner != old_owner.get() {
            new_owners.insert(shard, new_owner);
        }
    }
    new_owners
}

/// One of these groups, chosen by the seed.
pub fn random_gid(gids: &[u64]) -> u64 {
    gids[labrt::random_range(0..gids.len())]
}

/// The one of [`BOTH_OWNERS`] that is not `gid`.
fn other_owner(gid: u64) -> u64 {
    let [first, second] = BOTH_OWNERS;
    if gid == first { second } else { first }
}
