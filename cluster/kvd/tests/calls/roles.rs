//! A client's certificate is not enough to call the methods that servers call on each other.
//!
//! The test asks a real server for all its services and methods, so it also covers any that are
//! added later.

use std::sync::Arc;

use daemon::certs;
use labrpc::transport::{Answer, Request, Transport};
use labrpc::{CallError, ClientEnd, Failure, Method};
use serde::{Deserialize, Serialize};

use crate::servers::{Servers, wait_for};

/// What the commands of an operator call. Nothing else is open to clients.
const OPEN_TO_CLIENTS: [&str; 6] = [
    "Backup.IsBusy",
    "Backup.Part",
    "Cluster.Report",
    "Cluster.Snapshot",
    "Raft.ChangeMembers",
    "Raft.Members",
];

/// The name of no service and no method. The error for it lists those that exist.
const UNKNOWN: &str = "Unknown";

/// A call with arguments that no handler can decode, so that it has no effect even if it is served.
#[derive(Serialize, Deserialize)]
struct Probe;

impl Method for Probe {
    const SERVICE: &'static str = UNKNOWN;
    const METHOD: &'static str = UNKNOWN;
    type Args = Probe;
    type Reply = ();
}

/// Sends each request to a method whose name is known only at run time.
struct Renamed {
    server: ClientEnd,
    service: &'static str,
    method: &'static str,
}

impl Transport for Renamed {
    fn send(&self, mut request: Request, answer: Answer) {
        request.service = self.service;
        request.method = self.method;
        self.server.forward(request, answer);
    }
}

/// The error with which the server answers a [`Probe`] for this method.
fn probe(server: &ClientEnd, service: &'static str, method: &'static str) -> CallError {
    let end = ClientEnd::new(Arc::new(Renamed { server: server.clone(), service, method }));
    let call = || end.call::<Probe>(&Probe).err().filter(|error| *error != CallError::NoReply);
    wait_for("an answer", call)
}

/// The names that the error for an unknown service or method lists, as in `["A", "B"]`.
fn listed_names(error: &CallError) -> Vec<&'static str> {
    let text: &'static str = error.to_string().leak();
    let list = text.split(['[', ']']).nth(1).unwrap_or_else(|| panic!("no list in {text:?}"));
    list.split(", ").map(|name| name.trim_matches('"')).collect()
}

#[test]
fn a_client_can_call_only_the_methods_of_an_operator() {
    let servers = Servers::start_with(1, |rig| {
        certs::create(&rig.folder.join("certs"), &rig.members(1..=1).parse().unwrap(), 1).unwrap();
        vec!["--tls".to_owned(), "certs".to_owned()]
    });
    let tls = Some(certs::load(&servers.rig.folder.join("certs"), "client").unwrap());
    let members = [(1, servers.addresses[0].clone())].into();
    let options = wire::Options { tls, ..wire::Options::new("kvd", wire::CLIENT, members) };
    let endpoint = wire::Endpoint::for_operator(options).unwrap();
    let server = endpoint.end(1);

    let mut open = Vec::new();
    let mut refused = Vec::new();
    for service in listed_names(&probe(&server, UNKNOWN, UNKNOWN)) {
        for method in listed_names(&probe(&server, service, UNKNOWN)) {
            let name = format!("{service}.{method}");
            match probe(&server, service, method).failure() {
                Failure::NoHandler => refused.push(name),
                _ => open.push(name),
            }
        }
    }

    assert_eq!(open, OPEN_TO_CLIENTS);
    for name in ["Raft.AppendEntries", "Raft.CanExecute", "Store.Txn"] {
        assert!(refused.iter().any(|refused| refused == name), "{name} is not in {refused:?}");
    }
}
