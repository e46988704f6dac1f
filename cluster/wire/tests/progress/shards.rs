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
use crate::group::Group;
use crate::services::{Clerk, Service, key_value_clerk};

/// The numbers of the groups in the cluster. In a configuration, they are one higher.
const LOADED: u64 = 0;
const SECOND_GROUP: u64 = 1;
const STORE: u64 = 2;

impl Group<Machine> {
    fn connect(&self) -> (Connect, String) {
        let client = self.cluster.make_client();
        let connect = Arc::new(move |name: &str| client.end_to(name.parse().unwrap()));
        (connect, ServerName::new(STORE, 0).to_string())
    }

    /// A controller with the default settings, however slow the groups are.
    fn controller(&self) -> ShardController {
        let (connect, store) = self.connect();
        ShardController::new(connect, &store)
    }

    /// The configuration after these groups have joined, one after the other.
    fn joined(&self, groups: &[u64]) -> ShardConfig {
        let mut config = ShardConfig::new();
        for group in groups {
            config.join_balance([(Gid::new(group + 1), self.names(*group))].into()).unwrap();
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
        let ((connect, store), both) = (group.connect(), group.joined(&[LOADED, SECOND_GROUP]));
        let stays = |key: &String| both.gid_of(ShardId::of_key(key)) == Gid::FIRST;
        let key = (0..).map(|number| format!("k{number}")).find(stays).unwrap();
        key_value_clerk(ShardClerk::new(connect, &store).with_timeout(group.clerk_timeout()), key)
    }

    fn prepare(group: &Group<Self>) {
        group.start_another(SECOND_GROUP);
        let store = |_| vec![hosted([kvsrv::KvServer::new().service()], || {})];
        group.cluster.make_group_start(STORE, 1, store);
        let controller = group.controller();
        controller.init_config(&group.joined(&[LOADED])).unwrap();
        controller.init_controller().unwrap();
        if group.environment.upset == Upset::Leave {
            let both = group.joined(&[LOADED, SECOND_GROUP]);
            assert_eq!(controller.change_config_to(&both), Ok(Change::Done));
        }
    }

    fn move_shards(group: &Group<Self>) {
        let (mut config, mut giver) = (group.joined(&[LOADED, SECOND_GROUP]), LOADED);
        let last_moved =
            ShardId::all().filter(|it| config.gid_of(*it) != Gid::FIRST).last().unwrap();
        if group.environment.upset == Upset::Leave {
            config.leave_balance(&[Gid::new(SECOND_GROUP + 1)]).unwrap();
            giver = SECOND_GROUP;
        }
        assert_eq!(group.controller().change_config_to(&config), Ok(Change::Done));

        // A shard that is still frozen would accept this.
        let (connect, _) = group.connect();
        let clerk = GroupClerk::new(group.names(giver).iter().map(|name| connect(name)).collect());
        let clerk = clerk.with_timeout(group.clerk_timeout());
        let frozen = clerk.freeze_shard(10 * SECOND, last_moved, config.num());
        assert_eq!(frozen, Ok(Err(kvapi::Error::WrongGroup)), "the old copy was not deleted");
    }
}
