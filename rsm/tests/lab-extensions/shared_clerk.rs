//! A clerk that is used again while one of its calls is in progress.
//!
//! A session remembers only its latest request, so a request that was overtaken by the next one
//! would be taken for a duplicate and never executed. The tasks therefore have to take turns.

use std::sync::Arc;
use std::time::Duration;

use labrpc::LinkFaults;
use labrt::{JoinHandle, sleep};
use rsm::exactly_once::{CallError, Clerk, Server, Service};
use rsm::queries::Queries;
use rsm::{Options, StateMachine};
use serde::{Deserialize, Serialize};
use tester::{
    Client, Cluster, ClusterOptions, ServerSetup, TestOptions, assert_eq, hosted, lab_test,
};

/// The latency of a slow link. A call over it takes at least twice as long.
const SLOW: Duration = Duration::from_millis(400);
/// Long enough for every call of these tests.
const GENEROUS: Duration = Duration::from_secs(10);

/// Appends each request to a text, and replies with the text so far.
#[derive(Default, Serialize, Deserialize)]
struct Journal(String);

impl StateMachine for Journal {
    type Request = char;
    type Reply = String;

    fn do_op(&mut self, letter: char) -> String {
        self.0.push(letter);
        self.0.clone()
    }
}

impl Service for Journal {
    const NAME: &'static str = "Journal";
}

impl Queries for Journal {
    type Query = ();
    type Answer = String;

    fn query(&self, (): &()) -> Option<String> {
        Some(self.0.clone())
    }
}

type Outcome = Result<String, CallError>;

struct Fixture {
    cluster: Cluster,
    client: Client,
    clerk: Arc<Clerk<Journal>>,
}

impl Fixture {
    /// A clerk that has written `a`, so that it knows the leader and has a session.
    fn new(title: &str) -> Fixture {
        let cluster = Cluster::new(ClusterOptions::new(3), move |setup: ServerSetup| {
            let ServerSetup { peers, me, persister, tuning, .. } = setup;
            let options = Options { peers, me, persister, max_raft_state: None, tuning };
            let server = Server::start(options, Journal::default()).unwrap();
            vec![hosted(server.services_with_queries(), move || server.kill())]
        });
        cluster.begin(title);
        let client = cluster.make_client();
        let clerk = Clerk::new(client.ends_to(&cluster.group(0).server_names())).unwrap();
        assert_eq!(clerk.call('a'), Ok("a".to_owned()));
        Fixture { cluster, client, clerk: Arc::new(clerk) }
    }

    fn set_latency(&self, latency: Duration) {
        self.client.set_links(&LinkFaults { latency, ..LinkFaults::default() });
    }

    /// Starts a call on a task of its own, and gives it time to join the queue.
    fn start(&self, letter: char, timeout: Duration) -> JoinHandle<Outcome> {
        let (clerk, deadline) = (Arc::clone(&self.clerk), labrt::now() + timeout);
        let call = tester::spawn(move || clerk.call_until(deadline, letter));
        sleep(Duration::from_millis(10));
        call
    }
}

fn options() -> TestOptions {
    TestOptions::default().without_pauses() // the tests measure times
}

#[track_caller]
fn assert_reply(call: JoinHandle<Outcome>, journal: &str) {
    let rule = "tasks that share a clerk take turns in the order of their arrival";
    assert_eq!(call.join().unwrap(), Ok(journal.to_owned()), "{rule}");
}

/// Only the first request is delayed, so the later ones would reach the leader before it.
#[test]
fn later_calls_do_not_overtake_a_delayed_one() {
    lab_test!(options(), || {
        let f = Fixture::new("Test: calls behind a delayed one");
        f.set_latency(SLOW);
        let delayed = f.start('b', GENEROUS);
        f.set_latency(Duration::ZERO);
        let later = ['c', 'd', 'e'].map(|letter| f.start(letter, GENEROUS));
        assert_reply(delayed, "ab");
        for (call, journal) in later.into_iter().zip(["abc", "abcd", "abcde"]) {
            assert_reply(call, journal);
        }
        f.cluster.end();
    });
}

/// A task calls again as soon as its first call has returned, when another task has just got the
/// turn. It gives up in the queue, which must not affect the tasks before and behind it.
#[test]
fn a_task_that_calls_again_keeps_its_deadline() {
    lab_test!(options(), || {
        let f = Fixture::new("Test: a task calls again during another call");
        f.set_latency(SLOW);
        let [first, second] = ['b', 'c'].map(|letter| f.start(letter, GENEROUS));
        assert_reply(first, "ab");

        let (begun, timeout) = (labrt::now(), SLOW / 2);
        let again = f.start('x', timeout);
        let behind = f.start('d', GENEROUS);
        assert_eq!(again.join().unwrap(), Err(CallError::TimedOut));
        let took = begun.elapsed();
        assert!(
            (timeout..SLOW).contains(&took),
            "a call on a shared clerk returned after {took:?}, but its deadline was {timeout:?}"
        );
        assert_reply(second, "abc");
        assert_reply(behind, "abcd");
        assert_reply(f.start('e', GENEROUS), "abcde");
        f.cluster.end();
    });
}

#[test]
fn a_query_does_not_wait_for_a_call() {
    lab_test!(options(), || {
        let f = Fixture::new("Test: a query during a call");
        f.set_latency(SLOW);
        let delayed = f.start('b', GENEROUS);
        f.set_latency(Duration::ZERO);
        let answer = f.clerk.query_until(labrt::now() + SLOW / 2, ());
        assert_eq!(answer, Ok(Some("a".to_owned())), "a query on a shared clerk needs no turn");
        assert_reply(delayed, "ab");
        f.cluster.end();
    });
}
