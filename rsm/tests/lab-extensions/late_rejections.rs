//! A clerk says `Rejected` only if no copy of the request can still be executed.
//!
//! A request of a new kind is rejected during a rollout, and accepted after it. So a copy that the
//! network holds back for long enough is executed, although a later one was rejected.

use std::assert_matches;
use std::time::Duration;

use labrpc::{Group, Host, LinkFaults};
use rsm::exactly_once::{CallError, Clerk, Server, Service};

use crate::machines::offices::build_3::Request;
use crate::machines::offices::{build_2 as old, build_3 as new};
use crate::seeds::for_seeds;

/// Longer than a clerk needs to give up on one attempt, and to have another one rejected.
const DELAY: Duration = Duration::from_secs(15);

/// The server that gets the new build last.
const LAST: usize = 2;

fn start<M: Service + Default>(host: &Host) -> Server<M> {
    let options = rsm::Options {
        peers: host.peers(),
        me: host.index(),
        persister: host.disk(),
        max_raft_state: None,
        tuning: raft::Tuning::default(),
    };
    let server = Server::start(options, M::default()).unwrap();
    host.serve(server.services());
    server
}

/// A group whose servers have the new build, apart from [`LAST`].
struct Rollout {
    group: Group,
    clerk: Clerk<new::Office>,
    upgraded: Vec<Server<new::Office>>,
    last: Server<old::Office>,
    /// The number of requests before the new one.
    last_ticket: u64,
}

impl Rollout {
    /// Afterwards an upgraded server leads, and the clerk knows which.
    fn begin() -> Rollout {
        let group = Group::new(3);
        let hosts = group.hosts();
        let clerk = Clerk::<new::Office>::new(group.ends()).unwrap();
        let old_servers: Vec<Server<old::Office>> = hosts.iter().map(start).collect();
        clerk.call(Request::Old).unwrap();

        for (host, server) in hosts.iter().zip(old_servers) {
            host.stop_serving();
            server.kill();
        }
        let upgraded = hosts[..LAST].iter().map(start).collect();
        clerk.call(Request::Old).unwrap();

        let last = start(&hosts[LAST]);
        labrt::sleep(Duration::from_secs(1));
        let last_ticket = clerk.call(Request::Old).unwrap();
        Rollout { group, clerk, upgraded, last, last_ticket }
    }

    fn stop_last_server(&self) {
        self.group.hosts()[LAST].stop_serving();
        self.last.kill();
    }

    /// Gives the link from the clerk to the leader these faults, for the next attempt only.
    fn disturb_next_attempt(&self, faults: LinkFaults) {
        let leads = |server: &Server<new::Office>| server.rsm().raft().state().is_leader();
        let link = format!("client>S{}", self.upgraded.iter().position(leads).unwrap());
        let network = self.group.network().clone();
        network.set_link(link.as_str(), faults).unwrap();
        labrt::after(Duration::from_millis(500), move || {
            network.set_link(link.as_str(), LinkFaults::default()).unwrap();
        });
    }

    fn send_new_request(&self) -> Result<u64, CallError> {
        self.clerk.call(Request::Fourth)
    }

    /// Upgrades the last server, waits for any late copy, and returns how often the new request
    /// was executed.
    fn finish(mut self) -> u64 {
        self.stop_last_server();
        self.upgraded.push(start(&self.group.hosts()[LAST]));
        labrt::sleep(2 * DELAY);
        let next_ticket = self.clerk.call(Request::Old).unwrap();
        next_ticket - self.last_ticket - 1
    }
}

#[test]
fn a_request_whose_only_copy_is_rejected_is_never_executed() {
    for_seeds(5, |_| {
        let rollout = Rollout::begin();
        let outcome = rollout.send_new_request();
        assert_matches!(outcome, Err(CallError::Rejected(_)));
        assert_eq!(rollout.finish(), 0);
    });
}

/// The retry is rejected by the leader if the last server is down. Otherwise that server may also
/// reject it, because it cannot decode it.
#[test]
fn a_rejected_retry_does_not_speak_for_a_delayed_attempt() {
    for_seeds(10, |seed| {
        let rollout = Rollout::begin();
        if seed.is_multiple_of(2) {
            rollout.stop_last_server();
        }
        rollout.disturb_next_attempt(LinkFaults { latency: DELAY, ..LinkFaults::default() });

        let outcome = rollout.send_new_request();
        assert_matches!(outcome, Err(CallError::RetryRejected(_)));
        assert_eq!(rollout.finish(), 1);
    });
}

#[test]
fn a_rejection_does_not_speak_for_a_duplicate() {
    for_seeds(5, |_| {
        let rollout = Rollout::begin();
        rollout.disturb_next_attempt(LinkFaults { duplicate: 1.0, ..LinkFaults::default() });
        let outcome = rollout.send_new_request();
        assert_matches!(outcome, Err(CallError::RetryRejected(_)));
    });
}
