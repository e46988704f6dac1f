//! Servers get a new build one after the other, under faults, while old and new clients continue.

use jobs::machine::{Jobs, Reply, Request};
use labrt::random_range;
use service_tester::Upgrade;
use tester::lab_test;

use crate::HIDE_MS;
use crate::model::{Input, JobsModel, Output};

/// Receipts count from 1, so one below this number has often been given out. It is small because
/// the checker must try each subset of the receipts that a crowd acknowledges too late.
const RECEIPTS: u64 = 6;

fn random_request() -> Request {
    match random_range(0..3) {
        0 => Request::Put { body: random_range(0..1000).to_string() },
        1 => Request::Take { hide_ms: HIDE_MS },
        _ => Request::Ack { receipt: random_range(1..RECEIPTS) },
    }
}

impl From<Request> for Input {
    fn from(request: Request) -> Input {
        Input::Request(request)
    }
}

impl From<Reply> for Output {
    fn from(reply: Reply) -> Output {
        Output::Reply(reply)
    }
}

#[test]
fn servers_are_upgraded_under_faults() {
    lab_test!(|| Upgrade::timed(Jobs::default, JobsModel, random_request).complete());
}

#[test]
fn an_upgrade_is_undone_under_faults() {
    lab_test!(|| Upgrade::timed(Jobs::default, JobsModel, random_request).undo());
}
