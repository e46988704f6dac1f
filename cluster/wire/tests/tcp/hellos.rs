//! A server refuses a caller that does not belong to its cluster, and tells it why.
//!
//! A *hello* is the first frame of a connection. It is encoded by hand here, in order to send what
//! no endpoint would. It goes to server 1 of the cluster `test`, whose other member is server 2.

use std::io::Read;
use std::net::SocketAddr;
use std::time::Duration;

use wire::{Limits, VERSION};

use super::raw::{connect, hello_frame};
use super::{server, wait_for};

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
    String::from_utf8_lossy_owned(answer)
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
