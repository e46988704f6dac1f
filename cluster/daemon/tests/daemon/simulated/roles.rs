//! A client cannot speak as a server, whatever it calls itself.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.

use labrpc::{CallError, Failure, Method};
use raft::messages::{AppendEntriesArgs, AppendEntriesReply};
use raft::rpc::{AppendEntries, ListMembers};
use raft::{Index, LogPosition, ServerId, Term};

use super::fixture::{ALL, PLAIN, member_list, metric, simulate};

/// Far beyond any term that a test reaches by elections.
const HIGH_TERM: u64 = 1000;

/// A method that rsm adds to Raft's service.
struct HasWithdrawn;

impl Method for HasWithdrawn {
    const SERVICE: &'static str = "Raft";
    const METHOD: &'static str = "HasWithdrawn";
    type Args = ();
    type Reply = bool;
}

/// An endpoint that gives this id in its hello, and has no data directory.
fn connect_as(id: u32) -> wire::Endpoint {
    let members = member_list(ALL).parse::<daemon::config::Members>().unwrap().0;
    wire::Endpoint::start(wire::Options::new("Sum", id, members)).unwrap()
}

/// Sends server 1 a heartbeat of server 2 as the leader of [`HIGH_TERM`].
fn send_heartbeat(endpoint: &wire::Endpoint) -> Result<AppendEntriesReply, CallError> {
    endpoint.end(1).call::<AppendEntries>(&AppendEntriesArgs {
        term: Term::new(HIGH_TERM),
        leader: ServerId::new(1),
        prev: LogPosition { index: Index::ZERO, term: Term::ZERO },
        entries: Vec::new(),
        leader_commit: Index::ZERO,
        refill: None,
    })
}

#[test]
fn a_client_cannot_call_the_methods_of_raft_and_rsm() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        let client = connect_as(wire::CLIENT);
        client.end(1).call::<ListMembers>(&()).expect("an operator needs this one");

        assert_eq!(send_heartbeat(&client).unwrap_err().failure(), Failure::NoHandler);
        let question = client.end(1).call::<HasWithdrawn>(&()).unwrap_err();
        assert!(question.to_string().contains("only servers may call it"), "{question}");

        assert!(metric(1, "sum_term") < HIGH_TERM);
        assert_eq!(cluster.add(ALL, 1), 1);
    });
}

/// Without TLS, no certificate contradicts the id. But a server must also present its directory.
#[test]
fn a_client_gains_nothing_by_giving_the_id_of_a_server() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        let client = connect_as(2);

        assert_eq!(send_heartbeat(&client).unwrap_err(), CallError::NoReply);
        assert!(client.peers()[0].connected, "the heartbeat has not reached server 1");

        assert!(metric(1, "sum_term") < HIGH_TERM);
        assert_eq!(cluster.add(ALL, 1), 1);
    });
}
