//! The Raft group under test, on a simulated network with the speed of an [`Environment`].
//!
//! The scenario uses a [`Group`] to connect clients, and to look inside the servers: which one
//! leads, whether all keep up, and how often entries were resent. [`Servers`] starts them.

use std::sync::Arc;
use std::time::Duration;

use labrpc::ClientEnd;
use rsm::Rsm;
use tester::{Cluster, ClusterOptions};

use crate::environment::{Environment, SECOND};
use crate::servers::{Incarnation, Servers};
use crate::services::Service;

/// The group of the cluster that gets the load and the faults. Only shardkv adds others.
pub(crate) const LOADED_GROUP: u64 = 0;

/// The cluster, and the servers of its [`LOADED_GROUP`].
pub(crate) struct Group<S: Service> {
    pub(crate) environment: Environment,
    pub(crate) cluster: Cluster,
    servers: Arc<Servers<S>>,
}

impl<S: Service> Group<S> {
    pub(crate) fn start(environment: Environment, time_limit: Duration) -> Group<S> {
        let size = environment.servers();
        let latency = environment.latency;
        let (servers, starter) = Servers::new(&environment);
        let options =
            ClusterOptions::new(size).tuning(raft::Tuning::default()).time_limit(time_limit);
        let group = Group { environment, cluster: Cluster::new(options, starter), servers };

        // With jitter, labrpc would reorder a link's messages, which TCP does not.
        group.cluster.network().set_latency(latency..=latency);
        group.limit_links(LOADED_GROUP);
        group
    }

    /// Starts another group on the same kind of hardware.
    pub(crate) fn start_another(&self, gid: u64) {
        let (_, starter) = Servers::<S>::new(&self.environment);
        self.cluster.make_group_start(gid, self.environment.servers(), starter);
        self.limit_links(gid);
    }

    /// Gives each link within group `gid` the environment's bandwidth.
    fn limit_links(&self, gid: u64) {
        let names = self.server_names(gid);
        let bandwidth = Some(self.environment.bandwidth);
        for from in &names {
            for to in &names {
                self.cluster.network().set_bandwidth(from, to.as_str(), bandwidth);
            }
        }
    }

    pub(crate) fn server_names(&self, gid: u64) -> Vec<String> {
        self.cluster.group(gid).server_names().iter().map(ToString::to_string).collect()
    }

    /// The running leader with the highest term, and its number.
    pub(crate) fn leader(&self) -> Option<(usize, Rsm<S>)> {
        let servers = self.servers.started.lock();
        let running = servers.iter().enumerate().filter_map(|(me, server)| {
            let Incarnation { node, rsm } = server.as_ref()?;
            (!node.is_crashed()).then_some((me, rsm))
        });
        let leaders = running.filter(|(_, rsm)| rsm.raft().state().is_leader());
        leaders.max_by_key(|(_, rsm)| rsm.raft().state().term).map(|(me, rsm)| (me, rsm.clone()))
    }

    /// Notes the leader's commit index, sleeps for a little more than two commits, and returns
    /// whether all servers have saved their logs up to that index.
    pub(crate) fn probe_all_keep_up(&self) -> bool {
        let commit = self.leader().map(|(_, leader)| leader.raft().inspect(|raft| raft.commit()));
        labrt::sleep(2 * self.environment.commit_time() + SECOND / 10);

        let servers = self.servers.started.lock().clone();
        servers.iter().flatten().all(|Incarnation { node, rsm }| {
            let saved = || rsm.raft().inspect(|raft| raft.durable_last());
            !node.is_crashed() && commit.is_some_and(|commit| saved() >= commit)
        })
    }

    /// Ends the test, and stops the servers with their endpoints.
    pub(crate) fn end(&self) {
        self.cluster.end();
        for group in (0..).map_while(|gid| self.cluster.find_group(gid)) {
            group.shutdown();
        }
    }

    /// Creates a client, and returns its ends to the servers.
    pub(crate) fn new_client_ends(&self) -> Vec<ClientEnd> {
        self.cluster.make_client().ends_to(&self.cluster.group(LOADED_GROUP).server_names())
    }

    /// How long a clerk waits for one server: twice the server's own timeout, and a round trip.
    pub(crate) fn clerk_timeout(&self) -> Duration {
        2 * (self.environment.timeout + self.environment.latency)
    }

    /// How often the followers were sent each byte of their entries, on average.
    pub(crate) fn copies_per_entry(&self) -> f64 {
        let received = &self.servers.received;
        let bytes: usize = received.iter().map(|server| server.lock().bytes).sum();
        let distinct: usize = received.iter().map(|server| server.lock().distinct_bytes).sum();
        bytes as f64 / distinct as f64
    }
}
