//! A client cannot call a method that is meant for servers, neither directly nor through a follower
//! that forwards its calls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use labrpc::{CallError, Failure, Server, Service};
use wire::{CLIENT, Endpoint, Options};

use super::{Echo, EchoText, Hang, local_listener, on_sockets_and_simulated, wait_for};

const LEADER: u32 = 1;
const FOLLOWER: u32 = 2;

/// A leader, a follower that forwards the whole service to it, and a client of both. Clients may
/// call [`EchoText`], which returns the id of the server that has executed it.
struct Cluster {
    _leader: Endpoint,
    follower: Endpoint,
    client: Endpoint,
    /// How often the handler of another method has run.
    private_calls: Arc<AtomicU32>,
}

impl Cluster {
    fn start() -> Cluster {
        let (leader_port, leader_address) = local_listener();
        let (follower_port, follower_address) = local_listener();
        let members = BTreeMap::from([
            (LEADER, leader_address.to_string()),
            (FOLLOWER, follower_address.to_string()),
        ]);
        let start = |me| Endpoint::start(Options::new("test", me, members.clone())).unwrap();
        let private_calls = Arc::new(AtomicU32::new(0));

        // The leader runs a newer build, with a method that the follower does not know.
        let leader = start(LEADER);
        let calls = Arc::clone(&private_calls);
        let newer = service(LEADER, &private_calls)
            .method::<Hang>(move |()| _ = calls.fetch_add(1, Ordering::Relaxed));
        leader.serve(Server::new().add(newer));
        leader.listen_on(leader_port).unwrap();

        let follower = start(FOLLOWER);
        follower.serve(Server::new().add(service(FOLLOWER, &private_calls)));
        follower.forward(vec!["Test".to_owned()], || Some(LEADER));
        follower.listen_on(follower_port).unwrap();

        let client = start(CLIENT);
        for server in [LEADER, FOLLOWER] {
            let executor = || client.end(server).call::<EchoText>(&String::new());
            wait_for("a reply of the leader", || executor() == Ok(LEADER.to_string()));
        }
        Cluster { _leader: leader, follower, client, private_calls }
    }
}

fn service(id: u32, private_calls: &Arc<AtomicU32>) -> Service {
    let calls = Arc::clone(private_calls);
    let count_and_echo = move |bytes| {
        calls.fetch_add(1, Ordering::Relaxed);
        bytes
    };
    Service::for_servers("Test")
        .allow_clients::<EchoText>()
        .method::<EchoText>(move |_| id.to_string())
        .method::<Echo>(count_and_echo)
}

#[test]
fn only_a_server_can_call_a_method_for_servers() {
    on_sockets_and_simulated(|| {
        let cluster = Cluster::start();
        for server in [LEADER, FOLLOWER] {
            let error = cluster.client.end(server).call::<Echo>(&vec![1]).unwrap_err();
            let expected = CallError::ServersOnly { service: "Test", method: "Echo" };
            assert_eq!(error, CallError::Remote(expected.to_string()));
        }
        assert_eq!(cluster.private_calls.load(Ordering::Relaxed), 0);

        assert_eq!(cluster.follower.end(LEADER).call::<Echo>(&vec![1]), Ok(vec![1]));
        assert_eq!(cluster.private_calls.load(Ordering::Relaxed), 1);
    });
}

#[test]
fn a_follower_forwards_no_method_for_servers_that_it_does_not_know() {
    on_sockets_and_simulated(|| {
        let cluster = Cluster::start();
        let error = cluster.client.end(FOLLOWER).call::<Hang>(&()).unwrap_err();
        assert_eq!(error.failure(), Failure::NoHandler);
        assert_eq!(cluster.private_calls.load(Ordering::Relaxed), 0);
    });
}
