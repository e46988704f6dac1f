//! A server answers each caller in a format that the caller's build understands.
//!
//! The first frame of a connection, the *hello*, has a flag for each newer feature of replies. Each
//! test calls a server twice: by hand without flags, as an early build would, and through today's
//! endpoint. There are two such features:
//!
//! - A *fingerprint* is a hash of a type's shape, which precedes each encoded value. Early builds
//!   computed a *shallow* one, and must still be answered with that.
//! - A *refusal* marks a reply as "busy" or "not the leader", with a kind of frame of its own.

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

/// A type that makes the shallow and the full fingerprint differ.
///
/// labgob discovers a type's shape by deserialising made-up values, such as 1 for a number. This
/// type rejects 1, at which early builds gave up and left the rest out of the fingerprint.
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
    const SERVICE: &'static str = "Test";
    const METHOD: &'static str = "List";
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
    let service = Service::new("Test").method::<List<u8>>(|()| vec![(Even(2), 2)]);
    endpoint.serve(Server::new().add(service));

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
    let busy = Service::new("Test").deferred_method::<List<u8>>(|(), caller| {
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
