//! The servers for the tests of membership changes, which replicate a counter.
//!
//! These tests crash leaders and remove servers, so the helpers try all servers in turn, and panic
//! only if none of them succeeds for several seconds.

use std::time::Duration;

use labrpc::ClientEnd;
use raft::ServerId;
use raft::consensus::ChangeRejected;
use raft::membership::{Change, ChangeError};
use raft::rpc::ChangeMembers;
use rsm::{Options, Rsm, SubmitError};
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, ServerSetup, hosted};

use crate::counter::{Counter, Reply, Request};
use crate::support::{
    Servers, add_learner, cluster_with_handles, empty_service, member_directory, new_client_ends,
    restart_server, server_id,
};

/// S0, S1 and S2 are the first members. S3 and S4 run too, and wait to be added.
pub const SERVERS: usize = 5;

/// A leader commits a request in this time, or steps down.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between two searches for a leader, and how many of them add up to 10 s.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const MAX_POLLS: usize = 1000;

/// So small that the servers take frequent snapshots.
const MAX_RAFT_STATE: usize = 500;

/// Starts a server that finds its peers through the list of members, and not in its options.
pub fn start_server(setup: ServerSetup, servers: &Servers<Rsm<Counter>>) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister, tuning, .. } = setup;
    let max_raft_state = Some(MAX_RAFT_STATE);
    let options = Options { peers: Vec::new(), me, persister, max_raft_state, tuning };
    let directory = member_directory(me, peers);

    let rsm = Rsm::start_changing(options, directory, Counter::default())
        .unwrap_or_else(|error| panic!("server {me}: {error}"));
    servers.insert(me, rsm.clone());
    let services = rsm.services(empty_service());
    vec![hosted(services, move || rsm.kill())]
}

type StartServer = fn(ServerSetup, &Servers<Rsm<Counter>>) -> Vec<Box<dyn Hosted>>;

/// Five running servers, of which the first three are members at the start.
pub struct Fixture {
    pub cluster: Cluster,
    servers: Servers<Rsm<Counter>>,
    /// Client ends to all servers.
    pub ends: Vec<ClientEnd>,
}

impl Fixture {
    pub fn new(title: &str) -> Fixture {
        Fixture::with_servers(title, start_server)
    }

    pub fn with_servers(title: &str, start_server: StartServer) -> Fixture {
        let options = ClusterOptions::new(SERVERS).tuning(raft::Tuning::default());
        let (cluster, servers) = cluster_with_handles(options, start_server);
        cluster.begin(title);
        let ends = new_client_ends(&cluster);
        Fixture { cluster, servers, ends }
    }

    pub fn rsm(&self, server: usize) -> Rsm<Counter> {
        self.servers.get(server)
    }

    /// Waits until a server leads, and returns its index.
    pub fn wait_for_leader(&self) -> usize {
        for _ in 0..MAX_POLLS {
            let leads = |server: &usize| self.rsm(*server).raft().state().is_leader();
            if let Some(leader) = (0..SERVERS).find(leads) {
                return leader;
            }
            labrt::sleep(POLL_INTERVAL);
        }
        panic!("no server leads for 10 s")
    }

    /// Waits until one of the `candidates` leads, for a test in which the others run no rsm.
    pub fn wait_for_leader_among(&self, candidates: &[usize]) -> Option<usize> {
        (0..MAX_POLLS).find_map(|_| {
            labrt::sleep(POLL_INTERVAL);
            candidates.iter().copied().find(|&server| self.rsm(server).raft().state().is_leader())
        })
    }

    /// Asks all servers for the change, until it is committed.
    pub fn commit_change(&self, change: &Change) {
        const MAX_ROUNDS: usize = 200; // at least 20 s, with the pause after each call

        let mut last_error = None;
        for end in self.ends.iter().cycle().take(MAX_ROUNDS * SERVERS) {
            match end.call::<ChangeMembers>(change) {
                Ok(Ok(())) => return,
                // Only an error from the leader can explain why the change is not accepted.
                Err(_) | Ok(Err(ChangeError::Rejected(ChangeRejected::NotLeader))) => {}
                Ok(Err(error)) => last_error = Some(error),
            }
            labrt::sleep(Duration::from_millis(20));
        }
        panic!("{change:?} is not accepted: {last_error:?}")
    }

    pub fn restart(&self, server: usize) {
        restart_server(&self.cluster.group(0), server);
    }

    /// Tries the servers in turn until one increments the counter, and returns the new sum.
    pub fn increment(&self) -> u64 {
        const MAX_ROUNDS: usize = 300; // at least 7.5 s, with the pause after each attempt

        for server in (0..SERVERS).cycle().take(MAX_ROUNDS * SERVERS) {
            match self.rsm(server).submit_within(REQUEST_TIMEOUT, Request::Inc) {
                Ok(Reply::Inc(sum)) => return sum,
                Err(SubmitError::TimedOut) => {
                    let voters = self.voters(server);
                    panic!(
                        "S{server} leads, but commits nothing in {REQUEST_TIMEOUT:?}; voters: \
                         {voters:?}"
                    )
                }
                _ => {}
            }
            labrt::sleep(Duration::from_millis(5));
        }
        panic!("no request is accepted")
    }

    /// The voters according to this server's log.
    pub fn voters(&self, server: usize) -> Vec<usize> {
        let members = self.rsm(server).raft().inspect(|node| node.members());
        members.voters.iter().map(ServerId::get).collect()
    }

    pub fn add_voter(&self, server: usize) {
        self.commit_change(&add_learner(server));
        self.commit_change(&Change::Promote(server_id(server)));
    }
}
