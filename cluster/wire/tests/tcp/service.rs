//! The unchanged key/value service of the labs, as three endpoints over TCP.

use std::collections::BTreeMap;
use std::time::Duration;

use kvapi::{Clerk as _, Version};
use kvraft::versioned::{Clerk, KvServer};
use labrpc::Server;
use labrt::Persister;
use labrt::net::Listener;
use wire::{CLIENT, Endpoint, Options};

use super::{local_listener, on_sockets_and_simulated};

/// A key/value server, and the endpoint that carries its calls.
struct Member {
    server: KvServer,
    endpoint: Endpoint,
}

impl Member {
    fn start(id: u32, listener: Listener, members: &BTreeMap<u32, String>) -> Member {
        let endpoint = Endpoint::start(Options::new("kv", id, members.clone())).unwrap();
        let persister = Persister::new();
        persister.declare_new().unwrap();
        let options = rsm::Options {
            peers: endpoint.ends(),
            me: id as usize - 1, // Raft counts its servers from 0.
            persister,
            max_raft_state: Some(10_000),
            tuning: raft::Tuning::default(),
        };
        let server = KvServer::start(options).unwrap();

        endpoint.serve(server.services().into_iter().fold(Server::new(), Server::add));
        endpoint.listen_on(listener).unwrap();
        Member { server, endpoint }
    }

    fn is_leader(&self) -> bool {
        self.server.rsm().raft().state().is_leader()
    }
}

/// Starts three servers on free ports. Returns them, and their addresses by id.
fn start_cluster() -> (Vec<Member>, BTreeMap<u32, String>) {
    // Each server must know all addresses when it starts, so the ports are opened first.
    let mut listeners = BTreeMap::new();
    let mut addresses = BTreeMap::new();
    for id in 1..=3 {
        let (listener, address) = local_listener();
        listeners.insert(id, listener);
        addresses.insert(id, address.to_string());
    }

    let servers =
        listeners.into_iter().map(|(id, listener)| Member::start(id, listener, &addresses));
    (servers.collect(), addresses)
}

#[test]
fn kvraft_runs_unchanged_and_survives_its_leader() {
    on_sockets_and_simulated(|| {
        let (mut servers, addresses) = start_cluster();
        let client = Endpoint::start(Options::new("kv", CLIENT, addresses)).unwrap();
        let clerk = Clerk::new(client.ends()).unwrap();

        // Each Put raises the key's version by one, so the value "99" ends up with version 100.
        for number in 0..100 {
            clerk.put("key", &number.to_string(), Version::new(number)).unwrap();
        }

        let leader = servers.iter().position(Member::is_leader);
        let Member { server, endpoint } =
            servers.remove(leader.expect("a leader has executed the Puts"));
        endpoint.stop();
        server.kill();

        // The other two elect a new leader, which has all Puts.
        let began = labrt::now();
        assert_eq!(clerk.get("key").unwrap(), ("99".to_owned(), Version::new(100)));
        assert!(began.elapsed() < Duration::from_secs(20), "{:?}", began.elapsed());
    });
}
