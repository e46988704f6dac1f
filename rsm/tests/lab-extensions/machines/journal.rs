//! A service that keeps a journal of its requests, so that a test can see which ones were executed,
//! how often, and in which order.

use rsm::StateMachine;
use rsm::exactly_once::Service;
use rsm::queries::Queries;
use serde::{Deserialize, Serialize};

/// Records each request, and replies with its position.
#[derive(Default, Serialize, Deserialize)]
pub struct Journal(Vec<usize>);

impl StateMachine for Journal {
    type Request = usize;
    type Reply = usize;

    fn do_op(&mut self, request: usize) -> usize {
        self.0.push(request);
        self.0.len() - 1
    }
}

impl Service for Journal {
    const NAME: &'static str = "Journal";
}

impl Queries for Journal {
    /// The length that the journal must have before the query has an answer.
    type Query = usize;
    type Answer = Vec<usize>;

    fn query(&self, length: &usize) -> Option<Vec<usize>> {
        (self.0.len() >= *length).then(|| self.0.clone())
    }
}
