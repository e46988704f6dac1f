//! One client connection: its buffers, and the path from received bytes to answers.
//!
//! The event loop calls [`Connection::advance`] to give a connection a *turn*. In it, the
//! connection sends pending output, parses its next request, and reads more input if that request
//! is incomplete. The [`NextStep`] tells the event loop what the connection is waiting for.
//!
//! ```text
//!   detect the protocol ─▶ receive ─▶ parse ─▶ await the answer ─▶ send ─▶ drain ─▶ close
//!                             ▲                                     │
//!                             └───────── the next request ──────────┘
//! ```
//! The module `dispatch` chooses and calls the protocol, and `socket` receives, sends and drains.
//!
//! The connection grows its share of the memory budget before it grows its input buffer. If the
//! budget is exhausted, it reads nothing, so TCP slows the client down. While a request is in
//! progress, the share belongs to that request.

mod dispatch;
mod socket;

use std::ops::ControlFlow;
use std::time::Duration;

use grpc::{Payload, Share};
use labrt::Instant;
use mio::net::TcpStream;

use super::answer::Output;
use super::http;
use super::protocol::{Context, Parsed};
use super::resp::{self, Session};
use super::stream::Stream;
use crate::router::Deadline;
use socket::Io;

/// The number of bytes that one connection may read before the others get their turn.
pub(super) const READ_BYTES: usize = 64 << 10;

/// The number of steps, such as a read or a request, after which a turn ends.
const STEPS_PER_TURN: usize = 16;

/// The state of a client's connection, starting with its first byte.
pub(super) struct Connection {
    pub(super) stream: Stream,
    /// Counts the accepted connections, so a lower number means an older one.
    pub(super) serial: u64,

    // What the client may do.
    /// The client has connected to the monitoring port, which allows only GET over HTTP.
    pub(super) is_monitoring_only: bool,
    /// A Redis client has authenticated itself.
    knows_token: bool,
    /// This client exceeds the connection limit, so it may only make one monitoring request.
    pub(super) is_over_limit: bool,

    // Receiving and parsing.
    protocol: Protocol,
    /// How much of an incomplete HTTP request has been parsed.
    partial_http: http::PartialRequest,
    /// The state that a Redis client keeps between commands, such as a queued transaction.
    session: Session,
    input: Vec<u8>,
    /// Whether the socket may have unread input.
    pub(super) may_have_input: bool,
    /// The client has closed its side of the connection.
    pub(super) is_read_closed: bool,

    // Answering.
    /// A request is in progress.
    pub(super) awaits_answer: bool,
    /// The bytes to send after `piece`.
    output: Payload,
    /// The bytes that are being sent.
    piece: grpc::Bytes,
    /// The number of bytes of `piece` that have been sent.
    sent_bytes: usize,
    /// The connection is closed once `output` has been sent.
    closes_after_output: bool,
    /// The client has had its last answer. Further input is dropped: if the connection were closed
    /// with unread input, it would be reset, and the client would not receive the answer.
    pub(super) is_draining: bool,

    // The memory budget.
    pub(super) share: Share,
    /// The size of the share that the connection is waiting for.
    needed_share: Option<usize>,

    // Timeouts.
    /// Limits how long the client waits for the server.
    clock: RequestClock,
    /// When the server began to wait for the rest of a handshake or a request, or for the client to
    /// read more of its answer.
    pub(super) awaits_client_since: Option<Instant>,
}

/// Measures how long the first request in the input has been waiting for the server. The time that
/// the client takes to send it does not count.
struct RequestClock {
    /// How long the request has waited while other connections were served.
    waited: Duration,
    last_turn_ended_at: Instant,
    /// The request's deadline, once it has had to wait for memory or for the leader.
    deadline: Option<Deadline>,
}

impl RequestClock {
    fn new() -> RequestClock {
        RequestClock { waited: Duration::ZERO, last_turn_ended_at: labrt::now(), deadline: None }
    }

    /// Adds the wait for the current turn, whose socket event arrived at `events_since` or later.
    fn add_wait_for_turn(&mut self, events_since: Instant) {
        self.waited += events_since.max(self.last_turn_ended_at).elapsed();
    }

    fn deadline(&mut self) -> Deadline {
        *self.deadline.get_or_insert_with(|| Deadline::after_waiting(self.waited))
    }

    fn reset(&mut self) {
        self.waited = Duration::ZERO;
        self.deadline = None;
    }
}

/// The client's protocol, as far as it is known yet.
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
        is_monitoring_only: bool,
        share: Share,
    ) -> Connection {
        Connection {
            stream: Stream::new(stream),
            serial,
            protocol: Protocol::Unknown,
            is_monitoring_only,
            knows_token: false,
            is_draining: false,
            is_over_limit: false,
            partial_http: http::PartialRequest::default(),
            session: Session::default(),
            input: Vec::new(),
            output: Payload::default(),
            piece: grpc::Bytes::new(),
            sent_bytes: 0,
            may_have_input: false,
            is_read_closed: false,
            awaits_answer: false,
            closes_after_output: false,
            share,
            needed_share: None,
            clock: RequestClock::new(),
            awaits_client_since: None,
        }
    }

    /// Whether this connection may be closed in favour of a new one: its protocol is still unknown,
    /// it has had its last answer, or it exceeds the connection limit.
    pub(super) fn is_idle(&self) -> bool {
        self.protocol == Protocol::Unknown || self.is_draining || self.is_over_limit
    }

    /// Whether a request is in progress, or its answer has not been sent yet.
    pub(super) fn is_busy(&self) -> bool {
        self.awaits_answer || self.has_output()
    }

    /// Sends, receives and executes as much as is possible in one turn.
    pub(super) fn advance(&mut self, context: &Context<'_>) -> NextStep {
        if !self.awaits_answer {
            self.clock.add_wait_for_turn(context.events_since);
        }

        let next_step = self.take_turn(context);
        self.clock.last_turn_ended_at = labrt::now();

        if self.input.is_empty() {
            self.clock.waited = Duration::ZERO;
        }
        if !self.awaits_answer {
            self.share.set(self.held_bytes_between_requests());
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
    /// Repeats steps until the connection has to wait. Output is always sent before the next
    /// request is parsed, so a client that does not read cannot make answers pile up.
    fn take_turn(&mut self, context: &Context<'_>) -> NextStep {
        for _ in 0..STEPS_PER_TURN {
            if self.is_draining {
                return self.drain();
            }
            match self.send() {
                Ok(Io::Ready) => {}
                Ok(Io::WouldBlock) => return NextStep::AwaitEvent,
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

    /// Grows the connection's share of the memory budget, if it needs more. If that fails, the turn
    /// ends, and a request that has waited too long is refused.
    fn wait_for_memory(&mut self, context: &Context<'_>) -> ControlFlow<NextStep> {
        if self.needed_share.is_none_or(|bytes| self.share.grow_to(bytes)) {
            self.needed_share = None;
            return ControlFlow::Continue(());
        }

        if self.clock.deadline().may_wait_for_room() {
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
        match self.parse_within_budget(context) {
            Parsed::Done { consumed, output } => {
                self.consume_input(consumed);
                self.queue_output(output);
            }
            Parsed::Later { consumed } => {
                self.clock.deadline = context.deadline.get(); // the request may be parsed again
                self.consume_input(consumed);
                self.awaits_answer = true;
            }
            Parsed::NeedsMemory(bytes) => self.needed_share = Some(bytes),
            Parsed::Incomplete if self.input.len() > context.limits.request_bytes => {
                let limit = context.limits.request_bytes;
                self.input = Vec::new();
                self.queue_output(redis_error(&format!(
                    "the request is too long: it has more than {limit} bytes"
                )));
            }
            Parsed::Incomplete => match self.receive(context) {
                Ok(Io::Ready) => {}
                Ok(Io::WouldBlock) => return ControlFlow::Break(NextStep::AwaitEvent),
                Err(problem) => return ControlFlow::Break(self.fail(&problem)),
            },
        }
        ControlFlow::Continue(())
    }

    /// Describes the next request in `context`, and passes it to its protocol if memory allows.
    fn parse_within_budget(&mut self, context: &Context<'_>) -> Parsed {
        context.held_bytes.set(self.held_bytes());
        context.waited.set(self.clock.waited);
        context.deadline.set(self.clock.deadline);

        // A queued Redis transaction grows with each command, even if that command is already in
        // the input buffer.
        let needed_bytes = self.held_bytes() + resp::STEP_BYTES;
        let may_extend_transaction = self.session.held_bytes() > 0 && !self.input.is_empty();
        if may_extend_transaction && !self.share.grow_to(needed_bytes) {
            return Parsed::NeedsMemory(needed_bytes);
        }
        self.dispatch(context)
    }
}

/// The buffers.
impl Connection {
    /// The memory that this connection's buffers and state use, in bytes.
    fn held_bytes(&self) -> usize {
        self.held_bytes_with(self.input.capacity())
    }

    /// Like `held_bytes`, with an input buffer of this size. The input counts twice, because a
    /// request is also held in memory as a transaction.
    fn held_bytes_with(&self, input: usize) -> usize {
        2 * input + self.held_by_output() + self.session.held_bytes()
    }

    /// The memory in use while no request is in progress. The input counts only once, because an
    /// incomplete request has not been copied into a transaction yet.
    fn held_bytes_between_requests(&self) -> usize {
        self.input.capacity()
            + self.held_by_output()
            + self.session.held_bytes()
            + self.partial_http.held_bytes()
    }

    fn held_by_output(&self) -> usize {
        self.output.held_bytes() + self.piece.len()
    }

    /// Whether an answer has not been sent completely. The last piece stays until it is flushed.
    fn has_output(&self) -> bool {
        !self.piece.is_empty() || !self.output.is_empty()
    }

    /// Removes served requests from the input, so that the clock starts anew for the next one.
    fn consume_input(&mut self, bytes: usize) {
        self.awaits_client_since = None;
        if bytes > 0 {
            self.clock.reset();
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
            self.output.push_value(output.bytes.into_vec());
        }
        self.closes_after_output |= output.close;
    }
}

/// An error for a Redis client, after which the connection is closed.
fn redis_error(text: &str) -> Output {
    Output { bytes: format!("-ERR {text}\r\n").into_bytes().into(), close: true, used: 0 }
}
