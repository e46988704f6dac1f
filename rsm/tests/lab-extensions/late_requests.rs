//! A request that reaches the leader after its caller has timed out. A real server cannot know
//! that, so a simulated one must execute the request too.

use std::time::Duration;

use labrpc::{Group, LinkFaults, Method};
use rsm::exactly_once::{CallError, Clerk, Server, Service};
use rsm::typed::{Accepts, Request};
use rsm::{Options, Rsm, StateMachine};
use serde::{Deserialize, Serialize};
use tester::{assert_eq, lab_test};

/// How long a caller waits for its reply.
const TIMEOUT: Duration = Duration::from_millis(200);

/// How long a delayed request travels, which is far longer than [`TIMEOUT`].
const DELAY: Duration = Duration::from_secs(1);

/// The name that a [`Group`] gives to the link from its client to server 0.
const CLIENT_TO_SERVER: &str = "client>S0";

/// The replicated state: how many requests have been executed.
#[derive(Default, Serialize, Deserialize)]
struct Counter(u64);

/// The counter's only request. Its reply is empty, because the tests read the counter directly.
#[derive(Clone, Serialize, Deserialize)]
struct Increment;

impl StateMachine for Counter {
    type Request = Increment;
    type Reply = ();

    fn do_op(&mut self, request: Increment) {
        request.execute(self);
    }
}

/// Lets a [`Server`] offer the counter to clerks with sessions.
impl Service for Counter {
    const NAME: &'static str = "Counter";
}

impl Request<Counter> for Increment {
    type Reply = ();

    fn execute(self, counter: &mut Counter) {
        counter.0 += 1;
    }
}

/// Converts to and from the machine's own request and reply types, which are the same ones here.
impl Accepts<Increment> for Counter {
    fn request(request: Increment) -> Increment {
        request
    }

    fn reply(_empty: ()) {}
}

/// The RPC method that carries an [`Increment`] without a session.
struct IncrementRpc;

impl Method for IncrementRpc {
    const SERVICE: &'static str = "Counter";
    const METHOD: &'static str = "Increment";
    type Args = Increment;
    type Reply = ();
}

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
        let rsm = Rsm::start(options(&group), Counter::default()).unwrap();
        // The caller will have timed out, so the reply need not say how the request ended.
        let service = rsm.serve::<IncrementRpc>(labrpc::Service::new(Counter::NAME), |_outcome| ());
        group.hosts()[0].serve(rsm.services(service));
        while !rsm.raft().state().is_leader() {
            labrt::sleep(TIMEOUT);
        }

        delay_requests(&group);
        assert!(group.ends()[0].call_within::<IncrementRpc>(TIMEOUT, &Increment).is_err());

        labrt::sleep(2 * DELAY);
        assert_eq!(rsm.with_machine(|counter| counter.0), 1);
        rsm.kill();
    });
}

/// The request comes from a clerk, which has opened its session with an earlier increment.
#[test]
fn a_late_request_of_a_session_is_executed() {
    lab_test!(|| {
        let group = Group::new(1);
        let server = Server::start(options(&group), Counter::default()).unwrap();
        group.hosts()[0].serve(server.services());
        let clerk = Clerk::<Counter>::new(group.ends()).unwrap();
        clerk.call(Increment).unwrap();

        delay_requests(&group);
        assert_eq!(clerk.call_within(TIMEOUT, Increment), Err(CallError::TimedOut));

        labrt::sleep(2 * DELAY);
        assert_eq!(server.rsm().with_machine(|state| state.machine().0), 2);
        server.kill();
    });
}
