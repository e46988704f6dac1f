//! Moves bytes between a connection's buffers and its non-blocking socket, and closes it.
//!
//! Socket events are edge-triggered, so `may_have_input` stays set until a read finds the socket
//! empty. While the server waits for the rest of a request, or for the client to read an answer,
//! `awaits_client_since` is set. The event loop uses it to disconnect clients that are too slow.
//!
//! The input buffer grows only after the connection's share of the memory budget has grown.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::time::Duration;

use grpc::{Bytes, Payload};
use log::{info, warn};

use super::{Connection, NextStep, Protocol, READ_BYTES, STEPS_PER_TURN};
use crate::front::http;
use crate::front::protocol::Context;
use crate::front::resp::Session;

/// This many bytes of a request are read even if the budget is exhausted, so that monitoring keeps
/// working.
const ALWAYS_READ_BYTES: usize = 1024;

/// Whether a connection can go on after an attempt to send or receive.
pub(super) enum Io {
    Ready,
    /// The connection must wait for the next event of its socket.
    WouldBlock,
}

/// Sending and receiving.
impl Connection {
    /// Sends as much as possible. Returns [`Io::Ready`] if nothing is left.
    pub(super) fn send(&mut self) -> io::Result<Io> {
        loop {
            if self.sent_bytes == self.piece.len() && !self.output.is_empty() {
                self.piece = self.output.take_piece();
                self.sent_bytes = 0;
            }

            // The last write is followed by a flush, because TLS may still be buffering bytes.
            let is_all_written = self.sent_bytes == self.piece.len();
            let step = match &self.piece[self.sent_bytes..] {
                [] if self.closes_after_output => self.stream.flush_last().map(|()| 0),
                [] => self.stream.flush().map(|()| 0),
                rest => self.stream.write(rest),
            };
            match step {
                Ok(_) if is_all_written => break,
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(bytes) => {
                    self.sent_bytes += bytes;
                    self.awaits_client_since = None;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.awaits_client_since.get_or_insert_with(labrt::now);
                    return Ok(Io::WouldBlock);
                }
                Err(error) => return Err(error),
            }
        }

        self.output = Payload::default();
        self.piece = Bytes::new();
        self.sent_bytes = 0;
        Ok(Io::Ready)
    }

    /// Reads some bytes, or records that the share must grow first.
    pub(super) fn receive(&mut self, context: &Context<'_>) -> io::Result<Io> {
        if !self.may_have_input {
            self.pause_reading();
            return Ok(Io::WouldBlock);
        }

        let capacity = self.capacity_for_next_read();
        let Some(max_read) = self.reserve_for_read(capacity) else { return Ok(Io::Ready) };

        let mut received = context.shared.received.borrow_mut();
        match self.stream.read(&mut received[..max_read]) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(bytes) => {
                self.append_input(&received[..bytes], capacity);

                // Without TLS, a short read means that the socket is empty. Further bytes, or the
                // end of the stream, cause a new event.
                if bytes < max_read && !self.is_read_closed && !self.stream.is_secure() {
                    self.may_have_input = false;
                }
                self.awaits_client_since.get_or_insert_with(labrt::now);
                Ok(Io::Ready)
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(Io::Ready),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                self.may_have_input = false;
                self.pause_reading();
                Ok(Io::WouldBlock)
            }
            Err(error) => Err(error),
        }
    }

    /// The capacity that the input buffer needs for a full read. It grows by half each time, so
    /// that each byte is copied only a few times.
    fn capacity_for_next_read(&self) -> usize {
        let length = self.input.len();
        let has_space = length + READ_BYTES <= self.input.capacity();
        if has_space { self.input.capacity() } else { length + length / 2 + READ_BYTES }
    }

    /// Asks the budget for an input buffer of this capacity, and returns how many bytes may be
    /// read. If none may, it records the share for which the connection must wait.
    fn reserve_for_read(&mut self, capacity: usize) -> Option<usize> {
        let needed_bytes = self.held_bytes_with(capacity);
        if self.share.grow_to(needed_bytes) {
            Some(READ_BYTES)
        } else if self.input.len() < ALWAYS_READ_BYTES {
            Some(ALWAYS_READ_BYTES - self.input.len())
        } else {
            self.needed_share = Some(needed_bytes);
            None
        }
    }

    /// Stores received bytes. Most requests are short, so only a long one gets the full `capacity`.
    fn append_input(&mut self, received: &[u8], capacity: usize) {
        let length = self.input.len();
        let additional = if length < READ_BYTES { received.len() } else { capacity - length };
        self.input.reserve_exact(additional);
        self.input.extend_from_slice(received);
        self.share.set(self.held_bytes());
    }

    /// Prepares to wait for more input. The client's timeout runs only if it has left a request or
    /// a handshake incomplete.
    fn pause_reading(&mut self) {
        if self.input.is_empty() {
            self.input = Vec::new(); // an idle connection holds no buffer
        }
        if !self.input.is_empty() || self.stream.is_handshaking() {
            self.awaits_client_since.get_or_insert_with(labrt::now);
        } else {
            self.awaits_client_since = None;
        }
    }
}

/// Closing.
impl Connection {
    /// Closes a connection that has failed. After a TLS error, the client is first told the reason.
    pub(super) fn fail(&mut self, problem: &io::Error) -> NextStep {
        if self.stream.is_secure() && problem.kind() == ErrorKind::InvalidData {
            info!(target: "kvd", "refused a client: {problem}");
            return self.begin_draining();
        }

        // It is no error if a client leaves between two requests.
        let has_left = matches!(
            problem.kind(),
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
        );
        if self.is_busy() || !self.input.is_empty() || !has_left {
            let input = self.input.len();
            let output = self.piece.len() - self.sent_bytes + self.output.len();
            info!(
                target: "kvd",
                "closed a client's connection with {input} bytes of requests and {output} bytes \
                 of answers left: {problem}"
            );
        }

        // A client that has only closed its own side waits for TLS's `close_notify`, which may have
        // to wait for room behind the last answer.
        let is_half_closed = problem.kind() == ErrorKind::UnexpectedEof;
        if is_half_closed && self.stream.is_secure() && !self.closes_after_output {
            self.input = Vec::new();
            self.closes_after_output = true;
            return NextStep::Continue;
        }
        NextStep::Close
    }

    /// Logs why this connection is closed after the server has waited `timeout` for its client.
    pub(in crate::front) fn log_timeout(&self, timeout: Duration) {
        if self.protocol == Protocol::Resp && self.has_output() {
            warn!(
                target: "kvd",
                "disconnected a Redis client that has read none of its replies for {timeout:?}. \
                 If it was still sending a long pipeline, only the first commands were executed: \
                 send at most 1 MB of commands before reading their replies"
            );
        } else {
            info!(target: "kvd", "disconnected a client that was too slow to send or to read");
        }
    }

    /// Shuts down the sending side, and waits until the client closes the connection.
    pub(super) fn begin_draining(&mut self) -> NextStep {
        self.stream.finish();
        self.is_draining = true;
        self.input = Vec::new();
        self.partial_http = http::PartialRequest::default();
        self.session = Session::default();
        self.awaits_client_since = Some(labrt::now());
        self.drain()
    }

    /// Reads and discards input until the client closes the connection.
    pub(super) fn drain(&mut self) -> NextStep {
        let mut bytes = [0; 4096];
        for _ in 0..STEPS_PER_TURN {
            match self.stream.tcp.read(&mut bytes) {
                Ok(1..) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return NextStep::AwaitEvent,
                _ => return NextStep::Close,
            }
        }
        NextStep::Continue
    }
}
