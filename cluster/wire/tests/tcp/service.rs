//! The unchanged key/value service of the labs, as three endpoints over TCP.

use std::collections::BTreeMap;
use std::time::Duration;

use kvapi::{Clerk as _, Version};
use kvraft::versioned::{Clerk, KvServer};
use labrpc::Server;
use labrt::Persister;
use wire::{CLIENT, Endpoint, Options};

use super::{local_listener, on_both};

#[test]
fn kvraft_runs_unchanged_and_survives_its_leader() {
    on_both(|| {
        let mut listeners = BTreeMap::new();
        let mut members = BTreeMap::new();
        for id in 1..=3 {
            let (listener, address) = local_listener();
            listeners.insert(id, listener);
            members.insert(id, address.to_string());
        }
        let mut servers = BTreeMap::new();
        for (id, listener) in listeners {
            let endpoint = Endpoint::start(Options::new("kv", id, members.clone())).unwrap();
            let (peers, me) = (endpoint.ends(), id as usize - 1);
            let (persister, tuning) = (Persister::new(), raft::Tuning::default());
            let options =
                rsm::Options { peers, me, persister, max_raft_state: Some(10_000), tuning };
            let server = KvServer::start(options).unwrap();
            let services = server.services();
            endpoint.serve(services.into_iter().fold(Server::new(), Server::add));
            endpoint.listen_on(listener).unwrap();
            servers.insert(id, (server, endpoint));
        }
        let client = Endpoint::start(Options::new("kv", CLIENT, members)).unwrap();
        let clerk = Clerk::new(client.ends()).unwrap();
        for n in 0..100 {
            clerk.put("key", &n.to_string(), Version::new(n)).unwrap();
        }
        let leads = |(server, _): &(KvServer, Endpoint)| server.rsm().raft().state().is_leader();
        let leader = *servers
            .iter()
            .find(|(_, server)| leads(server))
            .expect("a leader has executed the Puts")
            .0;
        let (old, endpoint) = servers.remove(&leader).unwrap();
        endpoint.stop();
        old.kill();
        let began = labrt::now();
        assert_eq!(clerk.get("key").unwrap(), ("99".to_owned(), Version::new(100)));
        assert!(began.elapsed() < Duration::from_secs(20), "{:?}", began.elapsed());
    });
}
