//! The interface between the front end's event loop and its protocols, HTTP and Redis' RESP.
//!
//! A protocol is a function that gets a connection's input and a [`Context`]. It serves the first
//! request in that input, and returns [`Parsed`] to tell the connection what to do next. It must
//! not block, so a request that needs the store is answered later, through [`Context::answer`].
//!
//! All of this runs on the front end's one thread, so shared state is in cells instead of locks.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use grpc::Share;
use labrt::Instant;

use super::answer::{Answer, AnswerQueue, ConnectionId, Output};
use super::cursors::Cursors;
use super::reading::PendingRead;
use crate::router::{Deadline, Leader};
use crate::service::Service;

/// The limits of the front end. A connection that exceeds one is closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The number of clients of all protocols.
    pub connections: usize,
    /// The size of one request in bytes.
    pub request_bytes: usize,
    /// The [budget](grpc::Budget) for the requests and answers of all connections, in bytes.
    pub buffered_bytes: usize,
    /// The timeout for a request to arrive, and for a client to read a part of its answer.
    pub patience: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            connections: 10_000,
            request_bytes: 16 << 20,
            buffered_bytes: 128 << 20,
            patience: Duration::from_secs(30),
        }
    }
}

/// The state that all connections share. A *round* is one iteration of the event loop.
#[derive(Default)]
pub(super) struct Shared {
    /// The buffer for input from the network, before a connection stores it. Its length is the
    /// largest number of bytes that are received at once.
    pub(super) received: RefCell<Vec<u8>>,
    /// Reads to execute on this server. They start together at the end of the round.
    pub(super) reads: RefCell<Vec<PendingRead>>,
    /// The leader, which is cached for one round because looking it up may take Raft's lock.
    pub(super) leader: Cell<Option<Leader>>,
    /// The positions of Redis clients' SCAN iterations.
    pub(super) cursors: Arc<Cursors>,
}

/// Everything that a protocol needs to answer requests. The event loop builds a new one whenever it
/// serves a connection.
pub(crate) struct Context<'a> {
    // The server.
    pub(crate) service: &'a Arc<Service>,
    pub(super) limits: &'a Limits,
    pub(super) shared: &'a Shared,
    pub(super) answers: &'a Arc<AnswerQueue>,
    /// The number of connected clients, of all protocols.
    pub(crate) clients: usize,
    pub(super) is_stopping: bool,
    /// The earliest time at which the socket events of this round may have arrived.
    pub(super) events_since: Instant,

    // The connection.
    pub(super) connection_id: ConnectionId,
    /// This client exceeds the connection limit, so it may only make one monitoring request.
    pub(super) is_over_limit: bool,
    /// The port has no TLS, and nothing but its loopback address protects it.
    pub(super) is_open_to_this_machine: bool,
    /// This connection's share of the memory budget. A request may grow it until it is answered.
    pub(super) share: Share,

    // The current request. The connection sets these cells before it calls the protocol.
    /// Whether the client has authenticated itself, or need not. Redis' AUTH sets this too, and the
    /// connection then remembers it.
    pub(crate) trusted: Cell<bool>,
    /// The part of the share that is for the connection's buffers and state.
    pub(super) held_bytes: Cell<usize>,
    /// How long the request has waited while the event loop served other connections.
    pub(super) waited: Cell<Duration>,
    /// `None` until [`Context::deadline`] is first called for the request.
    pub(super) deadline: Cell<Option<Deadline>>,
}

impl Context<'_> {
    /// A handle for answering the current request later.
    pub(crate) fn answer(&self) -> Answer {
        Answer::new(self.connection_id, self.answers)
    }

    /// The deadline of the current request.
    pub(super) fn deadline(&self) -> Deadline {
        let start_clock = || Deadline::after_waiting(self.waited.get());
        let deadline = self.deadline.get().unwrap_or_else(start_clock);
        self.deadline.set(Some(deadline));
        deadline
    }

    /// The leader, which is looked up only once for all the connections of a round.
    pub(crate) fn leader(&self) -> Leader {
        let leader = self.shared.leader.get().unwrap_or_else(|| self.service.router.leader());
        self.shared.leader.set(Some(leader));
        leader
    }

    /// Queues a read from the store of this server, which must lead.
    pub(super) fn queue_local_read(&self, reading: PendingRead) {
        self.shared.reads.borrow_mut().push(reading);
    }
}

/// What a protocol has done with the input. The connection discards the first `consumed` bytes.
pub(crate) enum Parsed {
    /// More input must arrive.
    Incomplete,
    /// The request has been answered with `output`.
    Done { consumed: usize, output: Output },
    /// The request is in progress. Its answer comes through [`Context::answer`], and may consume
    /// more input.
    Later { consumed: usize },
    /// The request must be parsed again once the connection's share has grown to this many bytes.
    NeedsMemory(usize),
}
