//! Panics in a service with sessions, queries and time.

use std::time::Duration;

use labrpc::Group;
use rsm::StateMachine;
use rsm::exactly_once::{CallError, Clerk, Service};
use rsm::queries::Queries;
use rsm::timed::{LogTime, Server, Timed};
use serde::{Deserialize, Serialize};

use crate::fragile::options;
use crate::support::{TIMEOUT, Trap, assert_logged, new_group, wait_until};

/// Replies to each request with a trap that has its text. It keeps the last text as a trap for its
/// own methods.
#[derive(Default, Serialize, Deserialize)]
struct Mirror {
    last_request: String,
}

impl Mirror {
    fn spring_at(&self, place: &str) {
        assert!(!self.last_request.starts_with(place), "{}", self.last_request);
    }
}

impl StateMachine for Mirror {
    type Request = String;
    type Reply = Trap;

    fn do_op(&mut self, text: String) -> Trap {
        self.last_request.clone_from(&text);
        Trap(text)
    }
}

impl Service for Mirror {
    const NAME: &'static str = "Mirror";
}

/// A query that springs its trap only after it has arrived at the server.
#[derive(Serialize, Deserialize)]
#[serde(from = "(String, String)")]
struct Question(Trap, String);

impl From<(String, String)> for Question {
    fn from((trap, answer): (String, String)) -> Question {
        Question(Trap::new(trap.trim_start_matches("later ")), answer)
    }
}

impl Queries for Mirror {
    type Query = Question;
    type Answer = Trap;

    fn query(&self, Question(trap, answer): &Question) -> Option<Trap> {
        trap.spring_at("query");
        Some(Trap::new(answer))
    }

    fn waiters_to_wake(Question(trap, _): &Question, _: &Trap) -> usize {
        trap.spring_at("waiters_to_wake");
        usize::MAX
    }
}

impl Timed for Mirror {
    fn advance(&mut self, _: LogTime) {
        self.spring_at("advance");
    }

    fn next_deadline(&self) -> Option<LogTime> {
        self.spring_at("next_deadline");
        None
    }
}

struct Fixture {
    _group: Group,
    server: Server<Mirror>,
    clerk: Clerk<Mirror>,
}

impl Fixture {
    fn new() -> Fixture {
        let group = new_group(1);
        let host = &group.hosts()[0];
        let server = Server::start(options(host), Mirror::default()).unwrap();
        host.serve(server.services());
        let clerk = Clerk::new(group.ends()).unwrap();

        let fixture = Fixture { _group: group, server, clerk };
        fixture.assert_serves();
        fixture
    }

    fn query(&self, trap: &str, answer: &str) -> Result<(), CallError> {
        let question = Question(Trap::new(trap), answer.to_owned());
        self.clerk.query_within(TIMEOUT, question).map(std::mem::forget)
    }

    fn wait(&self, trap: &str, answer: &str) -> Result<(), CallError> {
        let question = Question(Trap::new(trap), answer.to_owned());
        self.clerk.wait_within(TIMEOUT, question).map(std::mem::forget)
    }

    #[track_caller]
    fn assert_serves(&self) {
        self.clerk.call_within(TIMEOUT, String::new()).unwrap();
        self.query("", "").unwrap();
        self.wait("", "").unwrap();
    }

    /// Sends the request until the server has stopped.
    fn assert_stopped_by(&self, request: &str) {
        wait_until("the server stops", || {
            let _ = self.clerk.call_within(Duration::from_millis(200), request.to_owned());
            self.server.rsm().raft().state().is_stopped()
        });
        assert_logged(&["stop", request]);
    }
}

#[track_caller]
fn assert_fails_with(outcome: Result<(), CallError>, cause: &str) {
    let error = outcome.unwrap_err();
    assert!(error.to_string().contains(cause), "{error}");
}

#[test]
fn a_query_that_panics_is_rejected() {
    let fixture = Fixture::new();
    assert_fails_with(fixture.query("query 1", ""), "the query panicked: query 1");
    assert_fails_with(fixture.wait("query 2", ""), "the query panicked: query 2");
    assert_fails_with(fixture.wait("waiters_to_wake 1", ""), "waiters_to_wake 1");
    assert_logged(&["a query has panicked", "query 1"]);
    fixture.assert_serves();
}

/// The server encodes a waiting query in order to compare it with others.
#[test]
fn a_query_or_an_answer_whose_serialize_panics_fails_its_call() {
    let fixture = Fixture::new();
    assert_fails_with(fixture.wait("later Serialize of a query", ""), "Serialize of a query");
    assert_fails_with(fixture.query("", "Serialize of answer 1"), "Serialize of answer 1");
    assert_fails_with(fixture.wait("", "Serialize of answer 2"), "Serialize of answer 2");
    fixture.assert_serves();
}

#[test]
fn the_destructor_of_a_waiting_query_or_of_an_answer_may_panic() {
    let fixture = Fixture::new();
    fixture.wait("later Drop of a query", "").unwrap();
    fixture.query("", "Drop of answer 1").unwrap();
    fixture.wait("", "Drop of answer 2").unwrap();

    for message in ["Drop of a query", "Drop of answer 1", "Drop of answer 2"] {
        assert_logged(&["has panicked", message]);
    }
    fixture.assert_serves();
}

#[test]
fn a_reply_whose_serialize_panics_fails_its_call() {
    let fixture = Fixture::new();
    let outcome = fixture.clerk.call_within(TIMEOUT, "Serialize of a reply".to_owned());
    assert_fails_with(outcome.map(drop), "Serialize of a reply");
    fixture.assert_serves();
}

/// The table of sessions keeps a copy of each reply, and belongs to the machine.
#[test]
fn a_reply_whose_clone_panics_stops_the_server() {
    Fixture::new().assert_stopped_by("Clone of a reply");
}

#[test]
fn a_panic_in_a_timed_method_stops_the_server() {
    Fixture::new().assert_stopped_by("advance 1");
    Fixture::new().assert_stopped_by("next_deadline 1");
}
