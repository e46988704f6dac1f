//! A machine that answers each request with the next number, or *ticket*, so that a reply shows how
//! many requests were executed. It runs with and without sessions.

use std::time::Duration;

use rsm::StateMachine;
use rsm::exactly_once::Service;
use rsm::typed::{self, Accepts};
use serde::{Deserialize, Serialize};

/// The number of tickets so far.
#[derive(Default, Serialize, Deserialize)]
pub struct Tickets(pub u64);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Takes the next ticket.
    Take,
    /// Keeps the machine busy for this long, and then takes the next ticket.
    Work { millis: u64 },
    /// Takes the next ticket. The text only makes the request larger.
    Padded(String),
    /// Takes no ticket, and replies with the last one.
    Read,
}

impl StateMachine for Tickets {
    type Request = Request;
    type Reply = u64;

    fn do_op(&mut self, request: Request) -> u64 {
        match request {
            Request::Read => return self.0,
            Request::Work { millis } => labrt::sleep(Duration::from_millis(millis)),
            Request::Take | Request::Padded(_) => {}
        }
        self.0 += 1;
        self.0
    }
}

impl Service for Tickets {
    const NAME: &'static str = "Tickets";
}

// These two impls allow `Rsm::serve` for an RPC whose arguments are a `Request`.
impl typed::Request<Tickets> for Request {
    type Reply = u64;

    fn execute(self, tickets: &mut Tickets) -> u64 {
        tickets.do_op(self)
    }
}

impl Accepts<Request> for Tickets {
    fn request(request: Request) -> Request {
        request
    }

    fn reply(ticket: u64) -> u64 {
        ticket
    }
}

/// The RPC of a server without sessions. The reply is the ticket, or `None` after any error.
pub struct TicketRpc;

impl labrpc::Method for TicketRpc {
    const SERVICE: &'static str = Tickets::NAME;
    const METHOD: &'static str = "Submit";
    type Args = Request;
    type Reply = Option<u64>;
}
