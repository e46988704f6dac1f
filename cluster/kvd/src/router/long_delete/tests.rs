//! Long deletions in a simulated cluster whose last server has not been upgraded yet.

use std::sync::Arc;

use labrpc::{Group, Host};
use labrt::oneshot;
use rsm::{Rsm, StateMachine};
use serde::{Deserialize, Serialize};
use tester::lab_test;

use super::*;
use crate::store::{Bytes, Keys, Store};

/// Enough keys for three ordinary transactions.
const KEYS: usize = 2 * MAX_STEPS + 1;

/// Longer than an election, and than a follower needs to catch up.
const SETTLING_TIME: Duration = Duration::from_secs(5);

/// The store as release 0.1.17 executes it.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
struct OldStore(Store);

impl StateMachine for OldStore {
    type Request = Txn;
    type Reply = Result<Reply, Rejected>;

    const ANNOUNCES: bool = true;

    fn do_op(&mut self, txn: Txn) -> Self::Reply {
        if txn.then.len() > MAX_STEPS {
            return Err(Rejected::Steps(txn.then.len() as u64));
        }
        self.0.execute(txn)
    }
}

fn options(host: &Host) -> rsm::Options {
    rsm::Options {
        peers: host.peers(),
        me: host.index(),
        persister: host.disk(),
        max_raft_state: None,
        tuning: raft::Tuning::default(),
    }
}

fn start_old(host: &Host) -> Rsm<OldStore> {
    let rsm = Rsm::start(options(host), OldStore::default()).unwrap();
    host.serve(rsm.services(labrpc::Service::new("Store")));
    rsm
}

/// What the routers' connections say about the other servers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Connections {
    AllOpen,
    OneClosed,
}

fn start_new(host: &Host, connections: Connections) -> Router {
    let rsm = Rsm::start(options(host), Store::default()).unwrap();
    let is_connected = Arc::new(move |_| connections == Connections::AllOpen);
    let router = Router { is_connected, ..Router::new(rsm.clone(), host.index(), Arc::default()) };
    host.serve(rsm.services(router.service()));
    router
}

/// A cluster that the old build has created. Servers 0 and 1 are upgraded, and one of them leads.
struct Cluster {
    group: Group,
    routers: Vec<Router>,
    old_server: Rsm<OldStore>,
}

impl Cluster {
    fn start(connections: Connections) -> Cluster {
        let group = Group::new(3);
        let old_servers: Vec<_> = group.hosts().iter().map(start_old).collect();
        labrt::sleep(SETTLING_TIME);
        assert!(old_servers.iter().any(|server| server.submit(Txn::default()).is_ok()));
        for server in &old_servers {
            server.kill();
        }

        let routers = group.hosts()[..2].iter().map(|host| start_new(host, connections)).collect();
        labrt::sleep(SETTLING_TIME);
        let old_server = start_old(&group.hosts()[2]);
        Cluster { group, routers, old_server }
    }

    /// Writes all keys, and returns the store's revision.
    fn put_keys(&self) -> u64 {
        let mut revision = 0;
        let puts: Vec<Op> = keys().map(|key| Op::Put { key, value: "v".into() }).collect();
        for part in puts.chunks(MAX_STEPS) {
            let (sender, outcome) = oneshot::channel();
            let txn = Txn { then: part.to_vec(), ..Txn::default() };
            self.routers[0].anywhere(txn, Box::new(|outcome| drop(sender.send(outcome))));
            revision = outcome.recv().unwrap().unwrap().revision;
        }
        labrt::sleep(SETTLING_TIME);
        revision
    }

    /// Deletes all keys through one server. Returns the revision, which each transaction raises.
    fn delete_keys(&self, server: usize) -> u64 {
        let router = &self.routers[server];

        let deletes = keys().map(|key| Op::Delete(Keys::One(key))).collect();
        let txn = Txn { then: deletes, ..Txn::default() };
        let (sender, ending) = oneshot::channel();
        let began = labrt::now();
        router.delete_anywhere(txn, Deadline::start(), Box::new(|end| drop(sender.send(end))));
        let reply = ending.recv().unwrap().into_outcome().unwrap();
        assert_eq!(reply.results, vec![OpResult::Deleted(1); KEYS]);
        assert!(began.elapsed() < Duration::from_secs(1), "it has waited for an absent server");

        labrt::sleep(SETTLING_TIME);
        reply.revision
    }
}

fn keys() -> impl Iterator<Item = Bytes> {
    (0..KEYS).map(|number| number.to_string().into())
}

#[test]
fn a_server_of_the_old_build_deletes_the_same_keys() {
    lab_test!(|| {
        let cluster = Cluster::start(Connections::AllOpen);
        for server in [0, 1] {
            cluster.put_keys();
            assert_eq!(cluster.old_server.with_machine(|store| store.0.len()), KEYS);
            cluster.delete_keys(server);
            assert_eq!(cluster.old_server.with_machine(|store| store.0.len()), 0);
        }
    });
}

#[test]
fn a_deletion_succeeds_while_the_old_server_is_down() {
    lab_test!(|| {
        let cluster = Cluster::start(Connections::OneClosed);
        cluster.old_server.kill();
        cluster.group.hosts()[2].stop_serving();
        for server in [0, 1] {
            let revision = cluster.put_keys();
            assert_eq!(cluster.delete_keys(server), revision + 3);
        }
    });
}

#[test]
fn the_first_write_after_the_upgrade_is_atomic() {
    lab_test!(|| {
        let cluster = Cluster::start(Connections::AllOpen);
        let revision = cluster.put_keys();

        cluster.old_server.kill();
        let upgraded = start_new(&cluster.group.hosts()[2], Connections::AllOpen);
        assert_eq!(cluster.delete_keys(0), revision + 1);
        assert!(upgraded.rsm.with_machine(|store| store.is_empty()));
    });
}

#[test]
fn an_upgraded_cluster_deletes_atomically_without_one_of_its_servers() {
    lab_test!(|| {
        let mut cluster = Cluster::start(Connections::AllOpen);
        cluster.old_server.kill();
        let upgraded = start_new(&cluster.group.hosts()[2], Connections::AllOpen);
        let revision = cluster.put_keys();

        // After a restart, the leader has to find out again that the version is active.
        for router in cluster.routers.iter().chain([&upgraded]) {
            router.rsm.kill();
        }
        let hosts = &cluster.group.hosts()[..2];
        cluster.routers =
            hosts.iter().map(|host| start_new(host, Connections::OneClosed)).collect();
        labrt::sleep(SETTLING_TIME);
        assert_eq!(cluster.delete_keys(0), revision + 1);
    });
}
