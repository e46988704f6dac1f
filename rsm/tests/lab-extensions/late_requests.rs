//! A request that reaches the leader after its caller has timed out. A real server cannot know
//! that, so a simulated one must execute the request too.

use std::time::Duration;

use labrpc::{Group, LinkFaults};
use rsm::exactly_once::{CallError, Clerk, Server, Service};
use rsm::{Options, Rsm};
use tester::{assert_eq, lab_test};

use crate::machines::tickets::{Request, TicketRpc, Tickets};

/// How long a caller waits for its reply.
const TIMEOUT: Duration = Duration::from_millis(200);

/// How long a delayed request travels, which is far longer than [`TIMEOUT`].
const DELAY: Duration = Duration::from_secs(1);

/// The name that a [`Group`] gives to the link from its client to server 0.
const CLIENT_TO_SERVER: &str = "client>S0";

/// The options of the group's only server.
fn options(group: &Group) -> Options {
    let host = &group.hosts()[0];
    Options {
        peers: host.peers(),
        me: 0,
        persister: host.disk(),
        max_raft_state: None,
        tuning: Default::default(),
    }
}

/// Slows down the link from the group's client to its only server.
fn delay_requests(group: &Group) {
    let faults = LinkFaults { latency: DELAY, ..LinkFaults::default() };
    group.network().set_link(CLIENT_TO_SERVER, faults).unwrap();
}

/// The request is a plain RPC, which `Rsm::serve` submits.
#[test]
fn a_late_rpc_is_executed() {
    lab_test!(|| {
        let group = Group::new(1);
        let rsm = Rsm::start(options(&group), Tickets::default()).unwrap();
        let service = rsm.serve::<TicketRpc>(labrpc::Service::new(Tickets::NAME), Result::ok);
        group.hosts()[0].serve(rsm.services(service));
        while !rsm.raft().state().is_leader() {
            labrt::sleep(TIMEOUT);
        }

        delay_requests(&group);
        assert!(group.ends()[0].call_within::<TicketRpc>(TIMEOUT, &Request::Take).is_err());

        labrt::sleep(2 * DELAY);
        assert_eq!(rsm.with_machine(|tickets| tickets.0), 1);
        rsm.kill();
    });
}

/// The request comes from a clerk, which has opened its session with an earlier request.
#[test]
fn a_late_request_of_a_session_is_executed() {
    lab_test!(|| {
        let group = Group::new(1);
        let server = Server::start(options(&group), Tickets::default()).unwrap();
        group.hosts()[0].serve(server.services());
        let clerk = Clerk::<Tickets>::new(group.ends()).unwrap();
        clerk.call(Request::Take).unwrap();

        delay_requests(&group);
        assert_eq!(clerk.call_within(TIMEOUT, Request::Take), Err(CallError::TimedOut));

        labrt::sleep(2 * DELAY);
        assert_eq!(server.rsm().with_machine(|state| state.machine().0), 2);
        server.kill();
    });
}
