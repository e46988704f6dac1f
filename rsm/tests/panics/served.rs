//! Panics in the code behind the RPC methods that `serve` and `serve_read` add.

use labrpc::{CallError, Group, Method, Service};
use rsm::typed::{Query, Request};
use rsm::{Reads, Rsm, SubmitError};
use serde::{Deserialize, Serialize};

use crate::fragile::options;
use crate::support::{TIMEOUT, Trap, assert_logged, new_group, wait_until};

#[derive(Default, Serialize, Deserialize)]
struct Parrot;

/// Asks for its own text, whose first word says where it panics.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Say(String);

rsm::requests! {
    enum ParrotRequest for Parrot => ParrotReply {
        Say(Say),
    }
}

impl Request<Parrot> for Say {
    type Reply = String;

    fn execute(self, _: &mut Parrot) -> String {
        self.0
    }
}

impl Query<Parrot> for Say {
    fn look(&self, _: &Parrot) -> String {
        Trap::new(&self.0).spring_at("look");
        self.0.clone()
    }
}

impl Method for Say {
    const SERVICE: &'static str = "Parrot";
    const METHOD: &'static str = "Say";
    type Args = Say;
    type Reply = Option<String>;
}

fn answer(outcome: Result<String, SubmitError>) -> Option<String> {
    outcome.ok().inspect(|text| Trap::new(text).spring_at("answer"))
}

fn call(group: &Group, text: &str) -> Result<Option<String>, CallError> {
    group.ends()[0].call_within::<Say>(TIMEOUT, &Say(text.to_owned()))
}

/// Starts a group of one. It has committed an entry, so its reads need not go through the log.
fn start(reads: Reads) -> Group {
    let group = new_group(1);
    let host = &group.hosts()[0];
    let server = Rsm::start(options(host), Parrot).unwrap();
    host.serve(server.services(server.serve_read::<Say>(reads, Service::new("Parrot"), answer)));

    wait_until("the server leads", || matches!(call(&group, "first"), Ok(Some(_))));
    group
}

#[track_caller]
fn assert_costs_its_call(group: &Group, trap: &str, origin: &str) {
    assert_eq!(call(group, trap), Err(CallError::NoReply));
    assert_logged(&[&format!("{origin} has panicked"), trap]);
    assert_eq!(call(group, "next"), Ok(Some("next".to_owned())));
}

#[test]
fn a_served_read_that_panics_gives_no_reply() {
    assert_costs_its_call(&start(Reads::ReadIndex), "look 1", "a read");
}

#[test]
fn an_answer_that_panics_gives_no_reply() {
    assert_costs_its_call(&start(Reads::ReadIndex), "answer 1", "the callback of a read");
    assert_costs_its_call(&start(Reads::Logged), "answer 2", "the callback of a request");
}
