//! Endpoints on the loopback interface for the tests.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use labrpc::{Method, Server, Service};
use labrt::net::Listener;
use wire::{CLIENT, Endpoint, Limits, Options};

/// Returns its argument.
pub struct Echo;

impl Method for Echo {
    const SERVICE: &'static str = "Test";
    const METHOD: &'static str = "Echo";
    type Args = Vec<u8>;
    type Reply = Vec<u8>;
}

/// Never answers.
pub struct Hang;

impl Method for Hang {
    const SERVICE: &'static str = "Test";
    const METHOD: &'static str = "Hang";
    type Args = ();
    type Reply = ();
}

/// [`Echo`] for large messages. A string is copied as a whole, whereas serde visits every byte of a
/// vector, which takes many seconds in an unoptimised build.
pub struct EchoText;

impl Method for EchoText {
    const SERVICE: &'static str = "Test";
    const METHOD: &'static str = "EchoText";
    type Args = String;
    type Reply = String;
}

/// A server with the three methods above.
pub fn test_server() -> Server {
    // `Hang` keeps its callers, because dropping one would answer it with `NoReply`.
    let kept = labrt::Mutex::new(Vec::new());
    let service = Service::new("Test")
        .method::<Echo>(|bytes| bytes)
        .method::<EchoText>(|text| text)
        .deferred_method::<Hang>(move |(), caller| kept.lock().push(caller));
    Server::new().add(service)
}

/// Listens on a free loopback port, real or simulated, and returns its address too.
pub fn local_listener() -> (Listener, SocketAddr) {
    rig::raise_file_limit();
    let listener = Listener::bind(&[([127, 0, 0, 1], 0).into()]).expect("loopback has free ports");
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// Server 1 of a cluster called `test`, whose other member cannot be reached, and its address.
pub fn server(limits: Limits) -> (Endpoint, SocketAddr) {
    let (listener, address) = local_listener();
    let members = BTreeMap::from([(1, address.to_string()), (2, "127.0.0.1:1".to_owned())]);
    let endpoint = Endpoint::start(Options { limits, ..Options::new("test", 1, members) }).unwrap();
    endpoint.serve(test_server());
    endpoint.listen_on(listener).unwrap();
    (endpoint, address)
}

/// A client of that server.
pub fn client(address: SocketAddr, deadline: Duration) -> Endpoint {
    let members = BTreeMap::from([(1, address.to_string())]);
    Endpoint::start(Options { deadline, ..Options::new("test", CLIENT, members) }).unwrap()
}

/// Waits until `done` holds; fails after 20 s.
pub fn wait_for(what: &str, mut done: impl FnMut() -> bool) {
    let began = labrt::now();
    while !done() {
        assert!(began.elapsed() < Duration::from_secs(20), "timed out waiting for {what}");
        labrt::sleep(Duration::from_millis(10));
    }
}
