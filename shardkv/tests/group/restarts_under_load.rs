//! The servers of a group that has all shards [restart on the same disks](crate::same_disk).

use std::sync::Arc;

use labrpc::{Group, Service};
use rsm::Rsm;
use shardkv::group::{Machine, Options, ShardServer};
use shardkv::{Connect, Gid, ShardClerk, ShardConfig, ShardController};
use tester::lab_test;

use crate::same_disk::{Client, Disks, restart_under_load};
use crate::same_disk_service::RsmServer;
use crate::versioned_writer::new_writer;

/// The name of the server that stores the configuration. The group's servers go by their indexes.
const STORE: &str = "store";

impl RsmServer for ShardServer {
    type Machine = Machine;

    fn start_with(options: Options) -> Result<(ShardServer, [Service; 2]), rsm::Error> {
        let server = ShardServer::start(options)?;
        let services = server.services();
        Ok((server, services))
    }

    fn replicated(&self) -> &Rsm<Machine> {
        self.rsm()
    }

    fn new_clients(group: &Group, count: usize) -> Vec<Client> {
        let connect = start_store(group);

        let servers = group.hosts().iter().map(|host| host.index().to_string()).collect();
        let mut config = ShardConfig::new();
        config.join_balance([(Gid::FIRST, servers)].into()).unwrap();
        ShardController::new(Arc::clone(&connect), STORE).init_config(&config).unwrap();

        let new_clerk = || ShardClerk::new(Arc::clone(&connect), STORE);
        (0..count).map(|number| new_writer(new_clerk(), number)).collect()
    }
}

/// Starts the store, and returns the function that connects to it and to the servers of `group`.
fn start_store(group: &Group) -> Connect {
    let store = Group::new(1);
    store.hosts()[0].serve([kvsrv::KvServer::new().service()]);

    let server_ends = group.ends();
    Arc::new(move |name: &str| match name {
        STORE => store.ends().remove(0),
        index => server_ends[index.parse::<usize>().unwrap()].clone(),
    })
}

#[test]
fn servers_restart_on_their_quick_disks() {
    lab_test!(|| restart_under_load::<ShardServer>(Disks::Quick));
}

#[test]
fn servers_restart_on_their_slow_disks() {
    lab_test!(|| restart_under_load::<ShardServer>(Disks::Slow));
}

#[test]
fn servers_restart_on_their_disks_on_threads() {
    restart_under_load::<ShardServer>(Disks::Quick);
    restart_under_load::<ShardServer>(Disks::Slow);
}
