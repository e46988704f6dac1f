//! The state of the service, and the effect of each request on it.
//!
//! Every server executes the same requests in the same order and must come to the same state. So
//! nothing here reads a clock, draws random numbers or iterates over a `HashMap`. Nothing panics: a
//! request that is in the log would stop every server, and again after each restart.
//!
//! A restart replays the log with the newest code, so an edit here can change results that clients
//! already have. Once the service has data, look up each change in docs/services/upgrade.md, which
//! gives the safe steps for it.

use std::collections::BTreeMap;

use rsm::StateMachine;
use rsm::exactly_once::Service;
use serde::{Deserialize, Serialize};

/// The requests of clients.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Adds to a count. A count that nobody has added to is 0.
    Add { name: String, amount: u64 },
    /// Returns a count.
    Read { name: String },
}

/// The count after the request.
pub type Reply = u64;

/// The state. Its serde form is the snapshot.
#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Tally {
    counts: BTreeMap<String, u64>,
}

impl StateMachine for Tally {
    type Request = Request;
    type Reply = Reply;

    fn do_op(&mut self, request: Request) -> Reply {
        match request {
            Request::Add { name, amount } => {
                let count = self.counts.entry(name).or_default();
                *count = count.saturating_add(amount);
                *count
            }
            Request::Read { name } => self.counts.get(&name).copied().unwrap_or(0),
        }
    }
}

/// The name by which servers and clients find each other.
impl Service for Tally {
    const NAME: &'static str = "Tally";
}
