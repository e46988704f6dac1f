//! One clerk is shared by ten times as many calls as its servers can execute.
//!
//! Calls then wait in the clerk's own queue. It must not spend its sessions on calls that are about
//! to time out, or none would succeed. [`load::rise_and_fall`] applies the load and makes the
//! checks.

use std::sync::Arc;
use std::time::Duration;

use rsm::exactly_once::{Clerk, Server};
use tester::{Cluster, ClusterOptions, ServerSetup, hosted, lab_test};

use crate::executor::Executor;
use crate::load::{self, MAX_RAFT_STATE};
use crate::machines::tickets::{Request, Tickets};
use crate::support::{GROUP_SIZE, new_client_ends, server_options};

const REQUEST: Request = Request::Work { millis: 40 };

/// How long a caller waits for its reply.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Makes a call by polling a future. Returns whether it was answered before the deadline.
fn call_as_future(clerk: &Clerk<Tickets>, deadline: labrt::Instant) -> bool {
    let mut executor = Executor::new();
    if deadline == labrpc::NEVER {
        executor.spawn(clerk.call_async(REQUEST));
    } else {
        executor.spawn(clerk.call_async_within(deadline - labrt::now(), REQUEST));
    }
    executor.run(Duration::from_mins(1));
    matches!(executor.outputs[..], [Ok(_)])
}

/// Overloads a clerk with this many sessions. Every other caller blocks, and the rest poll a
/// future.
fn overload(sessions: usize) {
    let cluster = Cluster::new(ClusterOptions::new(GROUP_SIZE), |setup: ServerSetup| {
        let options = server_options(setup, Some(MAX_RAFT_STATE));
        let server = Server::start(options, Tickets::default()).unwrap();
        vec![hosted(server.services(), move || server.kill())]
    });
    cluster.begin("Test: a shared clerk under overload");

    let ends = new_client_ends(&cluster);
    let clerk = Clerk::<Tickets>::with_sessions(ends, sessions.try_into().unwrap()).unwrap();
    let clerk = Arc::new(clerk);

    let name = format!("a shared clerk of {sessions} sessions");
    load::rise_and_fall(&name, &cluster.group(0), CALL_TIMEOUT, |number| {
        let clerk = Arc::clone(&clerk);
        Box::new(move |deadline| {
            if number % 2 == 0 {
                clerk.call_until(deadline, REQUEST).is_ok()
            } else {
                call_as_future(&clerk, deadline)
            }
        })
    });

    // Let the machines finish the requests that are still in the log.
    labrt::sleep(Duration::from_secs(1));
    cluster.end();
}

#[test]
fn one_session_keeps_answering_under_overload() {
    lab_test!(load::options(), || overload(1));
}

/// A `daemon::Client` has 64 sessions, which are enough to make the leader refuse requests.
#[test]
fn many_sessions_keep_answering_under_overload() {
    lab_test!(load::options(), || overload(64));
}
