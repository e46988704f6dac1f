//! A cluster of the queue's servers.

use std::sync::Arc;

use jobs::machine::Jobs;
use jobs::{Clerk, Server};
use labrt::Mutex;
use tester::{Cluster, ClusterOptions, ServerSetup, hosted};

#[derive(Clone)]
pub struct Harness {
    pub cluster: Cluster,
    /// The servers that were started last, by index.
    servers: Arc<Mutex<Vec<Option<Server>>>>,
}

impl Harness {
    pub fn new(servers: usize, description: &str) -> Harness {
        let options = ClusterOptions::new(servers);
        let servers = Arc::new(Mutex::new(vec![None; servers]));
        let started = Arc::clone(&servers);
        let cluster = Cluster::new(options, move |setup: ServerSetup| {
            labrt::Node::current().restart_clock(); // as in a new process
            let ServerSetup { peers, me, persister, tuning, .. } = setup;
            let options = rsm::Options { peers, me, persister, max_raft_state: Some(2000), tuning };
            let server = Server::start(options, Jobs::default())
                .unwrap_or_else(|error| panic!("server {me}: {error}"));
            started.lock()[me] = Some(server.clone());
            vec![hosted(server.services(), move || server.kill())]
        });
        cluster.begin(description);
        Harness { cluster, servers }
    }

    /// Three servers whose tasks are never held up, for tests that measure times.
    pub fn punctual(description: &str) -> Harness {
        labrt::sim::set_pauses(Some(labrt::sim::Pauses::NONE));
        Harness::new(3, description)
    }

    pub fn clerk(&self) -> Clerk {
        let ends = self.cluster.make_client().ends_to(&self.cluster.group(0).server_names());
        Clerk::new(ends).expect("there are servers")
    }

    pub fn servers(&self) -> Vec<Server> {
        self.servers.lock().iter().flatten().cloned().collect()
    }

    pub fn leader(&self) -> Option<usize> {
        self.servers().iter().position(|server| server.rsm().raft().state().is_leader())
    }

    /// The length of the longest log, with the entries in its snapshot.
    pub fn entries(&self) -> u64 {
        let last = |server: &Server| server.rsm().raft().inspect(|node| node.last().index.get());
        self.servers().iter().map(last).max().unwrap_or(0)
    }
}
