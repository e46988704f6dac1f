//! The operator's own requests, which check that the cluster answers clients.
//!
//! A request without an answer fails the run through [`breach`], which takes the name of a rule
//! from the table in the [parent module](super). The argument `when` completes the report's
//! sentence, as in "… has no answer after 20 s, at the end".

use std::time::Duration;

use daemon::config::Members;
use labrt::sim::breach;

use super::clients::{List, OPERATORS_KEY, Request};
use super::machines::kill;
use super::plan::Load;
use super::world::World;

/// The longest time in which a healthy majority must answer. A connection to a silent machine is
/// closed after 5 s, and a client may try each server.
pub const SERVE_LIMIT: Duration = Duration::from_secs(20);

/// The rule that a cluster breaks if it does not answer although most members are healthy.
const MAJORITY_RULE: &str = "a majority serves";

impl World {
    /// Checks that the cluster accepts a write.
    pub fn must_accept_write(&mut self, when: &str) {
        self.await_answer(List::Current, self.next_write(), MAJORITY_RULE, when);
    }

    /// Checks that the cluster answers a [`probe_request`](World::probe_request).
    pub fn must_serve(&mut self, when: &str) {
        self.await_answer(List::Current, self.probe_request(), MAJORITY_RULE, when);
    }

    /// All members are ready, so a client that knows only one of them must be served, too.
    pub fn must_serve_outdated_client(&mut self) {
        let outdated = self.board.lock().outdated.clone();
        if outdated != self.addresses() {
            let request = self.probe_request();
            let when = format!("for a client that lists {}", Members(outdated));
            self.await_answer(List::Outdated, request, "outdated lists work", &when);
        }
    }

    /// Reads all keys, writes once more, and checks the history.
    pub fn end(&mut self) {
        self.note("makes the final check");
        for key in 0..self.program.keys() {
            self.await_answer(List::Current, Request::Read { key }, "liveness", "at the end");
        }
        self.must_accept_write("at the end");
        self.end_clients();
        for index in 0..self.machines.len() {
            self.switch_off(index);
        }
    }

    /// Sends `request` to the servers of `list`, and reports a breach of `rule` after a timeout.
    fn await_answer(&mut self, list: List, request: Request, rule: &'static str, when: &str) {
        self.await_end_of_faults();
        let clients = self.clients.clone().expect("the clients have started");
        let job = self.command(move || clients.call(list, request));
        if self.wait_for(&job.result, SERVE_LIMIT).is_none() {
            kill(&self.net, &job.node);
            let limit = SERVE_LIMIT.as_secs();
            breach(rule, &format!("{request:?} has no answer after {limit} s, {when}"));
        }
    }

    /// The request that shows whether the cluster serves: a write, unless the run has only readers.
    fn probe_request(&self) -> Request {
        match self.load {
            Load::Readers => Request::Read { key: OPERATORS_KEY },
            Load::None | Load::ReadersAndWriters => self.next_write(),
        }
    }

    /// The request that increments the operator's counter.
    fn next_write(&self) -> Request {
        self.clients.as_ref().expect("the clients have started").next_write(OPERATORS_KEY)
    }
}
