//! The names that the harness had in release 0.1.11, so that tests from then still compile.
//! Each forwards to its successor. Our tests use none of them, so you need not read this file.
#![allow(deprecated, dead_code, unused_imports, reason = "only other people's tests use these")]

use std::time::Duration;

use labrpc::LinkFaults;
use labrt::{JoinHandle, oneshot};

use crate::counter::{Reply, Request};
use crate::harness::{self, Fixture, SERVERS};
use crate::witness::Witness;

// ---- `harness` ----

#[deprecated = "use `COUNTER_RULE`"]
pub const COUNTS: &str = harness::COUNTER_RULE;

#[deprecated = "use `LEADER_REPLY_RULE`"]
pub const LEADER_REPLIES: &str = harness::LEADER_REPLY_RULE;

#[deprecated = "use `REFUSAL_RULE`"]
pub const REFUSES: &str = harness::REFUSAL_RULE;

#[deprecated = "use `ERROR_KIND_RULE`"]
pub const TIMEOUT_ERROR: &str = harness::ERROR_KIND_RULE;

impl Fixture {
    #[deprecated = "use `submit_among`"]
    pub fn one(&self, request: Request, candidates: &[usize]) -> Option<Reply> {
        self.submit_among(request, candidates)
    }

    #[deprecated = "use `expected_counter`"]
    pub fn expected(&self, successes: u64) -> u64 {
        self.expected_counter(successes)
    }

    #[deprecated = "use `submit_null`"]
    pub fn null(&self) {
        self.submit_null();
    }
}

#[deprecated = "use `notify_when_done`"]
pub fn when_done(tasks: Vec<JoinHandle<()>>) -> oneshot::Receiver<()> {
    harness::notify_when_done(tasks)
}

// ---- `counter` ----

#[deprecated = "use `crate::witness`, where the names of the rules end in `_RULE`"]
pub mod witness {
    pub use crate::witness::Witness;

    pub const ONCE: &str = crate::witness::ORDER_RULE;
    pub const SNAPSHOT: &str = crate::witness::SNAPSHOT_RULE;
    pub const OWN_REPLY: &str = crate::witness::OWN_REPLY_RULE;
}

impl Witness {
    #[deprecated = "use `record_submission`"]
    pub fn submits(&self, server: usize) -> usize {
        self.record_submission(server)
    }

    #[deprecated = "use `record_reply`"]
    pub fn answered(&self, number: usize, value: u64) {
        self.record_reply(number, value);
    }

    #[deprecated = "use `record_error`"]
    pub fn failed(&self, number: usize) -> Option<Duration> {
        self.record_error(number)
    }

    #[deprecated = "use `executed_count`"]
    pub fn executed(&self) -> usize {
        self.executed_count()
    }
}

// ---- `extra` ----

#[deprecated = "use `drop_replies_to` or `heal_links_from`"]
pub fn deafen(fixture: &Fixture, server: usize, cut_replies: bool) {
    for peer in 0..SERVERS {
        fixture.group().set_link(server, peer, LinkFaults { cut_replies, ..Default::default() });
    }
}

#[deprecated = "use `drop_requests_from` or `heal_links_from`"]
pub fn mute(fixture: &Fixture, server: usize, cut_requests: bool) {
    for peer in 0..SERVERS {
        fixture.group().set_link(server, peer, LinkFaults { cut_requests, ..Default::default() });
    }
}
