//! Part 4A: callers whose leader is deposed, restarted or shut down while they wait. Each caller
//! soon gets either the answer to its own request or an error.

use std::collections::BTreeSet;
use std::time::Duration;

use labrpc::LinkFaults;
use labrt::channel::RecvTimeoutError;
use labrt::oneshot;
use rsm::SubmitError;
use tester::lab_test;

use crate::counter::{Reply, Request};
use crate::harness::Fixture;

type Answer = Result<Reply, SubmitError>;

/// How long a caller may wait once its leader knows that it no longer leads.
const SOON: Duration = Duration::from_secs(2);

/// Submits increments at one server without waiting for the answers.
fn submit(f: &Fixture, server: usize, count: usize) -> Vec<oneshot::Receiver<Answer>> {
    let submit = |_| {
        let (to, answer) = oneshot::channel();
        f.server(server).submit_then(None, Request::Inc, move |outcome| drop(to.send(outcome)));
        answer
    };
    (0..count).map(submit).collect()
}

/// The counter after an increment, if the caller got an answer; `None` after an error.
fn ended(caller: &oneshot::Receiver<Answer>, after: &str) -> Option<u64> {
    match caller.recv_timeout(SOON) {
        Ok(Ok(Reply::Inc(value))) => Some(value),
        Ok(Ok(other)) => panic!("an increment gave {other:?}"),
        Ok(Err(_)) | Err(RecvTimeoutError::Disconnected) => None,
        Err(RecvTimeoutError::Timeout) => panic!("a caller still waits {SOON:?} after {after}"),
    }
}

/// Cuts off a leader with waiting callers, while the other servers reuse the same indexes. No two
/// increments may get the same answer.
#[test]
fn callers_of_deposed_leaders_4a() {
    lab_test!(|| {
        let f = Fixture::new("Test callers of deposed leaders", None);
        let mut answers = BTreeSet::from([f.inc()]);
        let mut take = |value: u64| {
            assert!(
                answers.insert(value),
                "a caller got the answer to another operation: two increments gave {value}"
            );
        };
        for _ in 0..4 {
            let leader = f.raft_leader();
            let others: Vec<usize> = (0..3).filter(|&i| i != leader).collect();
            f.group().disconnect_all(leader);
            let waiting = submit(&f, leader, 8);
            for _ in 0..12 {
                match f.one(Request::Inc, &others) {
                    Some(Reply::Inc(value)) => take(value),
                    other => panic!("an increment gave {other:?}"),
                }
            }
            f.group().connect_one(leader);
            let outcomes = waiting.iter().filter_map(|caller| ended(caller, "the leader is back"));
            outcomes.for_each(&mut take);
        }
        f.check_counter(f.inc(), 3);
        f.finish();
    });
}

/// Shuts down a leader whose callers cannot be answered.
#[test]
fn shutdown_with_callers_4a() {
    lab_test!(|| {
        let f = Fixture::new("Test shutdown with callers", None);
        f.inc();
        for _ in 0..3 {
            let leader = f.raft_leader();
            f.group().disconnect_all(leader);
            let waiting = submit(&f, leader, 8);
            labrt::sleep(Duration::from_millis(50));
            f.group().shutdown_server(leader);
            for caller in &waiting {
                if let Some(value) = ended(caller, "the shutdown") {
                    panic!(
                        "a caller got the answer to another operation: its server was cut off, and \
                         gave {value}"
                    );
                }
            }
            f.group().start_server(leader);
            f.group().connect_one(leader);
            f.inc();
        }
        f.check_counter(f.inc(), 3);
        f.finish();
    });
}

/// The other servers no longer receive the leader's messages and elect a new one, while requests
/// keep arriving. Some entries are accepted at the moment when the leader learns of the new term,
/// before their callers are in the list of waiting callers. These callers must get an error, too.
#[test]
fn callers_that_come_while_the_leader_is_deposed_4a() {
    lab_test!(|| {
        const TASKS: usize = 6;
        let f = Fixture::new("Test callers during a deposition", None);
        f.inc();
        for _ in 0..5 {
            let leader = f.raft_leader();
            let term = f.server(leader).raft().state().term;
            let mute = |cut_requests| {
                for other in (0..3).filter(|&i| i != leader) {
                    let faults = LinkFaults { cut_requests, ..LinkFaults::default() };
                    f.group().set_link(leader, other, faults);
                }
            };
            mute(true);
            let come = |_| {
                let f = f.clone();
                tester::spawn(move || {
                    let mut callers = Vec::new();
                    while f.server(leader).raft().state().term == term {
                        callers.extend(submit(&f, leader, 1));
                        labrt::sleep(Duration::from_millis(1));
                    }
                    callers
                })
            };
            let coming: Vec<_> = (0..TASKS).map(come).collect();
            let callers: Vec<_> =
                coming.into_iter().flat_map(|task| task.join().unwrap()).collect();
            for caller in &callers {
                ended(caller, "a new term");
            }
            mute(false);
            f.inc();
        }
        f.check_counter(f.inc(), 3);
        f.finish();
    });
}
