//! The replies of a correct service. porcupine searches for an order of all requests in which this
//! model gives the replies that the clients got.
//!
//! The model shares no code with the machine, so a mistake in one of them shows as a difference.

use std::borrow::Cow;

use porcupine::{Model, Step};
use tally::machine::{Reply, Request};

pub struct TallyModel;

impl Model for TallyModel {
    /// One count. Requests with different names are judged apart: see `partition`.
    type State = u64;
    type Input = Request;
    type Output = Reply;

    fn init(&self) -> u64 {
        0
    }

    /// The count after the request, or `Illegal` if a correct service would not give this reply.
    /// The reply is `None` if the client got none: the request may have taken effect.
    fn step(&self, count: &u64, request: &Request, reply: Option<&Reply>) -> Step<u64> {
        let after = match request {
            Request::Add { amount, .. } => count.saturating_add(*amount),
            Request::Read { .. } => *count,
        };
        match reply {
            Some(reply) if *reply != after => Step::Illegal,
            _ => Step::To(after),
        }
    }

    /// The count that a request is about. Requests about different counts do not affect each other,
    /// which saves the search much time. Remove this function if one request is about several.
    fn partition<'a>(&self, request: &'a Request) -> Cow<'a, str> {
        match request {
            Request::Add { name, .. } | Request::Read { name } => Cow::Borrowed(name),
        }
    }
}
