//! The service and the clusters with which a clerk's use of its session is tested.
//!
//! [`Fixture`] is for tasks that share a clerk. The other helpers are for *releases*, the requests
//! with which a dropped clerk tells the servers to discard its last reply, if that is large.

use std::sync::Arc;
use std::time::Duration;

use labrpc::{ClientEnd, LinkFaults};
use labrt::{JoinHandle, Mutex, sleep};
use rsm::StateMachine;
use rsm::exactly_once::{CallError, Clerk, Numbered, Server, Service};
use rsm::internal::{Answer, Call, Open};
use rsm::queries::Queries;
use rsm::sessions::{RequestId, Stamp};
use serde::{Deserialize, Serialize};
use tester::{Client, Cluster, ClusterOptions, ServerSetup, assert_eq, hosted};

use crate::support::{GROUP_SIZE, new_client_ends, server_options};

/// Appends each request to a text, and replies with the text so far.
#[derive(Default, Serialize, Deserialize)]
pub struct Journal(String);

impl StateMachine for Journal {
    type Request = char;
    type Reply = String;

    fn do_op(&mut self, letter: char) -> String {
        self.0.push(letter);
        self.0.clone()
    }
}

impl Service for Journal {
    const NAME: &'static str = "Journal";
}

impl Queries for Journal {
    type Query = ();
    type Answer = String;

    fn query(&self, (): &()) -> Option<String> {
        Some(self.0.clone())
    }
}

// ---- A shared clerk ----

pub type Outcome = Result<String, CallError>;

/// Three servers and a shared clerk, whose links `client` controls.
pub struct Fixture {
    pub cluster: Cluster,
    client: Client,
    pub clerk: Arc<Clerk<Journal>>,
}

impl Fixture {
    /// A clerk that has written `a`, so that it knows the leader and has a session.
    pub fn new(title: &str) -> Fixture {
        let cluster = Cluster::new(ClusterOptions::new(GROUP_SIZE), move |setup: ServerSetup| {
            let options = server_options(setup, None);
            let server = Server::start(options, Journal::default()).unwrap();
            vec![hosted(server.services_with_queries(), move || server.kill())]
        });
        cluster.begin(title);
        let client = cluster.make_client();
        let clerk = Clerk::new(client.ends_to(&cluster.group(0).server_names())).unwrap();
        assert_eq!(clerk.call('a'), Ok("a".to_owned()));
        Fixture { cluster, client, clerk: Arc::new(clerk) }
    }

    pub fn set_latency(&self, latency: Duration) {
        self.client.set_links(&LinkFaults { latency, ..LinkFaults::default() });
    }

    /// Starts a call on a task of its own, and gives it time to join the queue.
    pub fn start_call(&self, letter: char, timeout: Duration) -> JoinHandle<Outcome> {
        let clerk = Arc::clone(&self.clerk);
        let deadline = labrt::now() + timeout;
        let call = tester::spawn(move || clerk.call_until(deadline, letter));
        sleep(Duration::from_millis(10));
        call
    }
}

// ---- Releases ----

/// The length of a journal whose replies are large enough to be released.
pub const LARGE_REPLY: usize = 2000;

/// The size of the Raft state at which a server takes a snapshot.
const MAX_RAFT_STATE: usize = 2000;

/// The server of a cluster that was started last, whose state a test can inspect.
#[derive(Clone)]
pub struct LatestServer(Arc<Mutex<Option<Server<Journal>>>>);

impl LatestServer {
    pub fn get(&self) -> Server<Journal> {
        self.0.lock().clone().unwrap()
    }
}

/// Starts three servers whose journals begin with this many letters.
pub fn servers_with_journal(letters: usize) -> (Cluster, LatestServer) {
    let latest = LatestServer(Arc::new(Mutex::new(None)));
    let started = latest.clone();
    let cluster = Cluster::new(ClusterOptions::new(GROUP_SIZE), move |setup: ServerSetup| {
        let options = server_options(setup, Some(MAX_RAFT_STATE));
        let server = Server::start(options, Journal("-".repeat(letters))).unwrap();
        *started.0.lock() = Some(server.clone());
        vec![hosted(server.services_with_queries(), move || server.kill())]
    });
    cluster.begin("Test: clerks that are dropped");
    (cluster, latest)
}

pub fn new_clerk(cluster: &Cluster) -> Clerk<Journal> {
    Clerk::new(new_client_ends(cluster)).unwrap()
}

/// Passes calls on, and keeps the arguments of each `Call`.
struct RecordingTransport {
    end: ClientEnd,
    calls: Arc<Mutex<Vec<Numbered<char>>>>,
}

impl labrpc::transport::Transport for RecordingTransport {
    fn send(&self, request: labrpc::transport::Request, answer: labrpc::transport::Answer) {
        if let Ok(call) = labgob::decode(&request.args) {
            self.calls.lock().push(call);
        }
        self.end.forward(request, answer);
    }
}

/// Wraps the `ends`, so that each request that is sent through them is also added to `calls`.
pub fn recording_ends(
    ends: &[ClientEnd],
    calls: &Arc<Mutex<Vec<Numbered<char>>>>,
) -> Vec<ClientEnd> {
    ends.iter()
        .map(|end| RecordingTransport { end: end.clone(), calls: Arc::clone(calls) })
        .map(|transport| ClientEnd::new(Arc::new(transport)))
        .collect()
}

/// A release as one of the [`refusing_servers`] has received it.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ReceivedRelease {
    pub server: usize,
    pub number: u64,
    /// The time at which the request claims that its session was opened.
    pub opened: u64,
}

/// Starts stand-ins for servers, which answer a session's first request with a large reply. Any
/// other request is a release, which they record and answer with `NotLeader`.
pub fn refusing_servers() -> (Cluster, Arc<Mutex<Vec<ReceivedRelease>>>) {
    let releases = Arc::new(Mutex::new(Vec::new()));
    let received = Arc::clone(&releases);
    let cluster = Cluster::new(ClusterOptions::new(GROUP_SIZE), move |setup: ServerSetup| {
        let received = Arc::clone(&received);
        let server = setup.me;
        let service = labrpc::Service::new(Journal::NAME)
            .method::<Open<Journal>>(|()| Answer::Done(Stamp::ZERO))
            .method::<Call<Journal>>(move |args| {
                let RequestId { number, opened, .. } = args.id;
                if number == 1 {
                    return Answer::Done("-".repeat(LARGE_REPLY));
                }
                received.lock().push(ReceivedRelease { server, number, opened: opened.get() });
                Answer::NotLeader
            });
        vec![hosted([service], || {})]
    });
    cluster.begin("Test: a release that nobody accepts");
    (cluster, releases)
}
