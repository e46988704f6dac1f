//! A group of servers to overload. Their machine takes as long as each request says.
//!
//! A test can reach the group in three ways: through a server's handle, with a single RPC
//! ([`attempt`]), or with retries at all servers, as a clerk would ([`ask`]).

use std::time::Duration;

use labrpc::{ClientEnd, Refusal, Servers};
use labrt::oneshot::{self, Receiver};
use rsm::exactly_once::Service;
use rsm::{Rsm, SubmitFailure};
use tester::{Cluster, ClusterOptions, hosted};

use crate::load::MAX_RAFT_STATE;
use crate::machines::tickets::{Request, TicketRpc, Tickets};
use crate::support::{GROUP_SIZE, cluster_with_handles, new_client_ends, server_options};

pub const SECOND: Duration = Duration::from_secs(1);

/// A request that keeps the machine busy for this long.
pub fn work_for(millis: u64) -> Request {
    Request::Work { millis }
}

/// Three servers, one of which leads and has executed a request. So a test's first reply is 2.
pub struct Fixture {
    pub cluster: Cluster,
    pub servers: Vec<Rsm<Tickets>>,
    pub leader: usize,
}

impl Fixture {
    pub fn new(tuning: raft::Tuning) -> Fixture {
        let cluster_options = ClusterOptions::new(GROUP_SIZE).tuning(tuning);
        let (cluster, servers) = cluster_with_handles(cluster_options, move |setup, servers| {
            let me = setup.me;
            let options = server_options(setup, Some(MAX_RAFT_STATE));
            let rsm = Rsm::start(options, Tickets::default()).unwrap();
            servers.insert(me, rsm.clone());
            let service = rsm.serve::<TicketRpc>(labrpc::Service::new(Tickets::NAME), Result::ok);
            vec![hosted(rsm.services(service), move || rsm.kill())]
        });
        cluster.begin("Test: a slow machine");

        // The first request waits for the election.
        let first = ask(&Servers::new(new_client_ends(&cluster)).unwrap(), work_for(0));
        assert!(first != Outcome::Unanswered);
        let servers: Vec<Rsm<Tickets>> = servers.all();
        let leader = servers.iter().position(|rsm| rsm.raft().state().is_leader()).unwrap();
        Fixture { cluster, servers, leader }
    }

    /// The end of a new client to the leader, for [`attempt`].
    pub fn end_to_leader(&self) -> ClientEnd {
        new_client_ends(&self.cluster).swap_remove(self.leader)
    }

    /// A new client for [`ask`]. [`Servers`] is the retry loop of a clerk, without sessions.
    pub fn clerk(&self) -> Servers {
        Servers::new(new_client_ends(&self.cluster)).unwrap()
    }

    /// Submits a client's request at the leader. Its outcome arrives on the returned channel.
    pub fn submit_at_leader(&self, request: Request) -> Receiver<Result<u64, SubmitFailure>> {
        let (sender, receiver) = oneshot::channel();
        self.servers[self.leader]
            .submit_for_client(request, move |outcome| _ = sender.send(outcome));
        receiver
    }

    /// Submits `count` requests together, and returns how many of them entered the log at once.
    pub fn submit_burst(&self, server: usize, count: usize, request: Request) -> usize {
        let rsm = &self.servers[server];
        let last_index = || rsm.raft().inspect(|node| node.last().index);
        let before = last_index();
        for _ in 0..count {
            rsm.submit_for_client(request.clone(), drop);
        }
        last_index().distance_from(before)
    }

    /// Ends the test, after a wait that outlasts the largest backlog of any test, which is 4 s.
    pub fn finish(self) {
        labrt::sleep(5 * SECOND);
        self.cluster.end();
    }
}

/// The outcome of [`ask`], with the machine's count if there is a reply.
#[derive(PartialEq, Debug)]
pub enum Outcome {
    ProposedOnce(u64),
    Retried(u64),
    Unanswered,
}

/// Sends a request, and retries for up to 20 s.
pub fn ask(clerk: &Servers, work: Request) -> Outcome {
    let deadline = labrt::now() + 20 * SECOND;
    match clerk.ask_until::<TicketRpc, _>(deadline, &work, |reply| reply) {
        Ok(answered) if answered.first_try => Outcome::ProposedOnce(answered.answer),
        Ok(answered) => Outcome::Retried(answered.answer),
        Err(_) => Outcome::Unanswered,
    }
}

/// The outcome of [`attempt`].
#[derive(PartialEq, Debug)]
pub enum Attempt {
    /// The request has raised the machine's count to this value.
    Executed(u64),
    /// The server has reported an error, but the request may still take effect.
    Uncertain,
    /// The server has turned the request away.
    Refused(Refusal),
}

/// Sends one server a request that takes no time to execute, and does not retry.
pub fn attempt(server: &ClientEnd) -> Attempt {
    match server.attempt::<TicketRpc>(10 * SECOND, &work_for(0)) {
        (Ok(Some(count)), None) => Attempt::Executed(count),
        (Ok(None), None) => Attempt::Uncertain,
        (Ok(None), Some(refusal)) => Attempt::Refused(refusal),
        other => panic!("an attempt gave {other:?}"),
    }
}
