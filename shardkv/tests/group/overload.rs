//! A group under overload. Its machine takes no virtual time, so the bottleneck is a slow disk, to
//! which Raft may write only a few entries at a time.
//!
//! The scenario, [`load::rise_and_fall`], is shared with the other services. It measures the
//! group's capacity, offers far more requests than that, and checks how many are still answered.

use std::sync::Arc;
use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use shardkv::group::{Options, ShardServer};
use shardkv::{Connect, Gid, ShardClerk, ShardConfig, ShardController};
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, Group, ServerName, ServerSetup, hosted, lab_test};

use crate::load::{self, MAX_RAFT_STATE};

/// The server that stores the configuration. It is the only one with which the cluster starts.
const STORE_SERVER: ServerName = ServerName::new(0, 0);
const GROUP_SIZE: usize = 3;

/// With [`ENTRIES_PER_WRITE`], this limits the group to at most 50 requests a second.
const DISK_WRITE_TIME: Duration = Duration::from_millis(40);
const ENTRIES_PER_WRITE: usize = 2;

/// The time after which a client gives up on a request.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(3);

/// Overload may make Puts time out, but not uncertain: a request that the group turns away has not
/// been executed, so the clerk's next attempt is no retry.
#[test]
fn a_group_keeps_answering_under_overload() {
    lab_test!(load::options(), || {
        let cluster = Cluster::new(ClusterOptions::new(1), start_store);
        cluster.begin("Test: overload");
        let group = start_group_with_all_shards(&cluster);

        load::rise_and_fall("shardkv", &group, CLIENT_TIMEOUT, |number| {
            new_writer(&cluster, number)
        });
        cluster.end();
    });
}

/// A client for the scenario: a function that makes one Put, and returns whether it was answered.
/// All Puts but the first get `ErrVersion`, which takes a log entry like any other answer.
fn new_writer(cluster: &Cluster, client_number: usize) -> load::Client {
    let clerk = ShardClerk::new(connect_new_client(cluster), &STORE_SERVER.to_string());
    let value = client_number.to_string();
    Box::new(move |deadline| {
        let result = clerk.put_until(deadline, "k", &value, Version::ZERO);
        assert_ne!(result, Err(Error::Maybe), "nothing has failed");
        result != Err(Error::TimedOut)
    })
}

/// Starts the server that stores the configuration. It has nothing to clean up when it is killed.
fn start_store(_setup: ServerSetup) -> Vec<Box<dyn Hosted>> {
    vec![hosted([kvsrv::KvServer::new().service()], || {})]
}

/// Starts group 1, and stores the first configuration.
fn start_group_with_all_shards(cluster: &Cluster) -> Group {
    cluster.make_group_start(Gid::FIRST.get(), GROUP_SIZE, start_slow_server);
    let group = cluster.group(Gid::FIRST.get());

    let servers = group.server_names().iter().map(ServerName::to_string).collect();
    let mut config = ShardConfig::new();
    config.join_balance([(Gid::FIRST, servers)].into()).unwrap();
    let controller = ShardController::new(connect_new_client(cluster), &STORE_SERVER.to_string());
    controller.init_config(&config).unwrap();
    group
}

/// Starts a server of the group, with the disk that limits its capacity.
fn start_slow_server(
    ServerSetup { peers, me, persister, .. }: ServerSetup,
) -> Vec<Box<dyn Hosted>> {
    persister.set_write_time(DISK_WRITE_TIME);
    let tuning =
        raft::Tuning { max_uncommitted_entries: ENTRIES_PER_WRITE, ..raft::Tuning::default() };
    let options = Options { peers, me, persister, max_raft_state: Some(MAX_RAFT_STATE), tuning };

    let server = ShardServer::start(options).unwrap();
    vec![hosted(server.services(), move || server.kill())]
}

/// Adds a client to the network, and returns the function that gives its end to a named server.
fn connect_new_client(cluster: &Cluster) -> Connect {
    let client = cluster.make_client();
    Arc::new(move |name: &str| client.end_to(name.parse().unwrap()))
}
