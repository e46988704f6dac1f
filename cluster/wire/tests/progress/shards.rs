//! Adapts shardkv to the progress scenario, to check that shards can move during an overload.
//!
//! Besides the group that gets the load, the cluster has a second group, which joins or leaves, and
//! a single server that stores the configuration (the assignment of shards to groups).
//!
//! The load is on a shard that stays with the first group, so its capacity stays the same. The
//! state is spread over all shards, and half of it moves.

use std::sync::Arc;

use rsm::{Options, Reads, Rsm};
use shardkv::group::{GroupClerk, Machine, ShardServer};
use shardkv::{Change, Connect, Gid, ShardClerk, ShardConfig, ShardController, ShardId};
use tester::{ServerName, hosted};

use crate::environment::{SECOND, Upset};
use crate::group::{Group, LOADED_GROUP};
use crate::services::{Clerk, Service, key_value_clerk};

// The test cluster's numbers for the groups that follow the loaded one.
const SECOND_GROUP: u64 = 1;
const STORE_GROUP: u64 = 2;

/// A group's id in a configuration, which counts from 1 where the test cluster counts from 0.
fn gid(group: u64) -> Gid {
    Gid::new(group + 1)
}

/// The name of the server that stores the configuration.
fn store_name() -> String {
    ServerName::new(STORE_GROUP, 0).to_string()
}

impl Group<Machine> {
    /// Creates a client, and returns the function that connects it to a server by name.
    fn connect(&self) -> Connect {
        let client = self.cluster.make_client();
        Arc::new(move |name: &str| client.end_to(name.parse().unwrap()))
    }

    /// A controller with the default settings, however slow the groups are.
    fn controller(&self) -> ShardController {
        ShardController::new(self.connect(), &store_name())
    }

    /// The configuration after these groups have joined, one after the other.
    fn config_after_joins(&self, groups: &[u64]) -> ShardConfig {
        let mut config = ShardConfig::new();
        for group in groups {
            config.join_balance([(gid(*group), self.server_names(*group))].into()).unwrap();
        }
        config
    }

    /// Checks that group `giver` has deleted `shard`, which `config` has taken from it. A group
    /// that still had its copy would agree to freeze it again.
    fn assert_shard_deleted(&self, giver: u64, shard: ShardId, config: &ShardConfig) {
        let connect = self.connect();
        let ends = self.server_names(giver).iter().map(|name| connect(name)).collect();
        let clerk = GroupClerk::new(ends).with_timeout(self.clerk_timeout());

        let frozen = clerk.freeze_shard(10 * SECOND, shard, config.num());
        assert_eq!(frozen, Ok(Err(kvapi::Error::WrongGroup)), "the old copy was not deleted");
    }
}

impl Service for Machine {
    fn start(options: Options, _: Reads) -> (Rsm<Self>, [labrpc::Service; 2]) {
        let server = ShardServer::start(options).unwrap();
        (server.rsm().clone(), server.services())
    }

    /// A clerk that puts the load on a key whose shard never leaves the loaded group.
    fn clerk(group: &Group<Self>) -> Clerk {
        let connect = group.connect();
        let both = group.config_after_joins(&[LOADED_GROUP, SECOND_GROUP]);
        let stays = |key: &String| both.gid_of(ShardId::of_key(key)) == gid(LOADED_GROUP);
        let key = (0..).map(|number| format!("k{number}")).find(stays).unwrap();

        let clerk = ShardClerk::new(connect, &store_name());
        key_value_clerk(clerk.with_timeout(group.clerk_timeout()), key)
    }

    /// Starts the second group and the store, and sets up the configuration before the move.
    fn prepare(group: &Group<Self>) {
        group.start_another(SECOND_GROUP);
        let store = |_| vec![hosted([kvsrv::KvServer::new().service()], || {})];
        group.cluster.make_group_start(STORE_GROUP, 1, store);

        let controller = group.controller();
        controller.init_config(&group.config_after_joins(&[LOADED_GROUP])).unwrap();
        controller.init_controller().unwrap();

        // A group can leave only if it has joined before.
        if group.environment.upset == Upset::Leave {
            let both = group.config_after_joins(&[LOADED_GROUP, SECOND_GROUP]);
            assert_eq!(controller.change_config_to(&both), Ok(Change::Done));
        }
    }

    /// Lets the second group join or leave. Either way, the shards that move are those which it
    /// owns while it is a member.
    fn move_shards(group: &Group<Self>) {
        let mut config = group.config_after_joins(&[LOADED_GROUP, SECOND_GROUP]);
        let moving = ShardId::all().filter(|shard| config.gid_of(*shard) != gid(LOADED_GROUP));
        let last_moved = moving.last().unwrap();

        let is_leave = group.environment.upset == Upset::Leave;
        if is_leave {
            config.leave_balance(&[gid(SECOND_GROUP)]).unwrap();
        }
        assert_eq!(group.controller().change_config_to(&config), Ok(Change::Done));

        let giver = if is_leave { SECOND_GROUP } else { LOADED_GROUP };
        group.assert_shard_deleted(giver, last_moved, &config);
    }
}
