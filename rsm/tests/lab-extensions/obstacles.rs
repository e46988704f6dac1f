//! A machine that is slower than a server's timeout, and a snapshot that a server cannot read.

use std::sync::Arc;
use std::time::Duration;

use labrt::Mutex;
use rsm::exactly_once::{CallError, Clerk, Server, Service};
use rsm::{Options, RestoreError, Snapshot, StateMachine};
use tester::{Cluster, ClusterOptions, ServerSetup, TestOptions, assert_eq, hosted, lab_test};

/// The server that reads no snapshot.
const ILLITERATE: usize = 2;

/// Returns consecutive numbers.
struct Tickets {
    me: usize,
    count: u64,
}

impl StateMachine for Tickets {
    /// The duration of the request, in milliseconds.
    type Request = u64;
    type Reply = u64;

    fn do_op(&mut self, millis: u64) -> u64 {
        if millis > 0 {
            labrt::sleep(Duration::from_millis(millis));
        }
        self.count += 1;
        self.count
    }
}

impl Snapshot for Tickets {
    fn snapshot(&self) -> Vec<u8> {
        self.count.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.count.restore(if self.me == ILLITERATE { &[] } else { snapshot })
    }
}

impl Service for Tickets {
    const NAME: &'static str = "Tickets";
}

type Servers = Arc<Mutex<Vec<Option<Server<Tickets>>>>>;

fn cluster(title: &str, max_raft_state: Option<usize>) -> (Cluster, Servers, Clerk<Tickets>) {
    let servers: Servers = Arc::new(Mutex::new(vec![None; 3]));
    let started = Arc::clone(&servers);
    let cluster = Cluster::new(ClusterOptions::new(3), move |setup: ServerSetup| {
        let ServerSetup { peers, me, persister, tuning, .. } = setup;
        let options = Options { peers, me, persister, max_raft_state, tuning };
        let server = Server::start(options, Tickets { me, count: 0 }).unwrap();
        started.lock()[me] = Some(server.clone());
        vec![hosted(server.services(), move || server.kill())]
    });
    cluster.begin(title);
    let ends = cluster.make_client().ends_to(&cluster.group(0).server_names());
    (cluster, servers, Clerk::new(ends).unwrap())
}

/// The leader stops waiting for the request, which is executed all the same.
#[test]
fn a_request_that_outlasts_the_timeout_of_its_server_is_not_rejected() {
    lab_test!(|| {
        let (cluster, servers, clerk) = cluster("Test: a slow request", None);
        assert_eq!(clerk.call(0), Ok(1));
        // A server waits ten timeouts for the execution of a committed request.
        let servers = servers.lock().clone();
        servers.iter().flatten().for_each(|it| it.rsm().set_timeout(Duration::from_millis(100)));
        let outcome = clerk.call(1500);
        let next = clerk.call(0);
        if let Err(CallError::Rejected(why)) = &outcome {
            assert_eq!(next, Ok(2), "a request was executed, but got Rejected: {why}");
        }
        assert_eq!((outcome, next), (Ok(2), Ok(3)), "a slow request is executed exactly once");
        cluster.end();
    });
}

/// Three tasks are in the queue of a clerk. After the first has left, a fourth comes and gives up.
#[test]
fn a_task_that_gives_up_takes_no_turn_of_another() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let (cluster, _, clerk) = cluster("Test: a queue at a shared clerk", None);
        assert_eq!(clerk.call(0), Ok(1));
        let clerk = Arc::new(clerk);
        let call = |after, timeout| {
            labrt::sleep(Duration::from_millis(after));
            let (clerk, timeout) = (Arc::clone(&clerk), Duration::from_millis(timeout));
            tester::spawn(move || clerk.call_until(labrt::now() + timeout, 400))
        };
        let calls = [call(0, 5000), call(50, 5000), call(50, 5000), call(400, 50)];
        let outcomes = calls.map(|call| call.join().unwrap());
        let expected = [Ok(2), Ok(3), Ok(4), Err(CallError::TimedOut)];
        assert_eq!(outcomes, expected, "tasks that share a clerk take turns");
        cluster.end();
    });
}

#[test]
fn a_server_that_cannot_restore_a_delivered_snapshot_stops() {
    lab_test!(|| {
        let (cluster, servers, clerk) = cluster("Test: an unreadable snapshot", Some(500));
        cluster.group(0).disconnect_all(ILLITERATE);
        for count in 1..=50 {
            assert_eq!(clerk.call(0), Ok(count));
            // The leader keeps the entries for a follower that has been silent only for a moment.
            labrt::sleep(Duration::from_millis(40));
        }
        cluster.group(0).connect_one(ILLITERATE);
        let raft = servers.lock()[ILLITERATE].clone().unwrap().rsm().raft().clone();
        let until = labrt::now() + Duration::from_secs(10);
        while !raft.state().is_stopped() {
            let is_in_time = labrt::now() < until;
            assert!(is_in_time, "S{ILLITERATE} cannot restore a snapshot, and does not stop");
            labrt::sleep(Duration::from_millis(50));
        }
        assert_eq!(clerk.call(0), Ok(51), "the two others go on");
        cluster.end();
    });
}
