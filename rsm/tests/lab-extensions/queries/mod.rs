//! Queries and waiting, on a service without a clock. `services/jobs` tests them under faults.
//!
//! A *query* returns the leader's current answer without a log entry. A *wait* blocks until there
//! is an answer: the leader holds the call for up to a second, and the clerk then renews it.
//!
//! The service is a counter of [`Tickets`], which each call increments. The query `at_least(n)` has
//! no answer until the counter has reached `n`, and from then on returns its value. The fixture's
//! `query` and `spawn_waiter` take that `n` too.

mod fixture;

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use labrt::Mutex;
use rsm::exactly_once::{CallError, Clerk, Server};
use rsm::queries::MAX_WAITING_QUERY_BYTES;
use tester::{Cluster, ClusterOptions, ServerSetup, assert_eq, hosted, lab_test};

use crate::executor::Executor;
use crate::machines::tickets::{Request, Tickets};
use crate::support::{GROUP_SIZE, restart_all, server_options};
use fixture::{Fixture, PANICKING_QUERY, at_least, hanging_server};

/// Long enough for the answer to reach a waiter that a request has woken.
const WAKE_TIME: Duration = Duration::from_millis(20);

// ---- Queries ----

/// A leader must commit one entry of its own term before it knows that its state is current. After
/// that, queries must not make the log grow.
#[test]
fn queries_need_one_entry_for_each_leader_also_in_a_new_group() {
    lab_test!(|| {
        let fixture = Fixture::new();
        assert_eq!((fixture.query(0), fixture.query(1)), (Ok(Some(0)), Ok(None)));
        fixture.clerk.call(Request::Take).unwrap();
        for _ in 0..20 {
            assert_eq!(fixture.query(1), Ok(Some(1)));
        }

        // The log has only the leader's first entry and the one request.
        assert_eq!(fixture.leader().log_length, 2);

        // Each new leader adds one entry. Forty are enough for a snapshot that ends with one.
        let group = fixture.cluster.group(0);
        for restarts in 1..=40 {
            restart_all(&group);
            for _ in 0..3 {
                assert_eq!(fixture.query(1), Ok(Some(1)));
            }
            assert_eq!(fixture.leader().log_length, 2 + restarts);
        }
        assert!(group.snapshot_size() > 0, "entries without requests fill the log");
        fixture.cluster.end();
    });
}

#[test]
fn a_leader_that_is_cut_off_answers_no_query() {
    lab_test!(|| {
        let fixture = Fixture::new();
        fixture.clerk.call(Request::Take).unwrap();
        let group = fixture.cluster.group(0);
        let leader = fixture.leader().server;
        let ends = fixture.cluster.make_client().ends_to(&[group.server_name(leader)]);
        let clerk = Clerk::<Tickets>::new(ends).unwrap();
        group.partition(&[leader], &[(leader + 1) % GROUP_SIZE, (leader + 2) % GROUP_SIZE]);

        let soon = || labrt::now() + Duration::from_millis(100);
        let problem = "does not time out at a leader that is cut off, whose state may be stale";
        let answer = clerk.query_until(soon(), at_least(1));
        assert_eq!(answer, Err(CallError::TimedOut), "a query {problem}");
        let answer = clerk.wait_until(soon(), at_least(1));
        assert_eq!(answer, Err(CallError::TimedOut), "a wait {problem}");
        fixture.cluster.end();
    });
}

#[test]
fn servers_without_queries_reject_them_unless_one_has_been_upgraded() {
    lab_test!(|| {
        // The number of servers, from S0 on, that offer queries when they start.
        let upgraded = Arc::new(Mutex::new(0));
        let upgraded_at_start = Arc::clone(&upgraded);
        let cluster = Cluster::new(ClusterOptions::new(GROUP_SIZE), move |setup: ServerSetup| {
            let me = setup.me;
            let options = server_options(setup, None);
            let server = Server::start(options, Tickets::default()).unwrap();
            let has_queries = me < *upgraded_at_start.lock();
            let services =
                if has_queries { server.services_with_queries() } else { server.services() };
            vec![hosted(services, move || server.kill())]
        });
        cluster.begin("Test: servers without queries");
        let group = cluster.group(0);
        let ends = cluster.make_client().ends_to(&group.server_names());
        let clerk = Clerk::<Tickets>::new(ends).unwrap();
        let soon = || labrt::now() + Duration::from_secs(10);
        clerk.call(Request::Take).unwrap();

        // No server that answers offers queries, so the clerk gives up.
        group.shutdown_server(0);
        for outcome in [
            clerk.query_until(soon(), at_least(1)),
            clerk.wait_until(soon(), at_least(1)).map(Some),
        ] {
            assert_matches!(outcome, Err(CallError::Rejected(_)));
        }
        clerk.call(Request::Take).unwrap();

        // S0 offers them now. It may not lead, but the clerk must keep trying.
        *upgraded.lock() = 1;
        group.start_server(0);
        group.connect_all();
        let outcome = clerk.query_until(soon(), at_least(1));
        assert_matches!(outcome, Ok(Some(2)) | Err(CallError::TimedOut));
        cluster.end();
    });
}

/// A user's test must not miss a bug in a query. A real server only rejects the call and keeps
/// running, which the tests of the daemon crate check.
#[test]
fn a_query_that_panics_fails_a_simulation() {
    let outcome =
        tester::verdicts::run(tester::verdicts::Backend::Sim, 1, &Default::default(), || {
            let fixture = Fixture::new();
            let _ = fixture.clerk.query(PANICKING_QUERY.to_owned());
            fixture.cluster.end();
        });
    let report = outcome.verdict.report();
    assert!(report.contains("a bug in a query"), "{report}");
}

// ---- Waits ----

#[test]
fn waiters_outlast_a_leader_and_write_nothing() {
    lab_test!(|| {
        let fixture = Fixture::new();
        fixture.wait_until_ready();

        // The waiters renew their calls several times, first at one leader and then at the next.
        let for_one = fixture.spawn_waiter(1, Duration::from_mins(1));
        let for_two = fixture.spawn_waiter(2, Duration::from_mins(1));
        let also_for_two = fixture.spawn_waiter(2, Duration::from_mins(1));
        labrt::sleep(Duration::from_secs(5));
        assert_eq!(fixture.leader().log_length, 1, "entries while clients only wait");

        fixture.cluster.group(0).shutdown_server(fixture.leader().server);
        labrt::sleep(Duration::from_secs(5));

        // Each request wakes exactly those whose count it reaches.
        fixture.clerk.call(Request::Take).unwrap();
        labrt::sleep(WAKE_TIME);
        assert!(for_one.is_finished() && !for_two.is_finished());
        fixture.clerk.call(Request::Take).unwrap();
        labrt::sleep(WAKE_TIME);
        assert!(for_two.is_finished() && also_for_two.is_finished(), "all waiters get the answer");
        assert_eq!(
            [for_one, for_two, also_for_two].map(|waiter| waiter.join().unwrap()),
            [Ok(1), Ok(2), Ok(2)]
        );
        fixture.cluster.end();
    });
}

#[test]
fn waits_are_bounded_in_time_number_and_size() {
    /// How often the leader looks for waiters whose time is up.
    const CHECK_INTERVAL: Duration = Duration::from_millis(50);

    lab_test!(|| {
        let fixture = Fixture::new();
        fixture.wait_until_ready();

        let is_rejected = |count| {
            matches!(
                fixture.spawn_waiter(count, Duration::from_secs(1)).join(),
                Ok(Err(CallError::Rejected(_)))
            )
        };
        // The query for a count takes that many bytes, so this one is too large.
        assert!(is_rejected(MAX_WAITING_QUERY_BYTES + 1));

        // Three waiters take all `MAX_WAITERS` places, until they time out.
        let timeout = Duration::from_secs(3);
        let begun = labrt::now();
        let waiters = [1, 1, 2].map(|count| fixture.spawn_waiter(count, timeout));
        labrt::sleep(Duration::from_millis(500));
        assert!(is_rejected(1), "a fourth waiter");
        assert_eq!(fixture.query(0), Ok(Some(0)), "a query is no waiter");

        for waiter in waiters {
            assert_eq!(waiter.join().unwrap(), Err(CallError::TimedOut));
        }
        let took = begun.elapsed();
        assert!((timeout..timeout + CHECK_INTERVAL).contains(&took), "{took:?}");

        labrt::sleep(2 * CHECK_INTERVAL);
        assert_eq!(
            fixture.spawn_waiter(0, Duration::from_secs(1)).join().unwrap(),
            Ok(0),
            "their places are free again"
        );
        fixture.cluster.end();
    });
}

/// Two clients compete for an answer, and the one that came first must be woken first. Each round
/// sends the waking request at another time: before, during or after that client's renewal.
#[test]
fn a_waiter_keeps_its_place_when_it_renews_its_call() {
    const HOLD_MILLIS: u64 = 1000;
    const HEAD_START_MILLIS: u64 = 600;
    /// When the first client's call is due to return, counted from the start of the second.
    const RENEWAL_MILLIS: u64 = HOLD_MILLIS - HEAD_START_MILLIS;

    lab_test!(|| {
        let fixture = Fixture::new();
        fixture.wait_until_ready();

        // The leader may return a call up to 50 ms late, so try that whole span in small steps.
        let whole_second = (0..HOLD_MILLIS).step_by(100);
        let around_renewal = (RENEWAL_MILLIS - 5..RENEWAL_MILLIS + 60).step_by(2);
        for (count, millis) in (1..).zip(whole_second.chain(around_renewal)) {
            let first = fixture.spawn_competitor(count);
            labrt::sleep(Duration::from_millis(HEAD_START_MILLIS));
            let second = fixture.spawn_competitor(count);

            labrt::sleep(Duration::from_millis(millis));
            fixture.clerk.call(Request::Take).unwrap();
            labrt::sleep(Duration::from_millis(100));
            assert!(first.is_finished() && !second.is_finished(), "after {millis} ms");
            assert_eq!(second.join().unwrap(), Ok(count), "the first one has not used its turn");
        }
        fixture.cluster.end();
    });
}

/// The server after the leader hangs, so a clerk that moved on would lose its next call there.
#[test]
fn a_wait_that_ends_without_an_answer_keeps_the_leader() {
    lab_test!(|| {
        let fixture = Fixture::new();

        // The clerk knows two servers: the leader, and a stand-in that never replies in time.
        let hanging = hanging_server();
        fixture.wait_until_ready();
        let leader = fixture.cluster.group(0).server_name(fixture.leader().server);
        let ends = [fixture.cluster.make_client().ends_to(&[leader]), hanging.ends()].concat();
        let clerk = Clerk::<Tickets>::new(ends).unwrap();
        let next_call = || clerk.query_within(Duration::from_secs(1), at_least(0));

        // The waits end during the first held call, around its end, and during a later one.
        for timeout in [200, 1000, 1020, 2500].map(Duration::from_millis) {
            assert_eq!(clerk.wait_within(timeout, at_least(1)), Err(CallError::TimedOut));
            assert_eq!(next_call(), Ok(Some(0)), "after a wait of {timeout:?}");
        }

        let mut executor = Executor::new();
        let wait = executor.spawn(clerk.wait_async(at_least(1)));
        executor.run(Duration::from_millis(500));
        executor.cancel(wait);
        assert_eq!(next_call(), Ok(Some(0)), "after a dropped future");
        fixture.cluster.end();
    });
}

/// Each wait ends before the clerk's timeout for one server, so no single one shows that the leader
/// hangs. The clerk must move on all the same.
#[test]
fn short_waits_get_past_a_leader_that_hangs() {
    lab_test!(|| {
        if !labrt::is_simulated() {
            return; // only the simulator can pause a node
        }
        let fixture = Fixture::new();
        let wait = |count| fixture.clerk.wait_within(Duration::from_millis(500), at_least(count));
        fixture.wait_until_ready();
        assert_eq!(wait(1), Err(CallError::TimedOut));

        let leader = fixture.cluster.group(0).node(fixture.leader().server);
        leader.pause().unwrap();
        assert!((0..10).any(|_| wait(0).is_ok()), "the clerk stays with a server that hangs");
        leader.resume().unwrap();
        fixture.cluster.end();
    });
}
