//! The interface between the front end and its protocols.
//!
//! A protocol is a function that gets a connection's input and a [`Context`], and returns
//! [`Parsed`]. All of this runs on the front end's one thread, hence the cells instead of locks.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use grpc::Share;
use labrt::Instant;

use super::answer::{Answer, Answers, Output, Place};
use super::cursors::Cursors;
use super::reading::Reading;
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

/// The state that all connections share in one turn of the event loop.
#[derive(Default)]
pub(super) struct Gathered {
    /// The buffer for input from the network, before a connection stores it. Its length is the
    /// largest number of bytes that are received at once.
    pub(super) received: RefCell<Vec<u8>>,
    /// Reads to execute on this server. They start together at the end of the turn.
    pub(super) reads: RefCell<Vec<Reading>>,
    /// The leader, once it has been determined in this turn. That may take Raft's lock.
    pub(super) leader: Cell<Option<Leader>>,
    pub(super) cursors: Arc<Cursors>,
}

/// Everything that a protocol needs to answer requests.
pub(crate) struct Context<'a> {
    pub(crate) service: &'a Arc<Service>,
    /// The number of connected clients, of all protocols.
    pub(crate) clients: usize,
    /// This client exceeds the connection limit, so it may only make one monitoring request.
    pub(super) is_over_limit: bool,
    pub(super) is_stopping: bool,
    /// Whether the client has access: it has authenticated itself, or nobody needs to.
    pub(crate) trusted: Cell<bool>,
    pub(super) limits: &'a Limits,
    pub(super) gathered: &'a Gathered,
    pub(super) answers: &'a Arc<Answers>,
    pub(super) place: Place,
    /// This connection's share of the memory budget. A request may grow it until it is answered.
    pub(super) share: Share,
    /// The part of the share that is for the connection's buffers and state, in bytes.
    pub(super) held: Cell<usize>,
    /// Since when the events of this turn of the event loop may have been waiting.
    pub(super) events_since: Instant,
    /// How long the current request has waited for the event loop.
    pub(super) waited: Cell<Duration>,
    /// `None` until the current request needs its deadline.
    pub(super) deadline: Cell<Option<Deadline>>,
}

impl Context<'_> {
    /// A handle for answering the current request later.
    pub(crate) fn answer(&self) -> Answer {
        Answer::new(self.place, self.answers)
    }

    /// The deadline of the current request.
    pub(super) fn deadline(&self) -> Deadline {
        let start_clock = || Deadline::after_waiting(self.waited.get());
        let deadline = self.deadline.get().unwrap_or_else(start_clock);
        self.deadline.set(Some(deadline));
        deadline
    }

    /// The leader, which is looked up only once for all the connections of a turn.
    pub(crate) fn leader(&self) -> Leader {
        let leader = self.gathered.leader.get().unwrap_or_else(|| self.service.router.leader());
        self.gathered.leader.set(Some(leader));
        leader
    }

    /// Queues a read from the store of this server, which must lead.
    pub(super) fn read(&self, reading: Reading) {
        self.gathered.reads.borrow_mut().push(reading);
    }
}

/// The result of parsing the bytes received so far.
pub(crate) enum Parsed {
    /// More input must arrive.
    Incomplete,
    /// This many bytes were consumed, and this is the answer.
    Done(usize, Output),
    /// This many bytes were consumed. The answer comes through [`Context::answer`], and may consume
    /// more.
    Later(usize),
    /// Nothing was consumed, because the request needs a share of this many bytes.
    Needs(usize),
}
