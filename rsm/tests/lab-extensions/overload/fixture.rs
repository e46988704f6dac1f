//! Machines that take as long as each request says, and a group of servers to overload with them.
//!
//! A test can reach the group in three ways: through a server's handle, with a single RPC
//! ([`attempt`]), or with retries at all servers, as a clerk would ([`ask`]).

use std::time::Duration;

use labrpc::{ClientEnd, Method, Refusal, Servers};
use labrt::oneshot::{self, Receiver};
use rsm::exactly_once::Service;
use rsm::{Rsm, SubmitFailure};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, hosted};

use crate::load::MAX_RAFT_STATE;
use crate::support::{GROUP_SIZE, cluster_with_handles, new_client_ends, server_options};

pub const SECOND: Duration = Duration::from_secs(1);

/// Executes [`Work`], and replies with the number of requests so far.
#[derive(Default, Serialize, Deserialize)]
pub struct Slow(u64);

/// A request that keeps the machine busy for this long.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Work {
    pub millis: u64,
}

impl rsm::typed::Request<Slow> for Work {
    type Reply = u64;

    fn execute(self, machine: &mut Slow) -> u64 {
        labrt::sleep(Duration::from_millis(self.millis));
        machine.0 += 1;
        machine.0
    }
}

rsm::requests! {
    pub enum Request for Slow => Reply { Work(Work) }
}

pub fn work_for(millis: u64) -> Request {
    Request::Work(Work { millis })
}

/// Submits a [`Work`]. The reply is the machine's count, or `None` after any error.
struct WorkRpc;

impl Method for WorkRpc {
    const SERVICE: &'static str = "Slow";
    const METHOD: &'static str = "Work";
    type Args = Work;
    type Reply = Option<u64>;
}

/// Three servers, one of which leads and has executed a request. So a test's first reply is 2.
pub struct Fixture {
    pub cluster: Cluster,
    pub servers: Vec<Rsm<Slow>>,
    pub leader: usize,
}

impl Fixture {
    pub fn new(tuning: raft::Tuning) -> Fixture {
        let cluster_options = ClusterOptions::new(GROUP_SIZE).tuning(tuning);
        let (cluster, servers) = cluster_with_handles(cluster_options, move |setup, servers| {
            let me = setup.me;
            let options = server_options(setup, Some(MAX_RAFT_STATE));
            let rsm = Rsm::start(options, Slow::default()).unwrap();
            servers.insert(me, rsm.clone());
            let service = rsm.serve::<WorkRpc>(labrpc::Service::new("Slow"), Result::ok);
            vec![hosted(rsm.services(service), move || rsm.kill())]
        });
        cluster.begin("Test: a slow machine");

        // The first request waits for the election.
        let first = ask(&Servers::new(new_client_ends(&cluster)).unwrap(), Work { millis: 0 });
        assert!(first != Outcome::Unanswered);
        let servers: Vec<Rsm<Slow>> = servers.all();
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
    pub fn submit_at_leader(&self, request: Request) -> Receiver<Result<Reply, SubmitFailure>> {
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
pub fn ask(clerk: &Servers, work: Work) -> Outcome {
    let deadline = labrt::now() + 20 * SECOND;
    match clerk.ask_until::<WorkRpc, _>(deadline, &work, |reply| reply) {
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
    match server.attempt::<WorkRpc>(10 * SECOND, &Work { millis: 0 }) {
        (Ok(Some(count)), None) => Attempt::Executed(count),
        (Ok(None), None) => Attempt::Uncertain,
        (Ok(None), Some(refusal)) => Attempt::Refused(refusal),
        other => panic!("an attempt gave {other:?}"),
    }
}

/// A slow machine for a service with sessions. A request is its duration in milliseconds.
#[derive(Default, Serialize, Deserialize)]
pub struct Sleeper(u8);

impl rsm::StateMachine for Sleeper {
    type Request = u64;
    type Reply = ();

    fn do_op(&mut self, millis: u64) {
        labrt::sleep(Duration::from_millis(millis));
    }
}

impl Service for Sleeper {
    const NAME: &'static str = "Sleeper";
}
