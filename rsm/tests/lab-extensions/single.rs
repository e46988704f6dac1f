//! One server that restarts with other builds, and the announcements in its log.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use labgob::{Description, Fingerprint};
use labrpc::ClientEnd;
use labrt::Mutex;
use raft::{Index, Raft};
use rsm::Options;
use rsm::exactly_once::{Server, Service};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, Hosted, ServerSetup, hosted};

/// The log entry that begins a release, as all builds write it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Announcement {
    pub release: Release,
    pub before: Vec<Fingerprint>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Release {
    pub version: u32,
    pub requests: Description,
    pub state: Vec<Description>,
}

impl Announcement {
    pub fn all_in(raft: &Raft) -> Vec<Announcement> {
        raft.inspect(|node| {
            let entries = (1..=node.last().index.get()).filter_map(|at| node.entry(Index::new(at)));
            entries.filter_map(|entry| labgob::decode(&entry.command).ok()).collect()
        })
    }

    pub fn write_to(&self, raft: &Raft) {
        raft.propose(labgob::encode(self).unwrap()).unwrap();
    }
}

type Started = Box<dyn Any + Send>;
type Start = fn(Options) -> (Started, Box<dyn Hosted>);

/// The build of the next start, and the server of the last one.
type Slot = Arc<Mutex<(Option<Start>, Option<Started>)>>;

/// A group of one server that takes no snapshots.
pub struct Single {
    cluster: Cluster,
    slot: Slot,
}

impl Single {
    pub fn new() -> Single {
        let slot = Slot::default();
        let shared = Arc::clone(&slot);
        let cluster = Cluster::new(ClusterOptions::new(1), move |setup: ServerSetup| {
            let ServerSetup { peers, me, persister, tuning, .. } = setup;
            let Some(start) = shared.lock().0 else { return Vec::new() };
            let (server, hosted) =
                start(Options { peers, me, persister, max_raft_state: None, tuning });
            shared.lock().1 = Some(server);
            vec![hosted]
        });
        Single { cluster, slot }
    }

    /// Restarts the server with the build `M`, and waits until it leads.
    pub fn restart<M: Service + Default>(&self) -> Server<M> {
        self.slot.lock().0 = Some(|options| {
            let server = Server::start(options, M::default()).unwrap();
            (Box::new(server.clone()), hosted(server.services(), move || server.kill()))
        });
        let group = self.cluster.group(0);
        group.shutdown_server(0);
        group.start_server(0);
        group.connect_all();
        let server: Box<Server<M>> = self.slot.lock().1.take().unwrap().downcast().unwrap();
        while !server.rsm().raft().state().is_leader() {
            labrt::sleep(Duration::from_millis(1));
        }
        *server
    }

    pub fn ends(&self) -> Vec<ClientEnd> {
        self.cluster.make_client().ends_to(&self.cluster.group(0).server_names())
    }

    /// A copy of the server's disk.
    pub fn disk(&self) -> labrt::Persister {
        self.cluster.group(0).persister(0).copy()
    }

    pub fn end(self) {
        self.cluster.cleanup();
    }
}
