//! Copies of requests that arrive at any time: before and after their session ends, and before and
//! after a snapshot.
//!
//! The tests call the machine directly, without servers. It panics if a request is executed twice.

use std::collections::BTreeSet;

use labrt::{random_bool, random_range};
use rsm::exactly_once::{ExactlyOnce, Numbered, Service};
use rsm::sessions::{RequestId, SessionId};
use rsm::{Snapshot as _, StateMachine};
use serde::{Deserialize, Serialize};
use tester::lab_test;

/// An idle session expires after one to two times this many requests.
const WINDOW: u64 = 5;

/// The requests that were executed. Each has a number of its own.
#[derive(Default, Serialize, Deserialize)]
struct Executed(BTreeSet<usize>);

impl StateMachine for Executed {
    type Request = usize;
    type Reply = ();

    fn do_op(&mut self, request: usize) {
        assert!(self.0.insert(request), "request {request} is executed twice, by a late copy");
    }
}

impl Service for Executed {
    const NAME: &'static str = "Executed";
}

fn new_machine() -> ExactlyOnce<Executed> {
    ExactlyOnce::new(Executed::default(), WINDOW)
}

/// Returns a new machine that was restored from a snapshot of `machine`.
fn restored_from(machine: &ExactlyOnce<Executed>) -> ExactlyOnce<Executed> {
    let mut restored = new_machine();
    restored.restore(&machine.snapshot()).expect("its own snapshot");
    let has_same_sessions = restored.sessions() == machine.sessions();
    assert!(has_same_sessions, "the sessions differ after a snapshot is restored");
    restored
}

/// Mixes new requests, copies of recent ones, and restarts at random. Once a session has expired,
/// the machine must reject its copies, and not take them for the start of a new session.
#[test]
fn no_copy_is_executed_however_late_it_is() {
    lab_test!(|| {
        let mut machine = new_machine();
        let mut sent: Vec<RequestId> = Vec::new();

        for _ in 0..1000 {
            if sent.is_empty() || random_bool(0.5) {
                // A new client sends its only request.
                let session = SessionId::new(sent.len() as u64);
                let opened = machine.sessions().now();
                let id = RequestId { session, opened, number: 1 };
                let request = sent.len();
                let outcome = machine.do_op(Numbered { id, request });
                assert!(outcome.is_ok(), "a session has ended before its first request");
                sent.push(id);
            } else {
                // A session lasts at most two windows, so some of these copies outlive theirs.
                let oldest = sent.len().saturating_sub(3 * WINDOW as usize);
                let request = random_range(oldest..sent.len());
                let _ = machine.do_op(Numbered { id: sent[request], request });
            }

            if random_bool(0.1) {
                machine = restored_from(&machine);
            }
        }
    });
}

/// A client repeats its second request, as it would after a lost reply. A late copy of its first
/// request arrives in between, and must not make the session forget the second.
#[test]
fn a_copy_of_an_earlier_request_does_not_set_its_session_back() {
    lab_test!(|| {
        let mut machine = new_machine();
        let session = SessionId::new(1);
        let opened = machine.sessions().now();
        let mut send = |request: usize| {
            let id = RequestId { session, opened, number: request as u64 };
            machine.do_op(Numbered { id, request }).is_ok()
        };

        assert!(send(1) && send(2), "a new request of an open session is rejected");
        send(1);
        assert!(send(2), "a session keeps the reply to its last request, also after a late copy");
    });
}
