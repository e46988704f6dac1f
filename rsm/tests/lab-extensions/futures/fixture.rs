//! The servers, clerks and networks with which futures are tested.

use std::sync::Arc;
use std::time::Duration;

use labrpc::LinkFaults;
use rsm::StateMachine;
use rsm::exactly_once::{Clerk, Server};
use tester::{Client, Cluster, ClusterOptions, ServerSetup, TestOptions, hosted};

use crate::machines::journal::Journal;
use crate::support::{GROUP_SIZE, server_options};

/// Long enough for all calls of a test.
pub const AMPLE_TIME: Duration = Duration::from_mins(1);

/// A typed request, whose reply is whether it is the first one in the journal.
pub struct Record(pub usize);

impl rsm::typed::Request<Journal> for Record {
    type Reply = bool;

    fn execute(self, journal: &mut Journal) -> bool {
        journal.do_op(self.0) == 0
    }
}

impl rsm::typed::Accepts<Record> for Journal {
    fn request(Record(number): Record) -> usize {
        number
    }

    fn reply(position: usize) -> bool {
        position == 0
    }
}

/// Starts three servers, and a clerk with this many sessions that has already found the leader. The
/// `Client` controls the clerk's links.
pub fn start_with_sessions(sessions: usize, title: &str) -> (Cluster, Client, Arc<Clerk<Journal>>) {
    let cluster = Cluster::new(ClusterOptions::new(GROUP_SIZE), move |setup: ServerSetup| {
        let options = server_options(setup, None);
        let server = Server::start(options, Journal::default()).unwrap();
        vec![hosted(server.services_with_queries(), move || server.kill())]
    });
    cluster.begin(title);

    let client = cluster.make_client();
    let ends = client.ends_to(&cluster.group(0).server_names());
    let clerk = Clerk::with_sessions(ends, sessions.try_into().unwrap()).unwrap();
    assert!(read_journal(&clerk).is_empty());
    (cluster, client, Arc::new(clerk))
}

/// The requests that have been executed so far, in their order.
pub fn read_journal(clerk: &Clerk<Journal>) -> Vec<usize> {
    let min_length = 0;
    clerk.wait_within(AMPLE_TIME, min_length).unwrap()
}

/// A link whose only fault is this delay in each direction.
pub fn latency(latency: Duration) -> LinkFaults {
    LinkFaults { latency, ..LinkFaults::default() }
}

/// Turns off the simulator's random pauses, for tests that count or measure.
pub fn exact_timing() -> TestOptions {
    TestOptions::default().without_pauses()
}

/// A clerk whose first server never replies, and whose other servers work.
pub fn clerk_with_hanging_server(cluster: &Cluster) -> Clerk<Journal> {
    let names = cluster.group(0).server_names();
    let slow = cluster.make_client();
    slow.set_links(&latency(AMPLE_TIME));
    let ends = [vec![slow.end_to(names[0])], cluster.make_client().ends_to(&names)].concat();
    Clerk::new(ends).unwrap()
}

/// A network that keeps all calls, and answers none.
#[derive(Default)]
pub struct SilentNetwork {
    pub unanswered: labrt::Mutex<Vec<labrpc::transport::Answer>>,
}

impl labrpc::transport::Transport for SilentNetwork {
    fn send(&self, _: labrpc::transport::Request, answer: labrpc::transport::Answer) {
        self.unanswered.lock().push(answer);
    }
}
