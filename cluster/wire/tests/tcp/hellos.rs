//! A server refuses a caller that does not belong to its cluster, and tells it why.
//!
//! A *hello* is the first frame of a connection. It is encoded by hand here, in order to send what
//! no endpoint would. It goes to server 1 of the cluster `test`, whose other member is server 2.

use std::collections::BTreeMap;
use std::io::Read;
use std::net::SocketAddr;
use std::time::Duration;

use wire::{Endpoint, Limits, Options, VERSION};

use super::raw::{connect, hello_frame};
use super::{local_listener, server, wait_for};

struct Hello {
    version: u16,
    from: u32,
    to: u32,
    cluster: &'static str,
}

const VALID: Hello = Hello { version: VERSION, from: 2, to: 1, cluster: "test" };

/// Connects, sends `hello`, and returns what arrives until the connection closes or falls silent.
fn answer_to(hello: Hello, address: SocketAddr) -> String {
    let Hello { version, from, to, cluster } = hello;
    let mut stream = connect(address, &hello_frame(version, from, to, cluster));
    stream.set_read_timeout(Some(Duration::from_secs(1))).unwrap();

    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer); // A welcome does not end the connection.
    String::from_utf8_lossy(&answer).into_owned()
}

#[test]
fn a_false_identity_is_refused_by_name() {
    let (endpoint, address) = server(Limits::default());

    let cases = [
        (Hello { version: VERSION + 1, ..VALID }, "protocol version 2, but this server speaks 1"),
        (
            Hello { cluster: "live", ..VALID },
            r#"cluster "live", but this server belongs to "test""#,
        ),
        (Hello { to: 3, ..VALID }, "a call for server 3, but this is server 1"),
        (Hello { from: 7, ..VALID }, "server 7 is not another member"),
        (Hello { from: 1, ..VALID }, "server 1 is not another member"),
    ];
    for (hello, reason) in cases {
        let answer = answer_to(hello, address);
        assert!(answer.contains(reason), "{answer:?} instead of {reason:?}");
    }
    wait_for("all connections to close", || endpoint.incoming_connections() == 0);

    // The real server 2 gets an answer without any such reason.
    let welcome = answer_to(VALID, address);
    assert!(!welcome.is_empty() && !welcome.contains("server"), "{welcome:?}");
}

/// A server of release 0.1.17 sends full fingerprints only to a caller that sets bit 0, and the
/// kind of a refusal only to one that sets bit 1. This release reads neither.
#[test]
fn every_hello_has_the_flags_that_release_0_1_17_needs() {
    for me in [2, wire::CLIENT] {
        let (listener, address) = local_listener();
        let mut members = BTreeMap::from([(1, address.to_string())]);
        if me != wire::CLIENT {
            members.insert(me, "127.0.0.1:0".to_owned());
        }
        let _caller = Endpoint::start(Options::new("test", me, members)).unwrap();

        // The magic number, the frame's length and its kind precede the flags.
        let (mut stream, _) = listener.accept().unwrap();
        stream.read_exact(&mut [0; wire::MAGIC.len() + 4 + 1]).unwrap();
        let mut flags = [0; 8];
        stream.read_exact(&mut flags).unwrap();
        assert_eq!(u64::from_le_bytes(flags) & 0b11, 0b11, "from {me}");
    }
}
