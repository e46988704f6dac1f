//! shardkv, with a second group that joins or leaves.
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
}

impl Service for Machine {
    fn start(options: Options, _: Reads) -> (Rsm<Self>, [labrpc::Service; 2]) {
        let server = ShardServer::start(options).unwrap();
        (server.rsm().clone(), server.services())
    }

    fn clerk(group: &Group<Self>) -> Clerk {
        let connect = group.connect();
        let both = group.config_after_joins(&[LOADED_GROUP, SECOND_GROUP]);
        let stays = |key: &String| both.gid_of(ShardId::of_key(key)) == Gid::FIRST;
        let key = (0..).map(|number| format!("k{number}")).find(stays).unwrap();

        let clerk = ShardClerk::new(connect, &store_name());
        key_value_clerk(clerk.with_timeout(group.clerk_timeout()), key)
    }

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

    fn move_shards(group: &Group<Self>) {
        let mut config = group.config_after_joins(&[LOADED_GROUP, SECOND_GROUP]);
        let mut giver = LOADED_GROUP;
        let last_moved =
            ShardId::all().filter(|shard| config.gid_of(*shard) != Gid::FIRST).last().unwrap();
        if group.environment.upset == Upset::Leave {
            config.leave_balance(&[gid(SECOND_GROUP)]).unwrap();
            giver = SECOND_GROUP;
        }
        assert_eq!(group.controller().change_config_to(&config), Ok(Change::Done));

        // The giver must have deleted its copy. If it still had one, it would freeze it again.
        let connect = group.connect();
        let clerk =
            GroupClerk::new(group.server_names(giver).iter().map(|name| connect(name)).collect());
        let clerk = clerk.with_timeout(group.clerk_timeout());

        let frozen = clerk.freeze_shard(10 * SECOND, last_moved, config.num());
        assert_eq!(frozen, Ok(Err(kvapi::Error::WrongGroup)), "the old copy was not deleted");
    }
}
