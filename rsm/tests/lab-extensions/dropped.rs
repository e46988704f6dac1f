//! A server runs for as long as the program holds some part of it, and no longer.
//!
//! Such a part is an [`Rsm`] handle, its RPC services, or a handle to its Raft. Dropping the last
//! one must stop all of the server's tasks, and answer the callers that still wait.

use std::time::Duration;

use labrpc::{Network, Service};
use rsm::{Options, Rsm, timed};
use tester::lab_test;

use crate::machines::tickets::{Request, Tickets};
use crate::machines::timed_offices::old::Office;

fn single_server_options() -> Options {
    let peers = vec![Network::new().make_end("me").unwrap()];
    let persister = crate::support::new_disk();
    Options { peers, me: 0, persister, max_raft_state: None, tuning: raft::Tuning::default() }
}

/// Checks that a server runs while only `part` of it is held, and stops once that is dropped.
/// `raft` must be an unowned handle, which observes the server without keeping it alive.
/// The run also fails if one of the server's tasks remains.
fn check_runs_while_held<T>(raft: raft::Raft, part: T) {
    labrt::sleep(Duration::from_secs(1));
    assert!(!raft.state().is_stopped(), "a part of the server is still held");

    drop(part);
    labrt::sleep(Duration::from_secs(1));
    assert!(raft.state().is_stopped(), "nobody holds the server, but it still runs");
}

#[test]
fn a_server_stops_with_its_last_handle_or_service() {
    lab_test!(|| {
        // Each function keeps one part of a server, and drops the rest.
        type Part = Box<dyn Send>;
        let parts: [fn(Rsm<Tickets>) -> Part; 3] = [
            |rsm| Box::new(rsm),
            |rsm| Box::new(rsm.services(Service::new("Tickets"))),
            |rsm| Box::new(rsm.raft().clone()),
        ];
        for part in parts {
            let rsm = Rsm::start(single_server_options(), Tickets::default()).unwrap();
            check_runs_while_held(rsm.raft().unowned(), part(rsm));
        }

        // The task that writes the ticks of a timed server must not keep it alive either.
        let server = timed::Server::start(single_server_options(), Office::default()).unwrap();
        check_runs_while_held(server.rsm().raft().unowned(), server);
    });
}

/// When a server is dropped, the task that executes entries races with the one that empties the
/// queue. The test repeats the scenario, so that it meets several orders of the two.
#[test]
fn a_dropped_server_still_calls_back_for_its_queued_requests() {
    const ROUNDS: usize = 20;
    const REQUESTS: usize = 50;

    lab_test!(|| {
        for _ in 0..ROUNDS {
            let rsm = Rsm::start(single_server_options(), Tickets::default()).unwrap();
            while !rsm.raft().state().is_leader() {
                labrt::sleep(Duration::from_millis(50));
            }

            // With room for only one request in the log, the others wait in the queue.
            rsm.set_max_unexecuted(1);
            let mut outcomes = Vec::new();
            for _ in 0..REQUESTS {
                let (sender, receiver) = labrt::oneshot::channel();
                rsm.submit_for_client(Request::Take, move |outcome| _ = sender.send(outcome));
                outcomes.push(receiver);
            }

            drop(rsm);
            for outcome in outcomes {
                assert!(outcome.recv().is_ok(), "a callback was dropped without a call");
            }
        }
        labrt::sleep(Duration::from_secs(2)); // the servers' tasks and timers end
    });
}
