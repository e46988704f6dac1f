//! A machine discards much of its state, and the disk shrinks at once
//! ([`Snapshot::take_freed_bytes`]).

use std::time::Duration;

use rsm::{RestoreError, Rsm, Snapshot, StateMachine};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, assert_eq, hosted, lab_test};

use crate::support::{GROUP_SIZE, Servers, cluster_with_handles, server_options};

const MAX_RAFT_STATE: usize = 10_000;
/// The size of one item in bytes.
const ITEM_BYTES: usize = 500;
/// Enough items that a snapshot is larger than the limit.
const ITEMS: usize = 40;

#[derive(Clone, Serialize, Deserialize)]
enum Request {
    Add(Vec<u8>),
    Clear,
    Nothing,
}

/// Whether a machine tells rsm about the bytes that it has freed.
#[derive(Clone, Copy)]
enum FreedBytes {
    Reported,
    Unreported,
}

/// A heap of items. Replies with their number.
struct Heap {
    items: Vec<Vec<u8>>,
    /// The bytes that were freed and not reported yet.
    freed: usize,
    reporting: FreedBytes,
}

impl StateMachine for Heap {
    type Request = Request;
    type Reply = usize;

    fn do_op(&mut self, request: Request) -> usize {
        match request {
            Request::Add(item) => self.items.push(item),
            Request::Clear => {
                self.freed += self.items.drain(..).map(|item| item.len()).sum::<usize>()
            }
            Request::Nothing => {}
        }
        self.items.len()
    }
}

impl Snapshot for Heap {
    fn snapshot(&self) -> Vec<u8> {
        labgob::encode(&self.items).expect("bytes can be encoded")
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.items = labgob::decode(snapshot)?;
        Ok(())
    }

    fn take_freed_bytes(&mut self) -> usize {
        match self.reporting {
            FreedBytes::Reported => std::mem::take(&mut self.freed),
            FreedBytes::Unreported => 0,
        }
    }
}

fn start_cluster(reporting: FreedBytes) -> (Cluster, Servers<Rsm<Heap>>) {
    let cluster_options = ClusterOptions::new(GROUP_SIZE);
    let (cluster, servers) = cluster_with_handles(cluster_options, move |setup, servers| {
        let me = setup.me;
        let options = server_options(setup, Some(MAX_RAFT_STATE));
        let rsm = Rsm::start(options, Heap { items: Vec::new(), freed: 0, reporting })
            .unwrap_or_else(|error| panic!("server {me}: {error}"));
        servers.insert(me, rsm.clone());
        vec![hosted([rsm.raft().service()], move || rsm.kill())]
    });
    cluster.begin("Test: a machine drops its state");
    (cluster, servers)
}

/// Tries the servers in turn until one executes the request. Returns the number of items.
fn submit(servers: &Servers<Rsm<Heap>>, request: &Request) -> usize {
    loop {
        for server in servers.all() {
            if let Ok(items) = server.submit(request.clone()) {
                return items;
            }
        }
        labrt::sleep(Duration::from_millis(20));
    }
}

/// Fills the machine, and returns the size of the largest snapshot afterwards.
fn fill(cluster: &Cluster, servers: &Servers<Rsm<Heap>>) -> usize {
    for item in 0..ITEMS {
        assert_eq!(submit(servers, &Request::Add(vec![item as u8; ITEM_BYTES])), item + 1);
    }
    settled_snapshot_size(cluster)
}

/// Clears the machine, and returns the size of the largest snapshot afterwards.
fn clear(cluster: &Cluster, servers: &Servers<Rsm<Heap>>) -> usize {
    assert_eq!(submit(servers, &Request::Clear), 0);
    settled_snapshot_size(cluster)
}

fn settled_snapshot_size(cluster: &Cluster) -> usize {
    labrt::sleep(Duration::from_millis(200)); // a follower may be late with its last snapshot
    cluster.group(0).snapshot_size()
}

/// On every server, the snapshot with the discarded items is replaced without a further request.
/// The items do not return when all servers restart from their disks.
#[test]
fn dropped_state_leaves_the_disk() {
    lab_test!(|| {
        let (cluster, servers) = start_cluster(FreedBytes::Reported);
        let full = fill(&cluster, &servers);
        let cleared = clear(&cluster, &servers);
        assert!(full > MAX_RAFT_STATE, "the snapshot of {ITEMS} items has {full} bytes");
        assert!(cleared < ITEM_BYTES, "the snapshot of no items has {cleared} bytes");

        cluster.group(0).shutdown();
        cluster.group(0).start_servers();
        assert_eq!(submit(&servers, &Request::Nothing), 0, "items are back after a restart");
        cluster.end();
    });
}

/// A machine that does not report freed memory keeps the old snapshot until its log has grown.
#[test]
fn untold_dropped_state_stays_on_the_disk() {
    lab_test!(|| {
        let (cluster, servers) = start_cluster(FreedBytes::Unreported);
        let full = fill(&cluster, &servers);
        let cleared = clear(&cluster, &servers);
        assert_eq!(cleared, full);

        cluster.group(0).shutdown();
        cluster.group(0).start_servers();
        // The log after the snapshot is executed again.
        assert_eq!(submit(&servers, &Request::Nothing), 0, "items are back after a restart");
        cluster.end();
    });
}
