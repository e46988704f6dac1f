//! The hello: a false identity is refused with the reason, and the hello's flags select the format
//! of replies.
//!
//! A hello is the first frame of a connection. These tests encode frames by hand, in order to send
//! what today's endpoints never would. They all call server 1 of the cluster `test`, whose other
//! member is server 2.
//!
//! A *fingerprint* is a hash of a type's shape, which precedes each encoded value. Early builds
//! computed a *shallow* one, and must still be answered with that.

use std::io::Read;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use labgob::Fingerprint;
use labrpc::{CallError, Method, Refusal, Server, Service};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use wire::{CLIENT, Limits, VERSION};

use super::raw::{REQUEST, connect, frame, hello_frame, request_body};
use super::server;

/// The kind of a frame that carries an ordinary reply.
const REPLY: u8 = 5;

/// A frame's header has the length of the body (4 bytes), the kind, a call id and a checksum.
const HEADER_BYTES: usize = 17;
const KIND_OFFSET: usize = 4;

/// Connects, sends a hello, and returns the received data until the connection closes.
fn answer_to_hello(address: SocketAddr, version: u16, from: u32, to: u32, cluster: &str) -> String {
    let mut stream = connect(address, &hello_frame(version, from, to, cluster));
    stream.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer); // A welcome does not end the connection.
    String::from_utf8_lossy(&answer).into_owned()
}

#[test]
fn a_false_identity_is_refused_by_name() {
    let (endpoint, address) = server(Limits::default());
    let assert_refused = |version, from, to, cluster: &str, reason: &str| {
        let answer = answer_to_hello(address, version, from, to, cluster);
        assert!(answer.contains(reason), "{answer:?} instead of {reason:?}");
    };

    assert_refused(VERSION + 1, 2, 1, "test", "protocol version 2, but this server speaks 1");
    assert_refused(VERSION, 2, 1, "live", r#"cluster "live", but this server belongs to "test""#);
    assert_refused(VERSION, 2, 3, "test", "a call for server 3, but this is server 1");
    assert_refused(VERSION, 7, 1, "test", "server 7 is not another member");
    assert_refused(VERSION, 1, 1, "test", "server 1 is not another member");
    super::wait_for("all connections to close", || endpoint.incoming_connections() == 0);

    // The real server 2 gets an answer without any such reason.
    let welcome = answer_to_hello(address, VERSION, 2, 1, "test");
    assert!(!welcome.is_empty() && !welcome.contains("server"), "{welcome:?}");
}

/// A type that rejects the value 1, which labgob makes up in order to trace it. Early builds
/// therefore left everything after it out of a fingerprint.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "u8")]
struct Even(u8);

impl TryFrom<u8> for Even {
    type Error = &'static str;

    fn try_from(number: u8) -> Result<Even, &'static str> {
        if number.is_multiple_of(2) { Ok(Even(number)) } else { Err("odd") }
    }
}

/// A method whose reply has a `T` behind an [`Even`], where only a full fingerprint sees it.
struct List<T>(std::marker::PhantomData<T>);

impl<T: Serialize + DeserializeOwned + Send + 'static> Method for List<T> {
    const SERVICE: &'static str = "S";
    const METHOD: &'static str = "M";
    type Args = ();
    type Reply = Vec<(Even, T)>;
}

/// Calls [`List`] like an early build, whose hello has no flags. Returns the kind of the answer's
/// frame, and the connection, from which its body can be read next.
fn call_list_without_flags(address: SocketAddr) -> (u8, TcpStream) {
    let request = request_body::<List<u8>>(&labgob::encode(&()).unwrap());
    let frames = [hello_frame(VERSION, CLIENT, 1, "test"), frame(REQUEST, 1, &request)];
    let mut stream = connect(address, &frames.concat());

    // Skip the welcome and any pings, which have no body.
    let mut header = [0; HEADER_BYTES];
    while header.starts_with(&0_u32.to_le_bytes()) {
        stream.read_exact(&mut header).unwrap();
    }
    (header[KIND_OFFSET], stream)
}

#[test]
fn only_a_caller_without_the_flag_in_its_hello_gets_shallow_fingerprints() {
    let (endpoint, address) = server(Limits::default());
    endpoint
        .serve(Server::new().add(Service::new("S").method::<List<u8>>(|()| vec![(Even(2), 2)])));

    // The body of a reply begins with the fingerprint of its type.
    let (_, mut stream) = call_list_without_flags(address);
    let mut reply = [0; 4];
    stream.read_exact(&mut reply).unwrap();
    assert_eq!(Fingerprint::of_value(&reply), Fingerprint::shallow_of::<Vec<(Even, u8)>>());

    // Only the full fingerprint shows that this caller expects another type.
    let client = super::client(address, Duration::from_secs(20));
    let outcome = client.end(1).call::<List<i8>>(&()).map(drop);
    assert!(matches!(outcome, Err(CallError::Decode { what: "reply", .. })), "{outcome:?}");
}

#[test]
fn only_a_caller_with_the_flag_in_its_hello_learns_of_a_refusal() {
    let (endpoint, address) = server(Limits::default());
    let busy = Service::new("S").deferred_method::<List<u8>>(|(), caller| {
        caller.refusing(Some(Refusal::Busy)).respond(&Vec::new());
    });
    endpoint.serve(Server::new().add(busy));

    let (kind, _stream) = call_list_without_flags(address);
    assert_eq!(kind, REPLY, "older builds close the connection at any other kind of frame");

    let timeout = Duration::from_secs(20);
    let client = super::client(address, timeout);
    let (reply, refusal) = client.end(1).attempt::<List<u8>>(timeout, &());
    assert_eq!((reply.map(|list| list.len()), refusal), (Ok(0), Some(Refusal::Busy)));
}
