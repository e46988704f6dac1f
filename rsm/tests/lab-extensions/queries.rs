//! Queries and waiting, on a service without time. `services/jobs` tests them under faults.

use std::sync::Arc;
use std::time::Duration;

use labrt::Mutex;
use rsm::exactly_once::{CallError, Clerk, Server, Service};
use rsm::queries::{MAX_WAITING_QUERY_BYTES, Queries};
use rsm::{Options, StateMachine};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, ServerSetup, assert_eq, hosted, lab_test};

use crate::executor::Executor;

#[derive(Default, Serialize, Deserialize)]
struct Counter(usize);

impl StateMachine for Counter {
    type Request = ();
    type Reply = ();

    fn do_op(&mut self, (): ()) {
        self.0 += 1;
    }
}

impl Service for Counter {
    const NAME: &'static str = "Counter";
}

impl Queries for Counter {
    /// Has an answer once the count has reached its length.
    type Query = String;
    type Answer = usize;
    const MAX_WAITERS: usize = 3;

    fn query(&self, query: &String) -> Option<usize> {
        assert_ne!(query, "panic", "a bug in a query");
        (self.0 >= query.len()).then_some(self.0)
    }

    /// Clients compete for the answer to a query of ones.
    fn waiters_to_wake(query: &String, _: &usize) -> usize {
        if query.starts_with('1') { 1 } else { usize::MAX }
    }
}

fn at_least(count: usize) -> String {
    "x".repeat(count)
}

struct Fixture {
    cluster: Cluster,
    servers: Arc<Mutex<Vec<Option<Server<Counter>>>>>,
    clerk: Arc<Clerk<Counter>>,
}

impl Fixture {
    fn new() -> Fixture {
        labrt::sim::set_pauses(Some(labrt::sim::Pauses::NONE)); // the tests measure times
        let servers = Arc::new(Mutex::new(vec![None; 3]));
        let started = Arc::clone(&servers);
        let cluster = Cluster::new(ClusterOptions::new(3), move |setup: ServerSetup| {
            let ServerSetup { peers, me, persister, tuning, .. } = setup;
            let options = Options { peers, me, persister, max_raft_state: Some(2000), tuning };
            let server = Server::start(options, Counter::default()).unwrap();
            started.lock()[me] = Some(server.clone());
            vec![hosted(server.services_with_queries(), move || server.kill())]
        });
        cluster.begin("Test: queries");
        let ends = cluster.make_client().ends_to(&cluster.group(0).server_names());
        Fixture { cluster, servers, clerk: Arc::new(Clerk::new(ends).unwrap()) }
    }

    /// The index of a leader, and the length of its log.
    fn leader(&self) -> (usize, u64) {
        let servers: Vec<_> = self.servers.lock().iter().flatten().cloned().collect();
        let at = servers.iter().position(|it| it.rsm().raft().state().is_leader()).unwrap();
        (at, servers[at].rsm().raft().inspect(|node| node.last().index.get()))
    }

    fn query(&self, count: usize) -> Result<Option<usize>, CallError> {
        self.clerk.query_until(labrt::now() + Duration::from_secs(10), at_least(count))
    }

    fn wait(&self, count: usize, seconds: u64) -> labrt::JoinHandle<Result<usize, CallError>> {
        let (clerk, deadline) =
            (Arc::clone(&self.clerk), labrt::now() + Duration::from_secs(seconds));
        labrt::spawn(move || clerk.wait_until(deadline, at_least(count)))
    }
}

#[test]
fn queries_need_one_entry_for_each_leader_also_in_a_new_group() {
    lab_test!(|| {
        let f = Fixture::new();
        assert_eq!((f.query(0), f.query(1)), (Ok(Some(0)), Ok(None)));
        f.clerk.call(()).unwrap();
        (0..20).for_each(|_| assert_eq!(f.query(1), Ok(Some(1))));
        assert_eq!(f.leader().1, 2);

        // Often enough for snapshots that end with such an entry.
        let group = f.cluster.group(0);
        for restarts in 1..=8 {
            (0..3).for_each(|server| group.shutdown_server(server));
            (0..3).for_each(|server| group.start_server(server));
            group.connect_all();
            (0..3).for_each(|_| assert_eq!(f.query(1), Ok(Some(1))));
            assert_eq!(f.leader().1, 2 + restarts);
        }
        assert!(group.snapshot_size() > 0, "entries without requests fill the log");
        f.cluster.end();
    });
}

#[test]
fn a_leader_that_is_cut_off_answers_no_query() {
    lab_test!(|| {
        let f = Fixture::new();
        f.clerk.call(()).unwrap();
        let (group, leader) = (f.cluster.group(0), f.leader().0);
        let ends = f.cluster.make_client().ends_to(&[group.server_name(leader)]);
        let clerk = Clerk::<Counter>::new(ends).unwrap();
        group.partition(&[leader], &[(leader + 1) % 3, (leader + 2) % 3]);
        let soon = || labrt::now() + Duration::from_millis(100);
        let problem = "does not time out at a leader that is cut off, whose state may be stale";
        let answer = clerk.query_until(soon(), at_least(1));
        assert_eq!(answer, Err(CallError::TimedOut), "a query {problem}");
        let answer = clerk.wait_until(soon(), at_least(1));
        assert_eq!(answer, Err(CallError::TimedOut), "a wait {problem}");
        f.cluster.end();
    });
}

#[test]
fn waiters_outlast_a_leader_and_write_nothing() {
    lab_test!(|| {
        let f = Fixture::new();
        assert_eq!(f.query(0), Ok(Some(0)));
        let (for_one, for_two, again) = (f.wait(1, 60), f.wait(2, 60), f.wait(2, 60));
        labrt::sleep(Duration::from_secs(5));
        assert_eq!(f.leader().1, 1, "entries while clients only wait");
        f.cluster.group(0).shutdown_server(f.leader().0);
        labrt::sleep(Duration::from_secs(5));

        f.clerk.call(()).unwrap();
        labrt::sleep(Duration::from_millis(20));
        assert!(for_one.is_finished() && !for_two.is_finished());
        f.clerk.call(()).unwrap();
        labrt::sleep(Duration::from_millis(20));
        assert!(for_two.is_finished() && again.is_finished(), "all waiters get the answer");
        assert_eq!([for_one, for_two, again].map(|it| it.join().unwrap()), [Ok(1), Ok(2), Ok(2)]);
        f.cluster.end();
    });
}

#[test]
fn waits_are_bounded_in_time_number_and_size() {
    lab_test!(|| {
        let f = Fixture::new();
        assert_eq!(f.query(0), Ok(Some(0)));
        let is_rejected =
            |count| matches!(f.wait(count, 1).join(), Ok(Err(CallError::Rejected(_))));
        assert!(is_rejected(MAX_WAITING_QUERY_BYTES + 1));

        let (begun, waiters) = (labrt::now(), [1, 1, 2].map(|count| f.wait(count, 3)));
        labrt::sleep(Duration::from_millis(500));
        assert!(is_rejected(1), "a fourth waiter");
        assert_eq!(f.query(0), Ok(Some(0)), "a query is no waiter");
        for waiter in waiters {
            assert_eq!(waiter.join().unwrap(), Err(CallError::TimedOut));
        }
        assert!((3000..3050).contains(&begun.elapsed().as_millis()), "{:?}", begun.elapsed());
        labrt::sleep(Duration::from_millis(100));
        assert_eq!(f.wait(0, 1).join().unwrap(), Ok(0), "their places are free again");
        f.cluster.end();
    });
}

/// Each wait lasts longer than the leader holds a call, and one request comes at each point of that
/// second, also while the first client is renewing its call.
#[test]
fn a_waiter_keeps_its_place_when_it_renews_its_call() {
    lab_test!(|| {
        let f = Fixture::new();
        assert_eq!(f.query(0), Ok(Some(0)));
        for (count, millis) in (1..).zip((0..1000).step_by(100).chain((395..460).step_by(2))) {
            let wait = || {
                let ends = f
                    .cluster
                    .make_client()
                    .ends_to(&[f.cluster.group(0).server_name(f.leader().0)]);
                labrt::spawn(move || Clerk::<Counter>::new(ends).unwrap().wait("1".repeat(count)))
            };
            let first = wait();
            labrt::sleep(Duration::from_millis(600));
            let second = wait();
            labrt::sleep(Duration::from_millis(millis));
            f.clerk.call(()).unwrap();
            labrt::sleep(Duration::from_millis(100));
            assert!(first.is_finished() && !second.is_finished(), "after {millis} ms");
            assert_eq!(second.join().unwrap(), Ok(count), "the first one has not used its turn");
        }
        f.cluster.end();
    });
}

#[test]
fn servers_without_queries_reject_them_unless_one_has_been_upgraded() {
    lab_test!(|| {
        let upgraded = Arc::new(Mutex::new(0));
        let count = Arc::clone(&upgraded);
        let cluster = Cluster::new(ClusterOptions::new(3), move |setup: ServerSetup| {
            let ServerSetup { peers, me, persister, tuning, .. } = setup;
            let options = Options { peers, me, persister, max_raft_state: None, tuning };
            let server = Server::start(options, Counter::default()).unwrap();
            let has_queries = me < *count.lock();
            let services =
                if has_queries { server.services_with_queries() } else { server.services() };
            vec![hosted(services, move || server.kill())]
        });
        cluster.begin("Test: servers without queries");
        let group = cluster.group(0);
        let clerk = Clerk::<Counter>::new(cluster.make_client().ends_to(&group.server_names()));
        let (clerk, soon) = (clerk.unwrap(), || labrt::now() + Duration::from_secs(10));
        clerk.call(()).unwrap();
        group.shutdown_server(0);
        for outcome in [
            clerk.query_until(soon(), at_least(1)),
            clerk.wait_until(soon(), at_least(1)).map(Some),
        ] {
            assert!(matches!(outcome, Err(CallError::Rejected(_))), "{outcome:?}");
        }
        clerk.call(()).unwrap();
        *upgraded.lock() = 1;
        group.start_server(0);
        group.connect_all();
        let outcome = clerk.query_until(soon(), at_least(1));
        assert!(matches!(outcome, Ok(Some(2)) | Err(CallError::TimedOut)), "{outcome:?}");
        cluster.end();
    });
}

/// The server after the leader hangs, so a clerk that moved on would lose its next call there.
#[test]
fn a_wait_that_ends_without_an_answer_keeps_the_leader() {
    lab_test!(|| {
        let f = Fixture::new();
        let group = labrpc::Group::new(1);
        let hangs = labrpc::LinkFaults { latency: Duration::from_secs(60), ..Default::default() };
        group.hosts()[0].serve([]);
        group.network().set_link("client>S0", hangs).unwrap();
        assert_eq!(f.query(0), Ok(Some(0)));
        let leader = f.cluster.group(0).server_name(f.leader().0);
        let ends = [f.cluster.make_client().ends_to(&[leader]), group.ends()].concat();
        let clerk = Clerk::<Counter>::new(ends).unwrap();
        let next_call = || clerk.query_within(Duration::from_secs(1), at_least(0));

        for timeout in [200, 1000, 1020, 2500].map(Duration::from_millis) {
            assert_eq!(clerk.wait_within(timeout, at_least(1)), Err(CallError::TimedOut));
            assert_eq!(next_call(), Ok(Some(0)), "after a wait of {timeout:?}");
        }

        let mut executor = Executor::new();
        let wait = executor.spawn(clerk.wait_async(at_least(1)));
        executor.run(Duration::from_millis(500));
        executor.cancel(wait);
        assert_eq!(next_call(), Ok(Some(0)), "after a dropped future");
        f.cluster.end();
    });
}

#[test]
fn short_waits_get_past_a_leader_that_hangs() {
    lab_test!(|| {
        if !labrt::is_simulated() {
            return; // only the simulator can pause a node
        }
        let f = Fixture::new();
        let wait = |count| f.clerk.wait_within(Duration::from_millis(500), at_least(count));
        assert_eq!(f.query(0), Ok(Some(0)));
        assert_eq!(wait(1), Err(CallError::TimedOut));

        let leader = f.cluster.group(0).node(f.leader().0);
        leader.pause().unwrap();
        assert!((0..10).any(|_| wait(0).is_ok()), "the clerk stays with a server that hangs");
        leader.resume().unwrap();
        f.cluster.end();
    });
}

/// Real servers only reject the call, which daemon's tests check.
#[test]
fn a_query_that_panics_fails_a_simulation() {
    let outcome = tester::run(tester::Backend::Sim, 1, &Default::default(), || {
        let f = Fixture::new();
        let _ = f.clerk.query("panic".to_owned());
        f.cluster.end();
    });
    let report = outcome.verdict.report();
    assert!(report.contains("a bug in a query"), "{report}");
}
