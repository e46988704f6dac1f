//! The calls that a process makes on a simulated TCP connection, from `connect` to `close`.
//!
//! A connection is a pair of [`End`]s. Each end counts the bytes that were written for it and have
//! not been read, including those still in flight, and a writer has to wait once that count reaches
//! the [window](Network::window). Nothing here blocks: a call returns `WouldBlock`, and its task is
//! woken to try again when the socket has changed.

use std::io::{self, ErrorKind};
use std::net::{Shutdown, SocketAddr};

use super::packets::Packet;
use super::{End, Network, SocketId, is_crashed, is_local, process_ended};
use crate::sim::{self, NodeId};

/// The unread bytes that one direction of a connection can always hold.
const MIN_WINDOW: usize = 256 << 10;

/// The limit to which a long, fast link can raise that number.
const MAX_WINDOW: usize = 4 << 20;

/// One in this many reads and writes transfers a random part of its bytes, as real ones may.
const PARTIAL_TRANSFER_ONE_IN: u64 = 8;

impl Network {
    /// Creates both ends of a connection and starts the handshake. Returns the client's end with
    /// its address.
    pub(in crate::net) fn connect(
        &mut self,
        node: NodeId,
        to: SocketAddr,
    ) -> io::Result<(SocketId, SocketAddr)> {
        let machine = self.machine(node)?;
        let source_ip = if is_local(to.ip()) { to.ip() } else { machine };
        let target_machine = if is_local(to.ip()) { machine } else { to.ip() };
        let (id, port) = self.allocate_id();
        let address = SocketAddr::new(source_ip, port);

        sim::message("net connect", to.to_string().as_bytes());
        self.ends.insert(id, End::new(Some(node), machine, address));
        self.ends.insert(id.peer(), End::new(None, target_machine, to));
        self.send(id, Packet::Open);
        Ok((id, address))
    }

    /// Returns the outcome of the handshake, or `WouldBlock` until the other side has answered.
    pub(in crate::net) fn check_connected(&mut self, id: SocketId) -> io::Result<()> {
        match self.usable_end(id)? {
            End { is_connected: true, .. } => Ok(()),
            End { is_reset: true, .. } => Err(ErrorKind::ConnectionRefused.into()),
            _ => Err(ErrorKind::WouldBlock.into()),
        }
    }

    /// An end that its process can still use.
    pub(super) fn usable_end(&mut self, id: SocketId) -> io::Result<&mut End> {
        let end = self.ends.get_mut(&id);
        end.filter(|end| end.owner.is_some_and(|node| !is_crashed(node))).ok_or_else(process_ended)
    }

    pub(in crate::net) fn peer_address(&self, id: SocketId) -> io::Result<SocketAddr> {
        self.ends.get(&id.peer()).map(|end| end.address).ok_or_else(process_ended)
    }

    /// Copies some of the received bytes to `buffer`, and returns their number.
    pub(in crate::net) fn peek(&mut self, id: SocketId, buffer: &mut [u8]) -> io::Result<usize> {
        let end = self.usable_end(id)?;
        // A read may be short, so the first contiguous part of the ring buffer is enough.
        let (received, _) = end.received.as_slices();
        if received.is_empty() && !end.is_read_closed && !buffer.is_empty() {
            let kind =
                if end.is_reset { ErrorKind::ConnectionReset } else { ErrorKind::WouldBlock };
            return Err(kind.into());
        }

        let count = draw_transfer_size(received.len().min(buffer.len()));
        buffer[..count].copy_from_slice(&received[..count]);
        Ok(count)
    }

    /// Removes the bytes that [`peek`](Network::peek) has just returned.
    pub(in crate::net) fn consume(&mut self, id: SocketId, bytes: usize) {
        let window = self.window();
        let Some(end) = self.ends.get_mut(&id) else { return };
        let was_full = end.unread >= window;
        end.received.drain(..bytes);
        end.unread -= bytes;
        if was_full {
            self.wake(id.peer());
        }
    }

    /// The unread bytes that one direction of a connection can hold. As on real systems, the
    /// buffers grow by what the link carries in a round trip.
    fn window(&self) -> usize {
        let round_trip_seconds = 2.0 * self.delay.start.as_secs_f64();
        let in_flight = self.bandwidth.unwrap_or(0) as f64 * round_trip_seconds;
        MIN_WINDOW.saturating_add(in_flight as usize).min(MAX_WINDOW)
    }

    /// Sends some of `bytes`, at most as many as fit into the window, and returns their number.
    pub(in crate::net) fn write(&mut self, id: SocketId, bytes: &[u8]) -> io::Result<usize> {
        let window = self.window();
        let end = self.usable_end(id)?;
        if end.is_write_closed || end.is_reset {
            return Err(ErrorKind::BrokenPipe.into());
        }
        if bytes.is_empty() {
            return Ok(0);
        }

        let peer = self.ends.get_mut(&id.peer()).ok_or_else(process_ended)?;
        let free_space = window.saturating_sub(peer.unread);
        let bytes = &bytes[..draw_transfer_size(bytes.len().min(free_space))];
        if bytes.is_empty() {
            return Err(ErrorKind::WouldBlock.into());
        }

        peer.unread += bytes.len();
        sim::message("net bytes", bytes);
        self.send(id, Packet::Bytes(bytes.to_vec()));
        Ok(bytes.len())
    }

    /// Closes one direction of a connection, or both. The end itself stays open.
    pub(in crate::net) fn shutdown(&mut self, id: SocketId, how: Shutdown) -> io::Result<()> {
        let end = self.usable_end(id)?;
        if matches!(how, Shutdown::Read | Shutdown::Both) {
            end.is_read_closed = true;
        }
        if matches!(how, Shutdown::Write | Shutdown::Both) && !end.is_write_closed {
            end.is_write_closed = true;
            self.send(id, Packet::Finish);
        }
        self.wake(id);
        Ok(())
    }

    /// Closes an end if it is open. As in TCP, the peer sees a reset if bytes were left unread, and
    /// the end of the stream otherwise. The connection is removed once both ends are closed.
    pub(super) fn close_end(&mut self, id: SocketId) {
        let Some(end) = self.ends.get_mut(&id).filter(|end| end.is_open()) else { return };
        end.owner = None;
        let discarded_bytes = std::mem::take(&mut end.received).len();
        end.unread -= discarded_bytes;
        self.wake(id.peer());

        let is_peer_open = self.ends.get(&id.peer()).is_some_and(End::is_open);
        if is_peer_open {
            self.send(id, if discarded_bytes == 0 { Packet::Finish } else { Packet::Reset });
        } else {
            self.ends.remove(&id);
            self.ends.remove(&id.peer());
        }
    }
}

/// Draws how many of the `available` bytes a read or write transfers: usually all, and otherwise at
/// least one.
fn draw_transfer_size(available: usize) -> usize {
    if available < 2 {
        return available;
    }

    // One draw makes both choices, with its remainder and its quotient.
    let draw = crate::random_u64();
    if !draw.is_multiple_of(PARTIAL_TRANSFER_ONE_IN) {
        return available;
    }
    1 + (draw / PARTIAL_TRANSFER_ONE_IN % available as u64) as usize
}
