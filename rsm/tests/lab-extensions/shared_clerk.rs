//! A clerk that is used again while one of its calls is in progress.
//!
//! A session remembers only its latest request, so a request that was overtaken by the next one
//! would be taken for a duplicate and never executed. The tasks therefore have to take turns.
//! When the last of them has dropped the clerk, it releases its reply.

use std::sync::Arc;
use std::time::Duration;

use labrpc::{ClientEnd, LinkFaults};
use labrt::future::block_on;
use labrt::{JoinHandle, Mutex, Node, sleep};
use rsm::exactly_once::{Answer, Call, CallError, Clerk, Numbered, Open, Server, Service};
use rsm::queries::Queries;
use rsm::sessions::Stamp;
use rsm::{Options, Snapshot as _, StateMachine};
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

/// Three servers whose journals begin with so many letters, and the one that was started last.
fn servers_with_journal(letters: usize) -> (Cluster, impl Fn() -> Server<Journal>) {
    let last = Arc::new(Mutex::new(None));
    let started = Arc::clone(&last);
    let cluster = Cluster::new(ClusterOptions::new(3), move |setup: ServerSetup| {
        let ServerSetup { peers, me, persister, tuning, .. } = setup;
        let options = Options { peers, me, persister, max_raft_state: Some(2000), tuning };
        let server = Server::start(options, Journal("-".repeat(letters))).unwrap();
        *started.lock() = Some(server.clone());
        vec![hosted(server.services_with_queries(), move || server.kill())]
    });
    cluster.begin("Test: clerks that are dropped");
    (cluster, move || last.lock().clone().unwrap())
}

fn new_clerk(cluster: &Cluster) -> Clerk<Journal> {
    Clerk::new(cluster.make_client().ends_to(&cluster.group(0).server_names())).unwrap()
}

#[test]
fn a_dropped_clerk_releases_a_large_reply_with_one_entry_and_a_small_one_with_none() {
    for (letters, entries, replies_kept) in [(10_000, 42, 1), (500, 22, 21)] {
        lab_test!(options(), move || {
            let (cluster, server) = servers_with_journal(letters);
            let staying = new_clerk(&cluster);
            (0..2).for_each(|_| _ = staying.call('a').unwrap());
            (0..20).for_each(|_| _ = new_clerk(&cluster).call('b').unwrap());
            sleep(Duration::from_secs(1));
            let (now, bytes) =
                server().rsm().with_machine(|it| (it.sessions().now(), it.snapshot().len()));
            assert_eq!(now.get(), entries, "the entries for replies of {letters} bytes");
            assert_eq!(bytes / (letters + 20), 1 + replies_kept, "the copies in {bytes} bytes");
            cluster.end();
        });
    }
}

/// Whether the state has any reply of a journal that began with 2,000 letters.
fn keeps_a_reply(server: &Server<Journal>) -> bool {
    server.rsm().with_machine(|it| it.snapshot().len()) > 4000
}

/// Nobody answers, and the clerk would wait 20 s for each server.
#[test]
fn dropping_a_clerk_takes_no_time_and_starts_no_task() {
    lab_test!(options(), || {
        let (cluster, server) = servers_with_journal(2000);
        let [in_task, in_callback, in_crash] = [(); 3].map(|()| {
            let clerk = new_clerk(&cluster).with_timeout(2 * GENEROUS);
            clerk.call('a').unwrap();
            clerk
        });
        let node = Node::new("program");
        node.spawn_detached("holder", move || (sleep(GENEROUS), drop(in_crash)).0);
        labrt::after(SLOW, move || drop(in_callback));
        if node.crash().is_ok() {
            sleep(2 * SLOW);
            let entries = server().rsm().with_machine(|it| it.sessions().now().get());
            assert_eq!(entries, 4, "the callback sends a release, and the crash does not");
        }
        cluster.group(0).shutdown();
        let (node, began) = (Node::new("program"), labrt::now());
        node.enter(|| drop(in_task));
        assert_eq!(node.live_tasks(), 0);
        assert!(began.elapsed() < 2 * SLOW, "it took {:?}", began.elapsed());
        cluster.end();
    });
}

#[test]
fn release_replies_waits_for_a_leader_and_leaves_the_clerk_usable() {
    lab_test!(options(), || {
        let (cluster, server) = servers_with_journal(2000);
        let (group, clerk) = (cluster.group(0), new_clerk(&cluster));
        clerk.call('a').unwrap();
        group.shutdown();
        assert_eq!(clerk.release_replies(SLOW), Err(CallError::TimedOut));
        group.start_servers();
        group.connect_all();
        assert_eq!(clerk.release_replies(GENEROUS), Ok(()));
        sleep(SLOW);
        assert!(!keeps_a_reply(&server()));

        assert!(clerk.call('b').unwrap().ends_with("-ab"));
        sleep(SLOW);
        assert!(keeps_a_reply(&server()));
        let sessions = server().rsm().with_machine(|it| it.sessions().len());
        assert_eq!(sessions, 2, "a late copy of the release must not meet a later call");
        fn sendable<F: Future + Send>(future: F) -> F {
            future
        }
        assert_eq!(block_on(sendable(clerk.release_replies_async(GENEROUS))), Ok(()));
        sleep(SLOW);
        assert!(!keeps_a_reply(&server()));
        group.shutdown();
        assert_eq!(clerk.release_replies(SLOW), Ok(()), "nothing is left to release");
        cluster.end();
    });
}

/// Passes calls on, and keeps the arguments of each `Call`.
struct Tap(ClientEnd, Arc<Mutex<Vec<Numbered<char>>>>);

impl labrpc::Transport for Tap {
    fn send(&self, request: labrpc::Request, answer: labrpc::Answer) {
        if let Ok(call) = labgob::decode(&request.args) {
            self.1.lock().push(call);
        }
        self.0.forward(request, answer);
    }
}

/// A copy of every request and every release arrives again after a restart from a snapshot.
#[test]
fn a_released_request_is_not_executed_again() {
    lab_test!(|| {
        let (cluster, _) = servers_with_journal(2000);
        let (group, sent) = (cluster.group(0), Arc::new(Mutex::new(Vec::new())));
        let ends = cluster.make_client().ends_to(&group.server_names());
        let tap = |end: &ClientEnd| ClientEnd::new(Arc::new(Tap(end.clone(), Arc::clone(&sent))));
        let mut expected = "-".repeat(2000);
        for letter in 'a'..='z' {
            expected.push(letter);
            let clerk = Clerk::<Journal>::new(ends.iter().map(tap).collect()).unwrap();
            assert_eq!(clerk.call(letter).as_ref(), Ok(&expected));
        }
        sleep(Duration::from_secs(3));
        assert!(group.snapshot_size() > 0);
        group.shutdown();
        group.start_servers();
        group.connect_all();
        let clerk = new_clerk(&cluster);
        assert_eq!(clerk.query(()), Ok(Some(expected.clone())));
        let copies = sent.lock().clone();
        assert!(copies.iter().any(|copy| copy.id.number == 0), "no release was sent");
        for copy in copies {
            ends.iter().for_each(|end| _ = end.call::<Call<Journal>>(&copy));
        }
        assert_eq!(clerk.query(()), Ok(Some(expected)));
        cluster.end();
    });
}

/// These servers answer as those before 0.1.9 do, whose leader logs each copy of a release.
#[test]
fn older_servers_get_one_release_each_which_they_cannot_execute() {
    lab_test!(options(), || {
        let releases = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&releases);
        let cluster = Cluster::new(ClusterOptions::new(3), move |setup: ServerSetup| {
            let (received, me) = (Arc::clone(&received), setup.me);
            let service = labrpc::Service::new(Journal::NAME)
                .method::<Open<Journal>>(|()| Answer::Done(Stamp::ZERO))
                .method::<Call<Journal>>(move |args| {
                    if args.id.number == 1 {
                        return Answer::Done("-".repeat(2000));
                    }
                    received.lock().push((me, args.id.number, args.id.opened.get()));
                    Answer::NotLeader
                });
            vec![hosted([service], || {})]
        });
        cluster.begin("Test: a release for older servers");
        new_clerk(&cluster).call('a').unwrap();
        sleep(GENEROUS);
        releases.lock().sort_unstable();
        assert_eq!(*releases.lock(), [0, 1, 2].map(|server| (server, 0, u64::MAX)));
        cluster.end();
    });
}
