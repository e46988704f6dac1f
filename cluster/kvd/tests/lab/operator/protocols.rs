//! How clients and monitoring talk to each [`Program`].
//!
//! The test's clients know only counters, which a [`Request`] reads or raises by one. This file
//! translates that into each program's own requests.

#[path = "../../execute/mod.rs"]
mod execute;

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::time::Duration;

use jobs::machine::{Jobs, Query as JobsQuery, Request as JobsRequest};
use kvd::router::{Outcome, Router};
use kvd::store::{Compare, Found, Op, OpResult, Operand, Range, Relation, Txn};
use labrpc::ClientEnd;
use labrt::Instant;
use labrt::net::Stream;
use rsm::StateMachine;
use rsm::exactly_once::{Clerk, Service};
use serde::{Deserialize, Serialize};
use tally::machine::{Request as TallyRequest, Tally};

use super::clients::{Counts, Request};
use super::program::{Addresses, Program};
use execute::Execute;

pub use execute::kvd_front;

/// The timeout for one attempt of a client.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// The padding in each write, in bytes, so that servers take a snapshot within seconds.
const PADDING: usize = 200;

/// A client that translates the test's requests for counters into those of one program.
pub struct Client {
    endpoint: wire::Endpoint,
    protocol: Protocol,
}

enum Protocol {
    /// `next` is the position of the server to ask.
    Kvd {
        next: usize,
    },
    Service(Clerk<Counters>),
    Tally(Clerk<Tally>),
    Jobs(Clerk<Jobs>),
}

impl Client {
    pub fn connect(program: Program, servers: Addresses) -> Client {
        let endpoint =
            wire::Endpoint::start(program.client_options(servers)).expect("valid options");
        let ends = endpoint.ends();
        let reason = "a cluster has servers";
        let protocol = match program {
            Program::Kvd => Protocol::Kvd { next: 0 },
            Program::Service => Protocol::Service(Clerk::new(ends).expect(reason)),
            Program::Tally => Protocol::Tally(Clerk::new(ends).expect(reason)),
            Program::Jobs => Protocol::Jobs(Clerk::new(ends).expect(reason)),
        };
        Client { endpoint, protocol }
    }

    /// Sends a request, and returns the count after it. Without an answer, the request may or may
    /// not take effect.
    pub fn attempt(&mut self, request: Request) -> Option<u64> {
        let deadline = labrt::now() + ATTEMPT_TIMEOUT;
        match &mut self.protocol {
            Protocol::Kvd { next } => {
                let ends = self.endpoint.ends();
                let answer = ask_kvd(&ends[*next % ends.len()], request);
                if answer.is_none() {
                    *next += 1;
                }
                answer
            }
            Protocol::Service(clerk) => ask_service(clerk, request, deadline),
            Protocol::Tally(clerk) => ask_tally(clerk, request, deadline),
            Protocol::Jobs(clerk) => ask_jobs(clerk, request, deadline),
        }
    }
}

// ---- kvd ----

fn ask_kvd(server: &ClientEnd, request: Request) -> Option<u64> {
    let Ok(Ok(reply)) = server.call_within::<Execute>(ATTEMPT_TIMEOUT, &kvd_txn(request)) else {
        return None;
    };
    match reply.results.last() {
        Some(OpResult::Range(Found { entries, .. })) => {
            Some(entries.first().map_or(0, |(_, entry)| entry.version))
        }
        other => panic!("kvd answers a range with {other:?}"),
    }
}

/// In kvd, a count is the version of a key. Each transaction ends by reading that key.
fn kvd_txn(request: Request) -> Txn {
    let read = |key: usize| Op::Range(Range::one(key.to_string().into()));
    match request {
        Request::Read { key } => Txn::of(read(key)),
        Request::Raise { key, to } => {
            let name = || key.to_string().into();
            let version = Operand::Version(to - 1);
            Txn {
                compares: vec![Compare { key: name(), is: Relation::Equal, to: version }],
                then: vec![Op::Put { key: name(), value: [0; PADDING].into() }, read(key)],
                otherwise: vec![read(key)],
            }
        }
    }
}

// ---- tally and jobs ----

/// In tally, each key is a counter. Its name carries the padding.
fn ask_tally(clerk: &mut Clerk<Tally>, request: Request, deadline: Instant) -> Option<u64> {
    let name = format!("{:PADDING$}", request.key());
    let request = match request {
        Request::Raise { .. } => TallyRequest::Add { name, amount: 1 },
        Request::Read { .. } => TallyRequest::Read { name },
    };
    clerk.call_until(deadline, request).ok()
}

/// In jobs, the only count is the length of the queue.
fn ask_jobs(clerk: &mut Clerk<Jobs>, request: Request, deadline: Instant) -> Option<u64> {
    if let Request::Raise { .. } = request {
        clerk.call_until(deadline, JobsRequest::Put { body: "job".into() }).ok()?;
        // A hidden job is still counted, and its deadline makes the leader log the time.
        clerk.call_until(deadline, JobsRequest::Take { hide_ms: 500 }).ok()?;
    }
    let length = clerk.query_until(deadline, JobsQuery::Count).ok()?;
    length.map(|length| length as u64)
}

// ---- The test service ----

/// A random number that is unique to each call of a clerk.
type Ticket = u64;

/// Text that only makes a request larger.
type Padding = String;

/// The test service, whose state is the clients' counters.
#[derive(Default, Serialize, Deserialize)]
pub struct Counters {
    counts: Counts,
    /// The tickets of all executed writes. Executing a write twice changes no counter, so only its
    /// ticket would reveal it.
    tickets: BTreeSet<Ticket>,
}

impl StateMachine for Counters {
    type Request = (Request, Ticket, Padding);
    type Reply = u64;

    fn do_op(&mut self, (request, ticket, _padding): Self::Request) -> u64 {
        if matches!(request, Request::Raise { .. }) && !self.tickets.insert(ticket) {
            labrt::sim::breach("exactly once", &format!("{request:?} is executed twice"));
        }
        request.execute(&mut self.counts)
    }
}

impl Service for Counters {
    const NAME: &'static str = "Counters";
}

fn ask_service(clerk: &mut Clerk<Counters>, request: Request, deadline: Instant) -> Option<u64> {
    let padding = match request {
        Request::Raise { .. } => "x".repeat(PADDING),
        Request::Read { .. } => String::new(),
    };
    let ticket = labrt::random_u64();
    clerk.call_until(deadline, (request, ticket, padding)).ok()
}

// ---- Monitoring ----

/// What `/readyz` answers at a server's `--metrics` address. The error is its text.
pub fn ask_readiness(address: SocketAddr) -> Result<(), String> {
    let text = fetch_readyz(address).map_err(|error| error.to_string())?;
    if text.starts_with("HTTP/1.1 200") {
        Ok(())
    } else {
        Err(text.lines().last().unwrap_or_default().to_owned())
    }
}

fn fetch_readyz(address: SocketAddr) -> std::io::Result<String> {
    let mut stream = Stream::connect_timeout(&address, ATTEMPT_TIMEOUT)?;
    stream.set_read_timeout(Some(2 * ATTEMPT_TIMEOUT))?;
    stream.write_all(b"GET /readyz HTTP/1.1\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Ok(text)
}
