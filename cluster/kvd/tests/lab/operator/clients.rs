//! The clients of one cluster, from its bootstrap or restore until it is replaced or the run ends,
//! and their history.
//!
//! Each key is a counter with a single writer, which increments it. A request is idempotent, so a
//! client retries until it has an answer, and the history has almost no unknown outcomes.
//!
//! The services tally and jobs have no conditional write, so an unanswered attempt may increment
//! the counter too. For them, the checks are weaker: a counter must never decrease, and never
//! exceed the number of attempts.
//!
//! A request passes through three layers: [`Clients`] records it in the history, a [`Caller`]
//! repeats it until it is answered, and a [`Client`] makes each attempt in the program's protocol.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use labrt::net::SimNet;
use labrt::{Node, random_range};
use parking_lot::Mutex;
use porcupine::{Model, Step};
use serde::{Deserialize, Serialize};
use tester::{Cluster, History};

use super::machines::{OPERATOR, ip};
use super::plan::Load;
use super::program::{Addresses, Program};
use super::protocols::Client;

pub const KEYS: usize = 2;

/// The operator increments the first key, and the writing client the second.
pub const OPERATORS_KEY: usize = 0;
const WRITERS_KEY: usize = 1;

/// The value of each counter, indexed by key.
pub type Counts = [u64; KEYS];

/// A client's pause before it repeats a request, and before it sends a new one.
const RETRY_PAUSE_MS: Range<u64> = 20..200;
const REQUEST_PAUSE_MS: Range<u64> = 0..400;

// ---- The counters and their model ----

/// An operation on one counter. Its answer is the count afterwards.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Request {
    Read {
        key: usize,
    },
    /// Has no effect unless the count is `to - 1`.
    Raise {
        key: usize,
        to: u64,
    },
}

impl Request {
    pub fn key(self) -> usize {
        let (Request::Read { key } | Request::Raise { key, .. }) = self;
        key
    }

    /// Returns the count after the request.
    pub fn execute(self, counts: &mut Counts) -> u64 {
        match self {
            Request::Raise { key, to } if counts[key] + 1 == to => {
                counts[key] = to;
                to
            }
            Request::Raise { key, .. } | Request::Read { key } => counts[key],
        }
    }
}

/// The model for the linearizability checker: counters that start at `initial`.
struct CounterModel {
    initial: Counts,
    /// Whether a repeated write has no further effect. See [`Program::has_conditional_writes`].
    is_exact: bool,
}

/// The weaker rule for programs in which an unanswered attempt may increment the counter too: any
/// answer is legal unless it is below the previous count, or below the target of a write.
fn step_at_least(counts: &Counts, request: &Request, answer: Option<&u64>) -> Step<Counts> {
    let (key, minimum) = match *request {
        Request::Read { key } => (key, counts[key]),
        Request::Raise { key, to } => (key, counts[key].max(to)),
    };
    let mut next = *counts;
    next[key] = answer.copied().unwrap_or(counts[key]);
    if answer.is_none() || next[key] >= minimum { Step::To(next) } else { Step::Illegal }
}

impl Model for CounterModel {
    type State = Counts;
    type Input = Request;
    type Output = u64;

    fn init(&self) -> Counts {
        self.initial
    }

    fn step(&self, counts: &Counts, request: &Request, answer: Option<&u64>) -> Step<Counts> {
        if !self.is_exact {
            return step_at_least(counts, request, answer);
        }
        let mut next = *counts;
        let count = request.execute(&mut next);
        if answer.is_none_or(|answer| *answer == count) { Step::To(next) } else { Step::Illegal }
    }
}

// ---- What the operator tells the clients ----

/// Some mistakes can *fork* the cluster: a second one then answers clients, and its answers must be
/// ignored. An epoch ends whenever a fork becomes possible, and again when it no longer is.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct ForkEpoch(u64);

impl ForkEpoch {
    /// The epochs alternate, beginning with one that has no fork.
    pub fn may_have_forked(self) -> bool {
        self.0 % 2 == 1
    }

    pub fn advance(&mut self) {
        self.0 += 1;
    }
}

/// The state that the operator and the clients share: the lists of servers, and the progress of the
/// writes.
#[derive(Default)]
pub struct Board {
    /// The current members.
    servers: Addresses,
    /// The oldest list of servers that still contains a current member.
    pub outdated: Addresses,
    /// An answer counts only if its whole call lies within one epoch without a fork.
    pub fork_epoch: ForkEpoch,
    /// The highest counts that were acknowledged to writers.
    pub acknowledged: Counts,
    /// What the counts would be if every attempt to write had taken effect.
    pub attempted: Counts,
}

impl Board {
    /// Tells the clients the current members.
    pub fn announce(&mut self, servers: Addresses) {
        if !servers.iter().any(|(id, address)| self.outdated.get(id) == Some(address)) {
            self.outdated.clone_from(&servers);
        }
        self.servers = servers;
    }

    fn addresses_in(&self, list: List) -> Addresses {
        match list {
            List::Current => self.servers.clone(),
            List::Outdated => self.outdated.clone(),
        }
    }

    /// Updates `attempted` before a request is sent to `program`.
    fn record_attempt(&mut self, request: Request, program: Program) {
        match request {
            Request::Read { .. } => {}
            Request::Raise { key, to } if program.has_conditional_writes() => {
                self.attempted[key] = to
            }
            Request::Raise { key, .. } => self.attempted[key] += 1,
        }
    }

    /// Resets the counters to the values with which a restored cluster begins.
    pub fn restart_at(&mut self, counts: Counts) {
        self.acknowledged = counts;
        self.attempted = counts;
    }
}

/// The list of servers that a client uses.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum List {
    Current,
    /// See [`Board::outdated`].
    Outdated,
}

// ---- The clients ----

/// One client, which retries its requests and follows the changes of its list of servers.
pub struct Caller {
    program: Program,
    board: Arc<Mutex<Board>>,
    list: List,
    /// The connection, and the list of servers for which it was made.
    connected: Option<(Addresses, Client)>,
}

impl Caller {
    pub fn new(program: Program, board: &Arc<Mutex<Board>>, list: List) -> Caller {
        Caller { program, board: Arc::clone(board), list, connected: None }
    }

    /// Repeats the request until it gets an answer that cannot have come from a second cluster.
    pub fn call(&mut self, request: Request) -> u64 {
        loop {
            let (servers, fork_epoch) = {
                let mut board = self.board.lock();
                board.record_attempt(request, self.program);
                (board.addresses_in(self.list), board.fork_epoch)
            };

            let answer = self.connect_to(servers).attempt(request);
            if let Some(count) = answer
                && !fork_epoch.may_have_forked()
                && self.board.lock().fork_epoch == fork_epoch
            {
                return count;
            }
            labrt::sleep(Duration::from_millis(random_range(RETRY_PAUSE_MS)));
        }
    }

    /// Returns a connection to `servers`. The previous one is reused unless the list has changed.
    fn connect_to(&mut self, servers: Addresses) -> &mut Client {
        if self.connected.as_ref().is_some_and(|(known, _)| *known != servers) {
            self.connected = None;
        }
        let connect = || (servers.clone(), Client::connect(self.program, servers));
        let (_, client) = self.connected.get_or_insert_with(connect);
        client
    }
}

/// The clients that run in the background, and the history that they share with the operator.
#[derive(Clone)]
pub struct Clients {
    program: Program,
    board: Arc<Mutex<Board>>,
    history: History<CounterModel>,
    node: Node,
}

impl Clients {
    /// Starts the clients. The cluster's counters must have the acknowledged values in `board`.
    pub fn start(
        cluster: &Cluster,
        net: &SimNet,
        program: Program,
        load: Load,
        board: &Arc<Mutex<Board>>,
    ) -> Clients {
        let node = Node::new("clients");
        let initial = board.lock().acknowledged;
        net.attach(&node, ip(OPERATOR));
        let history = History::new(
            cluster,
            CounterModel { initial, is_exact: program.has_conditional_writes() },
        );
        let clients = Clients { program, board: Arc::clone(board), history, node };

        if load != Load::None {
            clients.spawn_client(List::Outdated, |clients| Request::Read {
                key: random_range(0..clients.program.keys()),
            });
        }
        if load == Load::ReadersAndWriters {
            clients.spawn_client(List::Current, |clients| clients.next_write(WRITERS_KEY));
        }
        clients
    }

    /// Starts a client that keeps sending the requests that `next` creates.
    fn spawn_client(&self, list: List, next: fn(&Clients) -> Request) {
        let clients = self.clone();
        self.node.spawn_detached("client", move || {
            let client_id = clients.history.new_client();
            let mut caller = Caller::new(clients.program, &clients.board, list);
            loop {
                clients.record(client_id, &mut caller, next(&clients));
                labrt::sleep(Duration::from_millis(random_range(REQUEST_PAUSE_MS)));
            }
        });
    }

    /// The request that increments a counter beyond its acknowledged value.
    pub fn next_write(&self, key: usize) -> Request {
        let key = key % self.program.keys();
        Request::Raise { key, to: self.board.lock().acknowledged[key] + 1 }
    }

    /// Makes one call as a new client.
    pub fn call(&self, list: List, request: Request) {
        let mut caller = Caller::new(self.program, &self.board, list);
        self.record(self.history.new_client(), &mut caller, request);
    }

    /// Makes a call, adds it to the history, and checks whether its answer is plausible.
    fn record(&self, client_id: i64, caller: &mut Caller, request: Request) {
        let call = |request| Ok::<_, ()>(caller.call(request));
        let answer = self.history.record(client_id, request, call);
        let count = answer.expect("a caller retries until it has an answer");
        self.check_is_within_attempts(request, count);

        match request {
            Request::Raise { key, to } if count >= to => {
                let acknowledged = &mut self.board.lock().acknowledged[key];
                *acknowledged = count.max(*acknowledged);
            }
            Request::Read { key } if count >= self.lowest_readable(key) => {}
            // The history is probably not linearizable. Check it now, because the first wrong
            // answer is the most informative.
            _ => self.history.check(),
        }
    }

    /// A count above the number of attempts to write proves that one of them was executed twice.
    fn check_is_within_attempts(&self, request: Request, count: u64) {
        let attempted = self.board.lock().attempted[request.key()];
        if count > attempted {
            let detail =
                format!("{request:?} returned {count} after only {attempted} attempts to write");
            labrt::sim::breach("exactly once", &detail);
        }
    }

    /// The lowest value that a read may have returned. It may miss the last write, which may have
    /// overtaken it.
    fn lowest_readable(&self, key: usize) -> u64 {
        self.board.lock().acknowledged[key].saturating_sub(1)
    }

    /// Stops the clients wherever they are, and checks their history.
    pub fn end(self, net: &SimNet) {
        net.close(&self.node);
        self.node.crash().expect("the run is simulated");
        self.history.check();
    }
}
