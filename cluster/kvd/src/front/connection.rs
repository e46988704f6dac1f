//! One client connection: its buffers, and the path from received bytes to answers.
//!
//! The event loop calls [`Connection::advance`] to give a connection a *turn*. In it, the
//! connection sends pending output, parses its next request, and reads more input if that request
//! is incomplete. The [`NextStep`] tells the event loop what the connection is waiting for.
//!
//! The connection grows its share of the memory budget before it grows its input buffer. If the
//! budget is exhausted, it reads nothing, so TCP slows the client down. While a request is in
//! progress, the share belongs to that request.

use std::io::{self, ErrorKind, Read, Write};
use std::ops::ControlFlow;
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
pub(super) const READ_BYTES: usize = 64 << 10;

/// The number of steps, such as a read or a request, after which a turn ends.
const STEPS_PER_TURN: usize = 16;

/// This many bytes of a request are read even if the budget is exhausted, so that monitoring keeps
/// working.
const ALWAYS_READ_BYTES: usize = 1024;

/// The state of a client's connection, starting with its first byte.
pub(super) struct Connection {
    pub(super) stream: Stream,
    /// Counts the accepted connections, so a lower number means an older one.
    pub(super) serial: u64,

    // What the client may do.
    /// Only GET over HTTP is allowed.
    monitoring: bool,
    /// A Redis client has authenticated itself.
    knows_token: bool,
    /// This client exceeds the connection limit, so it may only make one monitoring request.
    pub(super) is_over_limit: bool,

    // Receiving and parsing.
    protocol: Protocol,
    /// How much of an incomplete HTTP request has been parsed.
    progress: http::Progress,
    /// The state that a Redis client keeps between commands, such as a queued transaction.
    session: Session,
    input: Vec<u8>,
    /// Whether the socket may have unread input.
    pub(super) readable: bool,
    /// The client has closed its side of the connection.
    pub(super) is_read_closed: bool,

    // Answering.
    /// A request is in progress.
    pub(super) awaits_answer: bool,
    output: Vec<u8>,
    /// The number of bytes of `output` that have been sent.
    sent: usize,
    /// The connection is closed once `output` has been sent.
    closes_after_output: bool,
    /// The client has had its last answer. Further input is dropped: if the connection were closed
    /// with unread input, it would be reset, and the client would not receive the answer.
    pub(super) draining: bool,

    // The memory budget.
    pub(super) share: Share,
    /// The size of the share that the connection is waiting for.
    needed_share: Option<usize>,

    // Timeouts.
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

/// What the event loop should do with a connection after its turn.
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
    /// The connection speaks HTTP/2, and is passed to the gRPC server.
    Grpc,
}

/// What the event loop calls.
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
            awaits_answer: false,
            closes_after_output: false,
            share,
            needed_share: None,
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
        self.awaits_answer || !self.output.is_empty()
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
        if !self.awaits_answer {
            self.waited += context.events_since.max(self.served_at).elapsed();
        }

        let next_step = self.take_turn(context);
        self.served_at = labrt::now();

        if self.input.is_empty() {
            self.waited = Duration::ZERO;
        }
        if !self.awaits_answer {
            // Count the input only once, because an incomplete request has not been copied into a
            // transaction yet.
            self.share.set(self.held_bytes() - self.input.capacity() + self.progress.held());
        }
        next_step
    }

    /// Takes the answer to the request that was in progress.
    pub(super) fn finish(&mut self, output: Output) {
        self.awaits_answer = false;
        self.consume_input(output.used);
        self.queue_output(output);
        self.share.set(self.held_bytes());
    }
}

/// The steps of a turn.
impl Connection {
    fn take_turn(&mut self, context: &Context<'_>) -> NextStep {
        for _ in 0..STEPS_PER_TURN {
            if self.draining {
                return self.drain();
            }
            match self.send() {
                Ok(true) => {}
                Ok(false) => return NextStep::AwaitEvent,
                Err(problem) => return self.fail(&problem),
            }
            if self.closes_after_output {
                return self.begin_draining();
            }
            if self.awaits_answer {
                return NextStep::AwaitEvent;
            }

            if self.protocol == Protocol::Unknown {
                return self.admit(context);
            }
            if let ControlFlow::Break(next_step) = self.wait_for_memory(context) {
                return next_step;
            }
            if let ControlFlow::Break(next_step) = self.serve_next(context) {
                return next_step;
            }
        }
        NextStep::Continue
    }

    /// Finds out who has connected. If it is a client of Redis or HTTP, checks the limit of
    /// connections.
    fn admit(&mut self, context: &Context<'_>) -> NextStep {
        match self.detect_type(context) {
            Ok(NextStep::Continue) => {
                self.is_over_limit = context.clients > context.limits.connections;
                if self.is_over_limit && !self.monitoring {
                    context.service.stats.refused.add(1);
                }
                NextStep::Continue // the next turn's context has the new flag
            }
            Ok(next_step) => next_step,
            Err(problem) => self.fail(&problem),
        }
    }

    /// Peeks at the first bytes to decide who handles the connection, and starts TLS if needed.
    fn detect_type(&mut self, context: &Context<'_>) -> io::Result<NextStep> {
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

    /// Grows the connection's share of the memory budget, if it needs more. If that fails, the turn
    /// ends, and a request that has waited too long is refused.
    fn wait_for_memory(&mut self, context: &Context<'_>) -> ControlFlow<NextStep> {
        if self.needed_share.is_none_or(|bytes| self.share.grow_to(bytes)) {
            self.needed_share = None;
            return ControlFlow::Continue(());
        }

        let deadline = self.deadline.get_or_insert_with(|| Deadline::after_waiting(self.waited));
        if deadline.may_wait_for_room() {
            return ControlFlow::Break(NextStep::AwaitMemory);
        }

        context.service.stats.refused.add(1);
        self.needed_share = None;
        self.queue_output(if self.protocol == Protocol::Http {
            http::out_of_memory()
        } else {
            resp::out_of_memory(self.session.is_in_transaction())
        });
        ControlFlow::Break(NextStep::Continue)
    }

    /// Serves the next request, or receives more of it. Ends the turn if there is no more input.
    fn serve_next(&mut self, context: &Context<'_>) -> ControlFlow<NextStep> {
        context.held.set(self.held_bytes());
        context.waited.set(self.waited);
        context.deadline.set(self.deadline);

        // A queued transaction grows with each command, even if that command is already in the
        // input buffer.
        let next_share = self.held_bytes() + resp::STEP_BYTES;
        let is_full =
            self.session.held() > 0 && !self.input.is_empty() && !self.share.grow_to(next_share);
        let parsed = if is_full { Parsed::Needs(next_share) } else { self.parse(context) };

        match parsed {
            Parsed::Done(used, output) => {
                self.consume_input(used);
                self.queue_output(output);
            }
            Parsed::Later(used) => {
                self.deadline = context.deadline.get(); // the request may be parsed again
                self.consume_input(used);
                self.awaits_answer = true;
            }
            Parsed::Needs(bytes) => self.needed_share = Some(bytes),
            Parsed::Incomplete if self.input.len() > context.limits.request_bytes => {
                let limit = context.limits.request_bytes;
                self.input = Vec::new();
                self.queue_output(refusal(&format!(
                    "the request is too long: it has more than {limit} bytes"
                )));
            }
            Parsed::Incomplete => match self.receive(context) {
                Ok(true) => {}
                Ok(false) => return ControlFlow::Break(NextStep::AwaitEvent),
                Err(problem) => return ControlFlow::Break(self.fail(&problem)),
            },
        }
        ControlFlow::Continue(())
    }

    /// Passes the input to the parser of its protocol, if the client may use that protocol.
    fn parse(&mut self, context: &Context<'_>) -> Parsed {
        if self.protocol == Protocol::Text {
            // Empty lines before a request are ignored (RFC 9112, 2.2).
            let blank = self.input.iter().take_while(|byte| b"\r\n".contains(byte)).count();
            self.input.drain(..blank);
            let Some(protocol) = text_protocol_of(&self.input) else { return Parsed::Incomplete };
            self.protocol = protocol;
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
            _ if self.monitoring => {
                Parsed::Done(self.input.len(), refusal("this port is for monitoring over HTTP"))
            }
            _ if self.is_over_limit => {
                Parsed::Done(self.input.len(), refusal("max number of clients reached"))
            }
            _ => {
                let parsed = resp::parse(&self.input, &mut self.session, context);
                self.knows_token = context.trusted.get();
                parsed
            }
        }
    }
}

/// The buffers and the socket.
impl Connection {
    /// The memory that this connection's buffers and state use, in bytes.
    fn held_bytes(&self) -> usize {
        self.held_bytes_with(self.input.capacity())
    }

    /// Like `held_bytes`, with an input buffer of this size. The input counts twice, because a
    /// request is also held in memory as a transaction.
    fn held_bytes_with(&self, input: usize) -> usize {
        2 * input + self.output.capacity() + self.session.held()
    }

    /// Removes served requests from the input, so that the clock starts anew for the next one.
    fn consume_input(&mut self, bytes: usize) {
        self.waits_since = None;
        if bytes > 0 {
            self.waited = Duration::ZERO;
            self.deadline = None;
        }
        self.input.drain(..bytes);
        if bytes > 0 && self.input.capacity() > 2 * READ_BYTES {
            self.input.shrink_to_fit();
        }
    }

    fn queue_output(&mut self, output: Output) {
        if self.output.is_empty() {
            self.output = output.bytes;
        } else {
            self.output.extend_from_slice(&output.bytes);
        }
        self.closes_after_output |= output.close;
    }

    /// Sends as much as possible. Returns `true` if nothing is left.
    fn send(&mut self) -> io::Result<bool> {
        loop {
            // TLS may still hold bytes that it has accepted.
            let is_all_written = self.sent == self.output.len();
            let step = match &self.output[self.sent..] {
                [] if self.closes_after_output => self.stream.flush_last().map(|()| 0),
                [] => self.stream.flush().map(|()| 0),
                rest => self.stream.write(rest),
            };
            match step {
                Ok(_) if is_all_written => break,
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

        self.output = Vec::new();
        self.sent = 0;
        Ok(true)
    }

    /// Reads some bytes, or records that the share must grow first. Returns `false` if there is
    /// nothing to read.
    fn receive(&mut self, context: &Context<'_>) -> io::Result<bool> {
        if !self.readable {
            self.pause_reading();
            return Ok(false);
        }

        // Grow the buffer by half each time, so that each byte is copied only a few times.
        let length = self.input.len();
        let has_space = length + READ_BYTES <= self.input.capacity();
        let capacity =
            if has_space { self.input.capacity() } else { length + length / 2 + READ_BYTES };
        let max_read = if self.share.grow_to(self.held_bytes_with(capacity)) {
            READ_BYTES
        } else if length < ALWAYS_READ_BYTES {
            ALWAYS_READ_BYTES - length
        } else {
            self.needed_share = Some(self.held_bytes_with(capacity));
            return Ok(true);
        };

        let mut received = context.gathered.received.borrow_mut();
        match self.stream.read(&mut received[..max_read]) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(bytes) => {
                // Most requests are short, so only a long one gets spare capacity.
                let additional = if length < READ_BYTES { bytes } else { capacity - length };
                self.input.reserve_exact(additional);
                self.input.extend_from_slice(&received[..bytes]);
                self.share.set(self.held_bytes());

                // Without TLS, a short read means that the socket is empty. Further bytes, or the
                // end of the stream, cause a new event.
                if bytes < max_read && !self.is_read_closed && !self.stream.is_secure() {
                    self.readable = false;
                }
                self.waits_since.get_or_insert_with(labrt::now);
                Ok(true)
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(true),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                self.readable = false;
                self.pause_reading();
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Prepares to wait for more input. The client's timeout runs only if it has left a request or
    /// a handshake incomplete.
    fn pause_reading(&mut self) {
        if self.input.is_empty() {
            self.input = Vec::new(); // an idle connection holds no buffer
        }
        if !self.input.is_empty() || self.stream.is_handshaking() {
            self.waits_since.get_or_insert_with(labrt::now);
        } else {
            self.waits_since = None;
        }
    }
}

/// Closing.
impl Connection {
    /// Closes a connection that has failed. After a TLS error, the client is first told the reason.
    fn fail(&mut self, problem: &io::Error) -> NextStep {
        if self.stream.is_secure() && problem.kind() == ErrorKind::InvalidData {
            info!(target: "kvd", "refused a client: {problem}");
            return self.begin_draining();
        }

        // It is no error if a client leaves between two requests.
        let has_left =
            matches!(problem.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset);
        if self.is_busy() || !self.input.is_empty() || !has_left {
            let input = self.input.len();
            let output = self.output.len() - self.sent;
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
        self.input = Vec::new();
        self.progress = http::Progress::default();
        self.session = Session::default();
        self.waits_since = Some(labrt::now());
        self.drain()
    }

    /// Reads and discards input until the client closes the connection.
    fn drain(&mut self) -> NextStep {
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

/// Tells HTTP from RESP by the first line. Returns `None` if more input is needed.
fn text_protocol_of(input: &[u8]) -> Option<Protocol> {
    const HTTP_MARKER: &[u8] = b" HTTP/1.";

    if input.starts_with(b"*") {
        return Some(Protocol::Resp);
    }
    let line_end = input.iter().position(|byte| *byte == b'\n')?;
    let is_http = input[..line_end].windows(HTTP_MARKER.len()).any(|word| word == HTTP_MARKER);
    Some(if is_http { Protocol::Http } else { Protocol::Resp })
}

/// An error for a Redis client, after which the connection is closed.
fn refusal(text: &str) -> Output {
    Output { bytes: format!("-ERR {text}\r\n").into(), close: true, used: 0 }
}
