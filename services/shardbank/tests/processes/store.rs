//! The sharded store as real processes: a controller, which decides where each shard belongs, and
//! two groups, whose leaders pull the shards assigned to them. All shards begin in group 0.

use std::ops::RangeInclusive;
use std::process::Command;

use rig::Servers;
use rsm::exactly_once::Service;
use shardbank::store::{self, group::Store};

use crate::{TIMEOUT, certs, create_certs};

/// One of the clusters of the store.
struct StoreCluster {
    name: &'static str,
    ids: RangeInclusive<usize>,
    /// The value of `GROUP`, which the controller does not have.
    group: Option<&'static str>,
}

const CONTROLLER: StoreCluster = StoreCluster { name: "controller", ids: 1..=1, group: None };
const GROUP_0: StoreCluster = StoreCluster { name: "store-0", ids: 2..=2, group: Some("0") };
const GROUP_1: StoreCluster = StoreCluster { name: "store-1", ids: 3..=5, group: Some("1") };

impl StoreCluster {
    /// The value of `--cluster`.
    fn members(&self, servers: &Servers) -> String {
        servers.members(self.ids.clone())
    }

    /// Starts one server of this cluster. Its environment tells it where the other clusters are.
    fn serve(&self, servers: &Servers, id: usize) {
        let mut serve = Command::new(rig::program("store"));
        serve.args(["serve", "--id", &id.to_string()]);
        serve.args(["--name", self.name, "--cluster", &self.members(servers)]);
        serve.arg("--tls").arg(certs(servers)).arg("--data").arg(servers.data(id));

        serve.env("CERTS", certs(servers)).env("CONTROLLER", CONTROLLER.members(servers));
        serve.env("STORES", [GROUP_0.members(servers), GROUP_1.members(servers)].join(" "));
        match self.group {
            Some(group) => serve.env("GROUP", group),
            None => serve.env_remove("GROUP"),
        };
        servers.spawn_founder(id, &mut serve);
    }

    fn connect<M: Service>(&self, servers: &Servers) -> daemon::Client<M> {
        daemon::Client::connect_to(self.name, &self.members(servers), Some(&certs(servers)))
            .unwrap()
    }
}

#[test]
fn a_group_pulls_a_shard_after_a_crash_of_all_its_servers() {
    let servers = Servers::start("store", TIMEOUT, |servers| {
        create_certs("store", servers, &servers.members(1..=5));
        for cluster in [CONTROLLER, GROUP_0, GROUP_1] {
            for id in cluster.ids.clone() {
                cluster.serve(servers, id);
            }
        }
    });
    let controller = CONTROLLER.connect(&servers);
    let groups = vec![GROUP_0.connect(&servers), GROUP_1.connect(&servers)];
    let mut client = store::client::Client::new(controller, groups);
    client.append("a", "before").unwrap();

    // Once group 1 has formed, it crashes, and a move to it begins while it is down.
    GROUP_1.connect::<Store>(&servers).query("a".to_owned()).unwrap();
    for id in GROUP_1.ids {
        servers.kill(id);
    }
    client.begin_move(store::shard_of("a"), 1).unwrap();

    // A majority returns, and pulls the shard by itself.
    GROUP_1.serve(&servers, 3);
    GROUP_1.serve(&servers, 4);
    let arrived = GROUP_1.connect::<Store>(&servers).wait_within(TIMEOUT, "a".to_owned());
    assert_eq!(arrived.unwrap(), "before");
    client.append("a", ", after").unwrap();

    // The key no longer needs the only server of group 0.
    servers.kill(2);
    assert_eq!(client.get("a").unwrap(), "before, after");
}
