//! Carries the packets of a simulated TCP connection from one of its ends to the other.
//!
//! A packet waits in the `in_flight` queue of the receiving [`End`], and a timer is set for its
//! arrival. Delays are random, but packets only leave the queue at its front, so they arrive in
//! order. If the timer finds the machines partitioned or the receiver powered off, the packet is
//! *held*: it stays in the queue, and [`Network::retransmit`] sets a new timer later.

use std::time::Duration;

use super::{End, Network, SocketId};
use crate::sim::{self, VirtualTime};
use crate::time::saturating_nanos;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The maximum number of connections that may wait to be accepted at a port.
const MAX_BACKLOG: usize = 128;

/// A segment of TCP.
pub(super) enum Packet {
    /// SYN: the client asks for a connection.
    Open,
    /// SYN-ACK: the server agrees.
    Opened,
    Bytes(Vec<u8>),
    /// FIN: the sender will write no more.
    Finish,
    /// RST: the connection is refused or aborted.
    Reset,
}

impl Network {
    /// Sends a packet to the other end of a connection.
    pub(super) fn send(&mut self, from: SocketId, packet: Packet) {
        let transmit_nanos = self.transmit(from, &packet).unwrap_or(0);
        let arrival = self.deliver_later(from.peer(), transmit_nanos);
        if let Some(to) = self.ends.get_mut(&from.peer()) {
            to.in_flight.push_back((arrival, packet));
        }
    }

    /// Occupies the link for `packet`. Returns the nanoseconds until it has left its machine, or
    /// `None` if it needs no time.
    fn transmit(&mut self, from: SocketId, packet: &Packet) -> Option<u64> {
        let (Some(bandwidth), Packet::Bytes(bytes)) = (self.bandwidth, packet) else { return None };
        let source = self.ends.get(&from)?.machine;
        let destination = self.ends.get(&from.peer())?.machine;
        if source == destination {
            return None;
        }

        let now = sim::with_world(|world| world.now());
        let nanos = bytes.len() as u64 * NANOS_PER_SECOND / bandwidth.max(1);
        let busy_until = self.busy_until.entry((source, destination)).or_default();
        *busy_until = now.max(*busy_until).plus_nanos(nanos);
        Some(busy_until.nanos_since(now))
    }

    /// Tries again to deliver the packets that are held.
    pub(in crate::net) fn retransmit(&mut self) {
        for (id, _) in self.ends.iter().filter(|(_, end)| !end.in_flight.is_empty()) {
            self.deliver_later(*id, 0);
        }
    }

    /// Calls [`deliver`](Network::deliver) after `transmit_nanos` and a random delay.
    /// Returns the virtual time of the delivery.
    fn deliver_later(&self, to: SocketId, transmit_nanos: u64) -> VirtualTime {
        let min_delay = saturating_nanos(self.delay.start);
        let spread = saturating_nanos(self.delay.end).saturating_sub(min_delay).max(1);
        let delay = (min_delay + crate::random_u64() % spread).saturating_add(transmit_nanos);

        let network = self.self_handle.upgrade().expect("the caller has a handle");
        crate::after(Duration::from_nanos(delay), move || network.lock().deliver(to));
        sim::with_world(|world| world.now()).plus_nanos(delay)
    }

    /// Delivers the packets for an end that are due, in order, unless they are held.
    fn deliver(&mut self, id: SocketId) {
        if !self.is_reachable(id) {
            return;
        }

        let now = sim::with_world(|world| world.now());
        while let Some(packet) = self.ends.get_mut(&id).and_then(|end| end.take_arrived(now)) {
            self.on_packet(id, packet);
            self.wake(id);
        }
    }

    /// Whether the machine of an end is powered on, and not partitioned from that of its peer.
    fn is_reachable(&self, id: SocketId) -> bool {
        let (Some(to), Some(from)) = (self.ends.get(&id), self.ends.get(&id.peer())) else {
            return false;
        };
        let is_powered_on =
            to.is_open() || self.processes.values().any(|process| process.machine == to.machine);
        is_powered_on && !self.cuts.contains(&(from.machine, to.machine))
    }

    /// Handles a packet that has arrived at an end. A closed end answers data with a reset.
    fn on_packet(&mut self, id: SocketId, packet: Packet) {
        let Some(end) = self.ends.get_mut(&id) else { return };
        let is_closed = !end.is_open() || end.is_reset;
        match packet {
            Packet::Open => self.on_open(id),
            Packet::Bytes(_) if is_closed => self.send(id, Packet::Reset),
            _ if is_closed => {}
            Packet::Opened => end.is_connected = true,
            Packet::Bytes(bytes) => end.received.extend(&bytes),
            Packet::Finish => end.is_read_closed = true,
            Packet::Reset => end.on_reset(),
        }
    }

    /// Answers a request for a connection. If the backlog is full, the request is ignored, so that
    /// the client times out.
    fn on_open(&mut self, id: SocketId) {
        let listener = self.ends.get(&id).and_then(|end| self.port_at(end.machine, end.address));
        let Some(listener) = listener else { return self.send(id, Packet::Reset) };

        if let (Some(port), Some(end)) = (self.ports.get_mut(&listener), self.ends.get_mut(&id))
            && port.backlog.len() < MAX_BACKLOG
        {
            end.owner = Some(port.owner);
            port.backlog.push_back(id);
            self.send(id, Packet::Opened);
            self.wake(listener);
        }
    }
}

impl End {
    /// Removes the next packet from the queue, if its time of arrival has come.
    fn take_arrived(&mut self, now: VirtualTime) -> Option<Packet> {
        let (arrival, _) = self.in_flight.front()?;
        if *arrival > now {
            return None;
        }
        self.in_flight.pop_front().map(|(_, packet)| packet)
    }

    /// Aborts the connection. As on some real systems, that discards unread data, unless the stream
    /// had already ended.
    fn on_reset(&mut self) {
        self.is_reset = true;
        if !self.is_read_closed {
            self.received.clear();
        }
    }
}
