//! One client connection: its buffers, and the path from received bytes to answers.
//!
//! The connection grows its share of the memory budget before it grows its input buffer. If the
//! budget is exhausted, it reads nothing, so TCP slows the client down. While a request is in
//! progress, the share belongs to that request.

use std::io::{self, ErrorKind, Read, Write};
use std::time::Duration;

use grpc::Share;
use labrt::Instant;
use log::{info, warn};
use mio::net::TcpStream;

use super::answer::Output;
use super::http;
use super::protocol::{Context, Parsed};
use super::resp::{self, Session};
use super::stream::{ConnectionType, Stream};
use crate::router::Deadline;

/// The number of bytes that one connection may read before the others get their turn.
pub(super) const TURN: usize = 64 << 10;

/// This many bytes of a request are read even if the budget is exhausted, so that monitoring keeps
/// working.
const ALWAYS_READ: usize = 1024;

/// The state of a client's connection, starting with its first byte.
pub(super) struct Connection {
    pub(super) stream: Stream,
    pub(super) serial: u64,
    protocol: Protocol,
    /// Only GET over HTTP is allowed.
    monitoring: bool,
    knows_token: bool,
    /// The client has had its last answer. Further input is dropped: if the connection were closed
    /// with unread input, it would be reset, and the client would not receive the answer.
    pub(super) draining: bool,
    /// This client exceeds the connection limit, so it may only make one monitoring request.
    pub(super) is_over_limit: bool,
    progress: http::Progress,
    session: Session,
    input: Vec<u8>,
    output: Vec<u8>,
    sent: usize,
    /// Whether the socket may have unread input.
    pub(super) readable: bool,
    /// The client has closed its side of the connection.
    pub(super) is_read_closed: bool,
    /// A request is in progress.
    pub(super) busy: bool,
    close: bool,
    pub(super) share: Share,
    /// The size of the share that the connection is waiting for.
    needs: Option<usize>,
    /// How long the first request in `input` has waited while others were served.
    waited: Duration,
    /// When this connection's last turn ended.
    served_at: Instant,
    /// The deadline of the first request, once it has had to wait for memory or for the leader.
    deadline: Option<Deadline>,
    /// When the server began to wait for the rest of a handshake or a request, or for the client to
    /// read more of its answer.
    pub(super) waits_since: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Protocol {
    /// The connection has sent nothing yet, or only the beginning of [`wire::MAGIC`].
    Unknown,
    /// HTTP or RESP: the first line decides.
    Text,
    Resp,
    Http,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NextStep {
    /// The connection waits for a socket event or an answer.
    AwaitEvent,
    /// The connection can continue, but others have their turn first.
    Continue,
    /// The connection waits for memory from the budget.
    AwaitMemory,
    Close,
    /// The connection comes from another server, and is passed to wire.
    Peer,
    Grpc,
}

impl Connection {
    pub(super) fn new(
        stream: TcpStream,
        serial: u64,
        monitoring: bool,
        share: Share,
    ) -> Connection {
        Connection {
            stream: Stream::new(stream),
            serial,
            protocol: Protocol::Unknown,
            monitoring,
            knows_token: false,
            draining: false,
            is_over_limit: false,
            progress: http::Progress::default(),
            session: Session::default(),
            input: Vec::new(),
            output: Vec::new(),
            sent: 0,
            readable: false,
            is_read_closed: false,
            busy: false,
            close: false,
            share,
            needs: None,
            waited: Duration::ZERO,
            served_at: labrt::now(),
            deadline: None,
            waits_since: None,
        }
    }

    /// Whether this connection may be closed in favour of a new one: its protocol is still unknown,
    /// it has had its last answer, or it exceeds the connection limit.
    pub(super) fn is_idle(&self) -> bool {
        self.protocol == Protocol::Unknown || self.draining || self.is_over_limit
    }

    /// Whether a request is in progress, or its answer has not been sent yet.
    pub(super) fn is_busy(&self) -> bool {
        self.busy || !self.output.is_empty()
    }

    /// Logs why this connection is closed after the server has waited `timeout` for its client.
    pub(super) fn log_timeout(&self, timeout: Duration) {
        if self.protocol == Protocol::Resp && !self.output.is_empty() {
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

    /// Sends, receives and executes as much as is possible in one turn.
    pub(super) fn advance(&mut self, context: &Context<'_>) -> NextStep {
        if !self.busy {
            self.waited += context.events_since.max(self.served_at).elapsed();
        }
        let next_step = self.take_turn(context);
        self.served_at = labrt::now();
        if self.input.is_empty() {
            self.waited = Duration::ZERO;
        }
        if !self.busy {
            // Count the input only once, because an incomplete request has not been copied into a
            // transaction yet.
            self.share.set(self.held() - self.input.capacity() + self.progress.held());
        }
        next_step
    }

    fn take_turn(&mut self, context: &Context<'_>) -> NextStep {
        for _ in 0..16 {
            if self.draining {
                return self.drain();
            }
            match self.send() {
                Ok(true) => {}
                Ok(false) => return NextStep::AwaitEvent,
                Err(problem) => return self.fail(&problem),
            }
            if self.close {
                return self.begin_draining();
            }
            if self.busy {
                return NextStep::AwaitEvent;
            }
            if self.protocol == Protocol::Unknown {
                match self.recognise(context) {
                    Ok(NextStep::Continue) => {
                        self.is_over_limit = context.clients > context.limits.connections;
                        if self.is_over_limit && !self.monitoring {
                            context.service.stats.refused.add(1);
                        }
                        return NextStep::Continue; // the next turn's context has the new flag
                    }
                    Ok(next_step) => return next_step,
                    Err(problem) => return self.fail(&problem),
                }
            }
            if let Some(next_step) = self.wait_for_memory(context).or_else(|| self.next(context)) {
                return next_step;
            }
        }
        NextStep::Continue
    }

    /// Grows the connection's share of the memory budget, if it needs more. Returns `None` if the
    /// connection can continue.
    fn wait_for_memory(&mut self, context: &Context<'_>) -> Option<NextStep> {
        if self.share.grow_to(self.needs?) {
            self.needs = None;
            return None;
        }
        let deadline = self.deadline.get_or_insert_with(|| Deadline::after_waiting(self.waited));
        if deadline.may_wait_for_room() {
            return Some(NextStep::AwaitMemory);
        }
        context.service.stats.refused.add(1);
        self.needs = None;
        self.add(if self.protocol == Protocol::Http {
            http::out_of_memory()
        } else {
            resp::out_of_memory(self.session.is_in_transaction())
        });
        Some(NextStep::Continue)
    }

    /// Serves the next request, or receives more of it. Returns `None` if the connection can
    /// continue.
    fn next(&mut self, context: &Context<'_>) -> Option<NextStep> {
        context.held.set(self.held());
        context.waited.set(self.waited);
        context.deadline.set(self.deadline);
        // A queued transaction grows with each command, even if that command is already in the
        // input buffer.
        let more = self.held() + resp::STEP_BYTES;
        let is_full =
            self.session.held() > 0 && !self.input.is_empty() && !self.share.grow_to(more);
        match if is_full { Parsed::Needs(more) } else { self.parse(context) } {
            Parsed::Done(used, output) => {
                self.used(used);
                self.add(output);
            }
            Parsed::Later(used) => {
                self.deadline = context.deadline.get(); // the request may be parsed again
                self.used(used);
                self.busy = true;
            }
            Parsed::Needs(bytes) => self.needs = Some(bytes),
            Parsed::Incomplete if self.input.len() > context.limits.request_bytes => {
                let limit = context.limits.request_bytes;
                self.input = Vec::new();
                self.add(refusal(&format!(
                    "the request is too long: it has more than {limit} bytes"
                )));
            }
            Parsed::Incomplete => match self.receive(context) {
                Ok(true) => {}
                Ok(false) => return Some(NextStep::AwaitEvent),
                Err(problem) => return Some(self.fail(&problem)),
            },
        }
        None
    }

    /// Closes a connection that has failed. After a TLS error, the client is first told the reason.
    fn fail(&mut self, problem: &io::Error) -> NextStep {
        if self.stream.is_secure() && problem.kind() == ErrorKind::InvalidData {
            info!(target: "kvd", "refused a client: {problem}");
            return self.begin_draining();
        }
        // It is no error if a client leaves between two requests.
        let has_left = [ErrorKind::UnexpectedEof, ErrorKind::ConnectionReset];
        if self.is_busy() || !self.input.is_empty() || !has_left.contains(&problem.kind()) {
            let (input, output) = (self.input.len(), self.output.len() - self.sent);
            info!(
                target: "kvd",
                "closed a client's connection with {input} bytes of requests and {output} bytes \
                 of answers left: {problem}"
            );
        }
        NextStep::Close
    }

    /// Shuts down the sending side, and waits until the client closes the connection.
    fn begin_draining(&mut self) -> NextStep {
        self.stream.finish();
        self.draining = true;
        (self.input, self.progress, self.session) = Default::default();
        self.waits_since = Some(labrt::now());
        self.drain()
    }

    fn drain(&mut self) -> NextStep {
        let mut bytes = [0; 4096];
        for _ in 0..16 {
            match self.stream.tcp.read(&mut bytes) {
                Ok(1..) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return NextStep::AwaitEvent,
                _ => return NextStep::Close,
            }
        }
        NextStep::Continue
    }

    /// The memory that this connection's buffers and state use, in bytes.
    fn held(&self) -> usize {
        self.held_with(self.input.capacity())
    }

    /// Like `held`, with an input buffer of this size. The input counts twice, because a request is
    /// also held in memory as a transaction.
    fn held_with(&self, input: usize) -> usize {
        2 * input + self.output.capacity() + self.session.held()
    }

    /// Takes the answer to the request that was in progress.
    pub(super) fn finish(&mut self, output: Output) {
        self.busy = false;
        self.used(output.used);
        self.add(output);
        self.share.set(self.held());
    }

    fn used(&mut self, bytes: usize) {
        self.waits_since = None;
        if bytes > 0 {
            (self.waited, self.deadline) = (Duration::ZERO, None);
        }
        self.input.drain(..bytes);
        if bytes > 0 && self.input.capacity() > 2 * TURN {
            self.input.shrink_to_fit();
        }
    }

    fn add(&mut self, output: Output) {
        if self.output.is_empty() {
            self.output = output.bytes;
        } else {
            self.output.extend_from_slice(&output.bytes);
        }
        self.close |= output.close;
    }

    /// Sends as much as possible. Returns `true` if nothing is left.
    fn send(&mut self) -> io::Result<bool> {
        loop {
            // TLS may still hold bytes that it has accepted.
            let is_taken = self.sent == self.output.len();
            let step = match &self.output[self.sent..] {
                [] if self.close => self.stream.flush_last().map(|()| 0),
                [] => self.stream.flush().map(|()| 0),
                rest => self.stream.write(rest),
            };
            match step {
                Ok(_) if is_taken => break,
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(bytes) => {
                    self.sent += bytes;
                    self.waits_since = None;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.waits_since.get_or_insert_with(labrt::now);
                    return Ok(false);
                }
                Err(error) => return Err(error),
            }
        }
        (self.output, self.sent) = (Vec::new(), 0);
        Ok(true)
    }

    /// Reads some bytes, or records that the share must grow first. Returns `false` if there is
    /// nothing to read.
    fn receive(&mut self, context: &Context<'_>) -> io::Result<bool> {
        if !self.readable {
            if self.input.is_empty() {
                self.input = Vec::new(); // an idle connection holds no buffer
            }
            let is_waiting = !self.input.is_empty() || self.stream.is_handshaking();
            self.waits_since = is_waiting.then(|| self.waits_since.unwrap_or_else(labrt::now));
            return Ok(false);
        }
        // Grow the buffer by half each time, so that each byte is copied only a few times.
        let (length, capacity) = (self.input.len(), self.input.capacity());
        let capacity =
            if length + TURN <= capacity { capacity } else { length + length / 2 + TURN };
        let most = if self.share.grow_to(self.held_with(capacity)) {
            TURN
        } else if length < ALWAYS_READ {
            ALWAYS_READ - length
        } else {
            self.needs = Some(self.held_with(capacity));
            return Ok(true);
        };
        let mut received = context.gathered.received.borrow_mut();
        match self.stream.read(&mut received[..most]) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(bytes) => {
                self.input.reserve_exact(if length < TURN { bytes } else { capacity - length });
                self.input.extend_from_slice(&received[..bytes]);
                self.share.set(self.held());
                // All input has been read. Further bytes, or the end of the stream, cause a new
                // event.
                if bytes < most && !self.is_read_closed && !self.stream.is_secure() {
                    self.readable = false;
                }
                self.waits_since.get_or_insert_with(labrt::now);
                Ok(true)
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(true),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                self.readable = false;
                drop(received);
                self.receive(context)
            }
            Err(error) => Err(error),
        }
    }

    fn recognise(&mut self, context: &Context<'_>) -> io::Result<NextStep> {
        if !self.readable {
            return Ok(NextStep::AwaitEvent);
        }
        let access = context.service.access.as_ref().filter(|_| !self.monitoring);
        let Some(connection_type) = self.stream.connection_type(access.is_some())? else {
            self.readable = false; // until more comes
            return Ok(NextStep::AwaitEvent);
        };
        match connection_type {
            ConnectionType::Peer | ConnectionType::Grpc if self.monitoring => Ok(NextStep::Close),
            ConnectionType::Peer => Ok(NextStep::Peer),
            ConnectionType::Grpc => Ok(NextStep::Grpc),
            ConnectionType::Text | ConnectionType::SecureText => {
                if let (ConnectionType::SecureText, Some(access)) = (connection_type, access) {
                    self.stream.secure(&access.text)?;
                }
                self.protocol = Protocol::Text;
                Ok(NextStep::Continue)
            }
        }
    }

    fn parse(&mut self, context: &Context<'_>) -> Parsed {
        if self.protocol == Protocol::Text {
            // Empty lines before a request are ignored (RFC 9112, 2.2).
            let blank = self.input.iter().take_while(|byte| b"\r\n".contains(byte)).count();
            self.input.drain(..blank);
            let line = self.input.split(|byte| *byte == b'\n').next().unwrap_or_default();
            if self.input.first() == Some(&b'*') {
                self.protocol = Protocol::Resp;
            } else if line.len() < self.input.len() {
                let is_http = line.windows(8).any(|word| word == b" HTTP/1.");
                self.protocol = if is_http { Protocol::Http } else { Protocol::Resp };
            } else {
                return Parsed::Incomplete;
            }
        }
        let needs_tls = context.service.access.is_some() && !self.monitoring;
        if needs_tls && !self.stream.is_secure() {
            let text = "this port accepts TLS only, and this is plain text";
            let is_http = self.protocol == Protocol::Http;
            let output =
                if is_http { http::refuse("400 Bad Request", text) } else { refusal(text) };
            return Parsed::Done(self.input.len(), output);
        }
        context.trusted.set(!needs_tls || self.knows_token || self.stream.is_certified());
        match self.protocol {
            Protocol::Http => {
                let monitoring = self.monitoring || self.is_over_limit;
                http::parse(&self.input, monitoring, &mut self.progress, context)
            }
            _ if self.monitoring || self.is_over_limit => {
                let reason = if self.monitoring {
                    "this port is for monitoring over HTTP"
                } else {
                    "max number of clients reached"
                };
                Parsed::Done(self.input.len(), refusal(reason))
            }
            _ => {
                let parsed = resp::parse(&self.input, &mut self.session, context);
                self.knows_token = context.trusted.get();
                parsed
            }
        }
    }
}

/// An error for a Redis client, after which the connection is closed.
fn refusal(text: &str) -> Output {
    Output { bytes: format!("-ERR {text}\r\n").into(), close: true, used: 0 }
}
