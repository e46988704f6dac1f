//! Lets clients wait while a new server that lists only itself listens for servers with data.
//!
//! That server must accept connections before its program has started, but only the program knows
//! client protocols such as HTTP. So connections of [`wire`] are served immediately, and all others
//! are held, with nothing read from them, until the program takes them.

use std::collections::VecDeque;
use std::io;
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use labrt::Instant;

/// The most connections that are held. A further one closes the oldest, because the new one may
/// come from a server.
const MAX_HELD: usize = 64;

/// A connection is closed after this time, so that no request takes effect long after its client
/// has given up. A server waits longer than this only if it has found a cluster with data.
const HOLD_TIMEOUT: Duration = Duration::from_secs(10);

/// Enough for the first message of wire's TLS handshake.
const PEEK_BYTES: usize = 4096;

/// A port, and the connections that it has accepted but not served.
pub(super) struct EarlyClients {
    port: TcpListener,
    /// Oldest first.
    held: VecDeque<Held>,
}

struct Held {
    /// It does not block.
    stream: TcpStream,
    accepted_at: Instant,
}

impl EarlyClients {
    pub(super) fn new(port: TcpListener) -> io::Result<EarlyClients> {
        port.set_nonblocking(true)?;
        Ok(EarlyClients { port, held: VecDeque::new() })
    }

    /// Accepts new connections, and returns those that have turned out to be wire's. Does not
    /// block.
    pub(super) fn take_wire_connections(&mut self, now: Instant) -> Vec<TcpStream> {
        for stream in self.port.incoming().map_while(Result::ok).take(MAX_HELD) {
            if stream.set_nonblocking(true).is_ok() {
                self.held.push_back(Held { stream, accepted_at: now });
            }
        }

        let mut wire_connections = Vec::new();
        for held in std::mem::take(&mut self.held) {
            if speaks_wire(&held.stream) {
                wire_connections.push(held.stream);
            } else if now - held.accepted_at < HOLD_TIMEOUT {
                self.held.push_back(held);
            }
        }

        let surplus = self.held.len().saturating_sub(MAX_HELD);
        self.held.drain(..surplus);
        wire_connections
    }

    pub(super) fn into_connections(self) -> Vec<TcpStream> {
        self.held.into_iter().map(|held| held.stream).collect()
    }
}

/// Whether the bytes that have arrived so far begin a connection of wire. A TLS client names its
/// protocols in plain text.
fn speaks_wire(stream: &TcpStream) -> bool {
    let mut buffer = [0; PEEK_BYTES];
    let length = stream.peek(&mut buffer).unwrap_or(0);
    match &buffer[..length] {
        [wire::tls::HANDSHAKE, hello @ ..] => {
            hello.windows(wire::tls::PROTOCOL.len()).any(|name| name == wire::tls::PROTOCOL)
        }
        bytes => bytes.starts_with(&wire::MAGIC),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certs;

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Otherwise a server with data could not keep the new one from starting a second cluster.
    #[test]
    fn connections_of_wire_are_not_held() {
        let folder = tempfile::tempdir().unwrap();
        certs::create(folder.path(), &"1=127.0.0.1:0".parse().unwrap(), 1).unwrap();

        for tls in [None, Some(certs::load(folder.path(), "client").unwrap())] {
            let port = TcpListener::bind("127.0.0.1:0").unwrap();
            let members = [(1, port.local_addr().unwrap().to_string())].into();
            let options = wire::Options { tls, ..wire::Options::new("x", wire::CLIENT, members) };
            let _caller = wire::Endpoint::start(options).unwrap();

            let mut clients = EarlyClients::new(port).unwrap();
            rig::wait_for("wire", TIMEOUT, || clients.take_wire_connections(labrt::now()).pop());
        }
    }

    #[test]
    fn only_the_newest_connections_are_held_and_not_for_ever() {
        let port = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = port.local_addr().unwrap();
        let mut clients = EarlyClients::new(port).unwrap();
        let began = labrt::now();

        for _ in 0..=MAX_HELD {
            let client = TcpStream::connect(address).unwrap();
            let is_client = |held: &Held| held.stream.peer_addr().ok() == client.local_addr().ok();
            rig::wait_until("the connection is held", TIMEOUT, || {
                assert!(clients.take_wire_connections(began).is_empty());
                clients.held.back().is_some_and(is_client)
            });
        }
        assert_eq!(clients.held.len(), MAX_HELD);

        clients.take_wire_connections(began + HOLD_TIMEOUT);
        assert!(clients.into_connections().is_empty());
    }
}
