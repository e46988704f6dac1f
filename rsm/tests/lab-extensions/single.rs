//! A fixture for tests of upgrades: one server that restarts with different builds, and access to
//! the announcements in its log.
//!
//! rsm keeps the types of announcements private, so this file repeats them. Their names and fields
//! must match exactly, because labgob's fingerprints include them.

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
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, ServerSetup, hosted};

use crate::support::{new_client_ends, server_options};

/// The log entry that begins a release, as all builds write it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Announcement {
    pub release: Release,
    /// The definitions of the state before this entry. Fields that they lack are reset, unless the
    /// list is empty.
    pub before: Vec<Fingerprint>,
}

/// The version of a machine, and the definitions of its requests and its state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Release {
    pub version: u32,
    pub requests: Description,
    pub state: Vec<Description>,
}

impl Announcement {
    /// The announcements in a server's log, oldest first.
    pub fn all_in(raft: &Raft) -> Vec<Announcement> {
        raft.inspect(|node| {
            let entries =
                (1..=node.last().index.get()).filter_map(|index| node.entry(Index::new(index)));
            entries.filter_map(|entry| labgob::decode(&entry.command).ok()).collect()
        })
    }

    /// Proposes this announcement directly to Raft, bypassing rsm's checks.
    pub fn write_to(&self, raft: &Raft) {
        raft.propose(labgob::encode(self).unwrap()).unwrap();
    }
}

/// A `Server<M>` of any build `M`.
type AnyServer = Box<dyn Any + Send>;

/// Starts a server of one build, and returns it with what the cluster hosts for it.
type StartServer = fn(Options) -> (AnyServer, Box<dyn Hosted>);

/// What [`Single::restart`] exchanges with the cluster's callback that starts the server. There is
/// only one callback for all builds, so it cannot name their types. `restart` therefore leaves it a
/// function to call, and downcasts the server that it finds here afterwards.
#[derive(Default)]
struct Slot {
    /// The build of the next start. While it is `None`, no server runs.
    start: Option<StartServer>,
    /// The server that has just started.
    server: Option<AnyServer>,
}

/// A group of one server that takes no snapshots.
pub struct Single {
    cluster: Cluster,
    slot: Arc<Mutex<Slot>>,
}

impl Single {
    /// Creates the group. Its server does not run until the first [`restart`](Single::restart).
    pub fn new() -> Single {
        let slot = Arc::<Mutex<Slot>>::default();
        let shared = Arc::clone(&slot);
        let cluster = Cluster::new(ClusterOptions::new(1), move |setup: ServerSetup| {
            let Some(start) = shared.lock().start else { return Vec::new() };
            let (server, hosted) = start(server_options(setup, None));
            shared.lock().server = Some(server);
            vec![hosted]
        });
        Single { cluster, slot }
    }

    /// Restarts the server with the build `M`, and waits until it leads.
    pub fn restart<M: Service + Default>(&self) -> Server<M> {
        self.slot.lock().start = Some(|options| {
            let server = Server::start(options, M::default()).unwrap();
            (Box::new(server.clone()), hosted(server.services(), move || server.kill()))
        });

        let group = self.cluster.group(0);
        group.shutdown_server(0);
        group.start_server(0);
        group.connect_all();

        let server: Box<Server<M>> = self.slot.lock().server.take().unwrap().downcast().unwrap();
        while !server.rsm().raft().state().is_leader() {
            labrt::sleep(Duration::from_millis(1));
        }
        *server
    }

    /// The ends of a new client.
    pub fn ends(&self) -> Vec<ClientEnd> {
        new_client_ends(&self.cluster)
    }

    /// A copy of the server's disk.
    pub fn disk(&self) -> labrt::Persister {
        self.cluster.group(0).persister(0).copy()
    }

    pub fn end(self) {
        self.cluster.cleanup();
    }
}
