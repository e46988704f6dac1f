//! Servers whose machine causes trouble: one that is slower than the timeouts of servers and
//! callers, and one that cannot restore a snapshot.

use std::sync::Arc;
use std::time::Duration;

use rsm::exactly_once::{CallError, Clerk, Server, Service};
use tester::{Cluster, ClusterOptions, TestOptions, assert_eq, hosted, lab_test};

use crate::machines::counters::{Counters, Restoring};
use crate::machines::tickets::{Request, Tickets};
use crate::support::{GROUP_SIZE, Servers, cluster_with_handles, new_client_ends, server_options};

/// The server whose machine fails to restore any snapshot.
const BROKEN_SERVER: usize = 2;

/// Starts three servers, whose machines `new_machine` creates from their indexes.
fn start_cluster<M: Service>(
    title: &str,
    max_raft_state: Option<usize>,
    new_machine: fn(usize) -> M,
) -> (Cluster, Servers<Server<M>>, Clerk<M>) {
    let cluster_options = ClusterOptions::new(GROUP_SIZE);
    let (cluster, servers) = cluster_with_handles(cluster_options, move |setup, servers| {
        let me = setup.me;
        let options = server_options(setup, max_raft_state);
        let server = Server::start(options, new_machine(me)).unwrap();
        servers.insert(me, server.clone());
        vec![hosted(server.services(), move || server.kill())]
    });
    cluster.begin(title);
    let ends = new_client_ends(&cluster);
    (cluster, servers, Clerk::new(ends).unwrap())
}

/// The leader stops waiting for the request, which is executed all the same.
#[test]
fn a_request_that_outlasts_the_timeout_of_its_server_is_not_rejected() {
    lab_test!(|| {
        let (cluster, servers, clerk) = start_cluster("Test: a slow request", None, |_| Tickets(0));
        assert_eq!(clerk.call(Request::Take), Ok(1));

        // A server waits ten timeouts for the execution of a committed request, here 1 s.
        for server in servers.all() {
            server.rsm().set_timeout(Duration::from_millis(100));
        }
        let outcome = clerk.call(Request::Work { millis: 1500 });
        let next = clerk.call(Request::Take);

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
    const REQUEST_MILLIS: u64 = 400;
    /// Much shorter than a request.
    const MOMENT: Duration = Duration::from_millis(50);
    /// Longer than all requests together.
    const AMPLE_TIME: Duration = Duration::from_secs(5);

    lab_test!(TestOptions::default().without_pauses(), || {
        let (cluster, _, clerk) =
            start_cluster("Test: a queue at a shared clerk", None, |_| Tickets(0));
        assert_eq!(clerk.call(Request::Take), Ok(1));

        let clerk = Arc::new(clerk);
        let call_after = |delay: Duration, timeout: Duration| {
            labrt::sleep(delay);
            let clerk = Arc::clone(&clerk);
            let request = Request::Work { millis: REQUEST_MILLIS };
            tester::spawn(move || clerk.call_until(labrt::now() + timeout, request))
        };

        // The last call arrives and gives up while the second one is being executed.
        let calls = [
            call_after(Duration::ZERO, AMPLE_TIME),
            call_after(MOMENT, AMPLE_TIME),
            call_after(MOMENT, AMPLE_TIME),
            call_after(Duration::from_millis(REQUEST_MILLIS), MOMENT),
        ];
        let outcomes = calls.map(|call| call.join().unwrap());
        let expected = [Ok(2), Ok(3), Ok(4), Err(CallError::TimedOut)];
        assert_eq!(outcomes, expected, "tasks that share a clerk take turns");
        cluster.end();
    });
}

/// If the server kept running, it would execute the later entries on the wrong state.
#[test]
fn a_server_that_cannot_restore_a_delivered_snapshot_stops() {
    const MAX_RAFT_STATE: usize = 500;
    const MISSED_REQUESTS: u64 = 50;
    const CLIENT: usize = 0;

    lab_test!(|| {
        let new_machine = |me| {
            Counters::new(if me == BROKEN_SERVER { Restoring::Fails } else { Restoring::Works })
        };
        let (cluster, servers, clerk) =
            start_cluster("Test: an unreadable snapshot", Some(MAX_RAFT_STATE), new_machine);

        // The server misses so many requests that it needs a snapshot.
        cluster.group(0).disconnect_all(BROKEN_SERVER);
        for count in 1..=MISSED_REQUESTS {
            assert_eq!(clerk.call(CLIENT), Ok(count));
            // The leader keeps the entries for a follower that has been silent only for a moment.
            labrt::sleep(Duration::from_millis(40));
        }

        cluster.group(0).connect_one(BROKEN_SERVER);
        let raft = servers.get(BROKEN_SERVER).rsm().raft().clone();
        let deadline = labrt::now() + Duration::from_secs(10);
        while !raft.state().is_stopped() {
            let is_in_time = labrt::now() < deadline;
            assert!(is_in_time, "S{BROKEN_SERVER} cannot restore a snapshot, and does not stop");
            labrt::sleep(Duration::from_millis(50));
        }
        assert_eq!(clerk.call(CLIENT), Ok(MISSED_REQUESTS + 1), "the two others go on");
        cluster.end();
    });
}
