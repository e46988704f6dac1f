//! How the event loop accepts a connection, gives it its turns, and finally removes it.
//!
//! A connection is known by its *slot* in `Front::connections`, which is also the token of its
//! socket's events. It leaves that table when it is closed, or when its first bytes show that it
//! belongs to the gRPC server or to `wire`, the transport between servers. A *draining* connection
//! has had its last answer and waits for its peer to close, so it is not counted as a client.

use std::cell::Cell;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use log::warn;
use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Poll, Token};
use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle};

use super::answer::ConnectionId;
use super::connection::{Connection, NextStep};
use super::protocol::Context;
use super::stream::Stream;
use super::{Front, LISTENERS};

/// The number of extra connections that are accepted once the client limit is reached, because a
/// new connection may come from another server. As soon as a connection turns out to be a client's,
/// it is rejected. If the extra connections are used up too, each new connection closes the oldest
/// idle one.
const SPARE_CONNECTIONS: usize = 100;

/// TCP keepalive probes a client that has sent nothing for this long. Otherwise the connections of
/// machines that lost power would stay open forever.
const KEEPALIVE: Duration = Duration::from_mins(5);

impl Front {
    /// Accepts all pending connections, one port after the other.
    pub(super) fn accept(&mut self) {
        for index in 0..self.ports.len() {
            while let Some(stream) = accept_next(&self.ports[index].listener) {
                if let Err(error) = self.register(stream, self.ports[index].is_monitoring_only) {
                    warn_not_accepted(&error);
                }
            }
        }
    }

    /// Gives a new connection a slot, and subscribes to its socket's events.
    fn register(&mut self, mut stream: TcpStream, is_monitoring_only: bool) -> io::Result<()> {
        if self.connections.len() >= self.limits.connections + SPARE_CONNECTIONS {
            self.close_oldest_idle();
        }

        let slot = self.connections.vacant_entry();
        let interest = Interest::READABLE | Interest::WRITABLE;
        self.poll.registry().register(&mut stream, Token(slot.key()), interest)?;
        stream.set_nodelay(true)?;

        self.last_serial += 1;
        self.service.stats.accepted.add(1);
        let share = self.budget.share();
        slot.insert(Connection::new(stream, self.last_serial, is_monitoring_only, share));
        Ok(())
    }

    /// Closes the oldest idle connection in favour of a new one, which may come from a server.
    fn close_oldest_idle(&mut self) {
        let idle = self.connections.iter().filter(|(_, connection)| connection.is_idle());
        let oldest = idle.min_by_key(|(_, connection)| connection.serial);
        if let Some((slot, _)) = oldest {
            self.service.stats.refused.add(1);
            self.close(slot);
        }
    }

    /// Gives the connection in this slot a turn, and arranges for its next step.
    pub(super) fn drive(&mut self, slot: usize) {
        let clients = self.connections.len() - self.draining_count + self.grpc.connections();
        let Some(connection) = self.connections.get_mut(slot) else { return };
        let is_open_to_this_machine = if connection.is_monitoring_only {
            self.is_monitoring_local
        } else {
            self.are_clients_local
        };
        let context = Context {
            service: &self.service,
            clients,
            is_over_limit: connection.is_over_limit,
            is_open_to_this_machine,
            is_stopping: self.shutdown.is_some(),
            trusted: Cell::new(false),
            limits: &self.limits,
            shared: &self.shared,
            answers: &self.answers,
            connection_id: ConnectionId { slot, serial: connection.serial },
            share: connection.share.clone(),
            held_bytes: Cell::new(0),
            events_since: self.events_since,
            waited: Cell::default(),
            deadline: Cell::new(None),
        };

        let was_draining = connection.is_draining;
        let next_step = connection.advance(&context);
        if connection.is_draining && !was_draining {
            self.draining_count += 1;
        }

        match next_step {
            NextStep::AwaitEvent => {}
            NextStep::Continue => self.runnable.push(slot),
            NextStep::AwaitMemory => _ = self.awaiting_memory.insert(slot),
            NextStep::Close => self.close(slot),
            NextStep::Peer | NextStep::Grpc => {
                if let Err(error) = self.hand_over(slot, next_step) {
                    warn_not_accepted(&error);
                }
            }
        }
    }

    /// Passes a connection to wire or to gRPC. Nothing has been read from it.
    fn hand_over(&mut self, slot: usize, next_step: NextStep) -> io::Result<()> {
        let mut stream = self.remove(slot).tcp;
        self.poll.registry().deregister(&mut stream)?;
        if next_step == NextStep::Peer {
            return self.service.endpoint.accept(stream.into());
        }
        let tls = self.service.access.as_ref().map(|access| Arc::clone(&access.grpc));
        self.grpc.accept(stream.into(), tls)
    }

    /// Closes a connection. A client with TLS is told so, unless its socket is full or broken.
    fn close(&mut self, slot: usize) {
        let _ = self.remove(slot).flush_last();
    }

    /// Closes all connections, at the end of a shutdown.
    pub(super) fn close_all(&mut self) {
        let slots: Vec<usize> = self.connections.iter().map(|(slot, _)| slot).collect();
        for slot in slots {
            self.close(slot);
        }
    }

    fn remove(&mut self, slot: usize) -> Stream {
        let connection = self.connections.remove(slot);
        if connection.is_draining {
            self.draining_count -= 1;
        }
        connection.stream
    }

    /// Closes the connections whose clients take too long to send a request or to read an answer.
    pub(super) fn close_slow_clients(&mut self) {
        let timeout = self.limits.patience;
        let is_slow = |connection: &Connection| {
            connection.awaits_client_since.is_some_and(|since| since.elapsed() > timeout)
        };
        let slow_slots: Vec<usize> = self
            .connections
            .iter()
            .filter(|(_, connection)| is_slow(connection))
            .map(|(slot, _)| slot)
            .collect();
        for slot in slow_slots {
            self.connections[slot].log_timeout(timeout);
            self.service.stats.refused.add(1);
            self.close(slot);
        }
    }
}

/// Registers a listener with the event loop.
pub(super) fn listen(poll: &Poll, listener: std::net::TcpListener) -> io::Result<TcpListener> {
    listener.set_nonblocking(true)?;
    // Accepted connections inherit these options.
    set_socket_keepalive(&listener, true)?;
    set_tcp_keepidle(&listener, KEEPALIVE)?;
    let mut listener = TcpListener::from_std(listener);
    poll.registry().register(&mut listener, LISTENERS, Interest::READABLE)?;
    Ok(listener)
}

/// Whether only this machine can connect to the listener.
pub(super) fn is_loopback(listener: &std::net::TcpListener) -> bool {
    listener.local_addr().is_ok_and(|address| address.ip().is_loopback())
}

/// The next pending connection, if there is one and it can be accepted now.
fn accept_next(listener: &TcpListener) -> Option<TcpStream> {
    match listener.accept() {
        Ok((stream, _)) => Some(stream),
        Err(error) if error.kind() == ErrorKind::WouldBlock => None,
        // The connection is already closed, or there is no file descriptor for it.
        Err(error) => {
            warn_not_accepted(&error);
            None
        }
    }
}

fn warn_not_accepted(error: &io::Error) {
    warn!(target: "kvd", "a connection was not accepted: {error}");
}
