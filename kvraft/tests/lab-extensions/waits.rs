//! No call may wait forever. A clerk must leave a leader that is cut off, give up at its deadline,
//! and reject a request that is too large ever to succeed.
//!
//! The crate has two services. The Puts of the *versioned* one name a version. The other has Put,
//! Append and Get, and test names call it the *early service*, after the course's earlier editions.
//!
//! `harness.cleanup()` checks the history of the calls that went through the harness. A test whose
//! writes bypass it, as those of `clerk.bare()` do, cleans up only the cluster.

use std::time::Duration;

use kvapi::{Clerk as _, Error, MAX_KEY_BYTES, MAX_VALUE_BYTES, Version};
use kvraft::Reads;
use kvraft::append::{Change, Machine, PutAppendArgs, PutAppendError, RequestId, SessionId, Stamp};
use labrpc::LinkFaults;
use labrt::Instant;
use rsm::typed::Request as _;
use tester::kv::GenericTest;
use tester::{Cluster, assert_eq, lab_test};

use crate::harness::{Servers, set_up};

// ---- Leaders that are cut off ----

/// The maximum time of a call while a minority is cut off: an election, and the time for which the
/// old leader keeps a request.
const MAX_FAILOVER: Duration = Duration::from_secs(4);

/// The leader that the clerk used last is cut off from its group. It knows no other leader, but the
/// clerk can still reach it. The majority must answer before the network heals, for both kinds of
/// reads.
#[test]
fn a_leader_that_is_cut_off_keeps_no_client() {
    for reads in [Reads::Logged, Reads::ReadIndex] {
        lab_test!(move || {
            let servers = Servers::new(5);
            let random_keys = false;
            let (harness, replicas) =
                servers.start_versioned_with("Test: cut off", random_keys, move |server| {
                    server.with_reads(reads)
                });
            let clerk = harness.make_clerk();
            let first = harness.put(&clerk, "k", "old", Version::ZERO);
            assert_eq!(first, Ok(()), "the first Put of a key, while nothing fails");

            let read = call_with_leader_cut_off(harness.cluster(), replicas.leader(), {
                let harness = harness.clone();
                let clerk = clerk.clone();
                move || {
                    let _ = harness.put(&clerk, "k", "new", Version::new(1));
                    harness.get(&clerk, "k")
                }
            });
            assert_eq!(read, Ok(("new".to_owned(), Version::new(2))));
            harness.cleanup();
        });
    }
}

/// The clerk of the early service also leaves a leader that is cut off.
#[test]
fn a_leader_that_is_cut_off_keeps_no_client_of_the_early_service() {
    for reads in [Reads::Logged, Reads::ReadIndex] {
        lab_test!(move || {
            let (harness, replicas) = Servers::new(5).set_up_reading(reads);
            harness.cluster().begin("Test: cut off");
            let clerk = harness.make_clerk();
            harness.append(&clerk, "k", "old");

            let read = call_with_leader_cut_off(harness.cluster(), replicas.leader(), {
                let harness = harness.clone();
                let clerk = clerk.clone();
                move || {
                    harness.append(&clerk, "k", ", new");
                    harness.get(&clerk, "k")
                }
            });
            assert_eq!(read, "old, new");
            harness.cleanup();
        });
    }
}

/// The result of `call`, which begins when this leader and a minority are cut off. The call must
/// return in time.
fn call_with_leader_cut_off<T: Send + 'static>(
    cluster: &Cluster,
    leader: usize,
    call: impl FnOnce() -> T + Send + 'static,
) -> T {
    let group = cluster.group(0);
    let (majority, minority) = group.make_partition(leader);
    group.partition(&majority, &minority);

    let began = labrt::now();
    let task = tester::spawn(call);
    while !task.is_finished() && began.elapsed() < MAX_FAILOVER {
        labrt::sleep(Duration::from_millis(10));
    }
    assert!(task.is_finished(), "the client still waits for the old leader");
    task.join().expect("it has finished")
}

// ---- Deadlines and lost messages ----

/// The time limit of a call that is meant to time out.
const SHORT_TIMEOUT: Duration = Duration::from_millis(500);

fn short_deadline() -> Instant {
    labrt::now() + SHORT_TIMEOUT
}

/// Checks that two calls with a [`short_deadline`] have ended neither early nor much too late.
#[track_caller]
fn check_two_timeouts_since(began: Instant) {
    const MAX_EARLY: Duration = Duration::from_millis(10);
    const MAX_LATE: Duration = Duration::from_millis(300);

    let took = began.elapsed();
    let expected = 2 * SHORT_TIMEOUT;
    assert!(
        (expected - MAX_EARLY..expected + MAX_LATE).contains(&took),
        "two calls of {} ms took {} ms",
        SHORT_TIMEOUT.as_millis(),
        took.as_millis()
    );
}

/// Two of a group's three servers.
const MAJORITY: [usize; 2] = [0, 1];

fn shut_down_majority(cluster: &Cluster) {
    for server in MAJORITY {
        cluster.group(0).shutdown_server(server);
    }
}

/// Without a majority, calls end at their deadlines, and report that the result is unknown.
#[test]
fn calls_end_at_their_deadlines() {
    lab_test!(|| {
        let (harness, _) = set_up(&GenericTest { servers: 3, ..GenericTest::new("deadlines") });
        let clerk = harness.make_clerk();
        assert_eq!(harness.put(&clerk, "k", "v", Version::ZERO), Ok(()));
        shut_down_majority(harness.cluster());

        let began = labrt::now();
        assert_eq!(clerk.get_until(short_deadline(), "k"), Err(Error::TimedOut));
        assert_eq!(
            clerk.put_until(short_deadline(), "k", "w", Version::new(1)),
            Err(Error::TimedOut)
        );
        check_two_timeouts_since(began);
        harness.cluster().cleanup();
    });
}

/// Calls of the early service also end at their deadlines, and their clerk stays usable.
#[test]
fn calls_of_the_early_service_end_at_their_deadlines() {
    lab_test!(|| {
        let (harness, _) = Servers::new(3).set_up();
        let clerk = harness.make_clerk();
        harness.append(&clerk, "k", "a");
        shut_down_majority(harness.cluster());

        let began = labrt::now();
        let read = clerk.bare().get_until(short_deadline(), "k");
        assert_eq!(
            read,
            Err(Error::TimedOut),
            "a Get from one of three servers, which may be behind"
        );
        assert_eq!(clerk.bare().append_until(short_deadline(), "k", "b"), Err(Error::TimedOut));
        check_two_timeouts_since(began);

        // The Append that timed out may still take effect, and the next one must in either case.
        let group = harness.cluster().group(0);
        for server in MAJORITY {
            group.start_server(server);
        }
        group.connect_all();
        assert_eq!(clerk.bare().append("k", "c"), Ok(()));
        let value = clerk.bare().get("k");
        assert!(["ac", "abc"].contains(&value.as_str()), "{value}");
        harness.cluster().cleanup();
    });
}

/// A write is executed, but its answers are lost, so the call ends at its deadline. The clerk goes
/// on with another write. Catches: a new request that counts as a copy of the lost one.
#[test]
fn a_clerk_goes_on_after_lost_answers() {
    lab_test!(|| {
        let (harness, _) = Servers::new(3).set_up();
        let clerk = harness.make_clerk();
        harness.append(&clerk, "k", "a");

        let no_replies = LinkFaults { cut_replies: true, ..LinkFaults::default() };
        harness.cluster().set_client_links(no_replies);
        assert_eq!(clerk.bare().append_until(short_deadline(), "k", "b"), Err(Error::TimedOut));

        harness.cluster().set_client_links(LinkFaults::default());
        assert_eq!(clerk.bare().append("k", "c"), Ok(()));
        let value = clerk.bare().get("k");
        assert!(value.ends_with('c'), "Append(k, c) was acknowledged, and is lost: {value:?}");
        harness.cluster().cleanup();
    });
}

/// Several tasks append through one clerk, on a network that delays and loses messages. Catches: a
/// write that overtakes an earlier one of its clerk, which then counts as a copy.
#[test]
fn tasks_that_share_a_clerk_lose_no_append() {
    const TASKS: usize = 4;
    const APPENDS_PER_TASK: usize = 5;
    const APPENDS: usize = TASKS * APPENDS_PER_TASK;

    lab_test!(|| {
        let (harness, _) = Servers::new(3).set_up();
        let clerk = harness.make_clerk();
        harness.cluster().set_reliable(false);

        // Each Append adds one digit, so the length of the value counts them.
        let spawn_appender = |task: usize| {
            let clerk = clerk.clone();
            tester::spawn(move || {
                for _ in 0..APPENDS_PER_TASK {
                    clerk.bare().append("k", &task.to_string())?;
                }
                Ok::<(), Error>(())
            })
        };
        let tasks: Vec<_> = (0..TASKS).map(spawn_appender).collect();
        for task in tasks {
            assert_eq!(task.join().unwrap(), Ok(()));
        }

        let value = clerk.bare().get("k");
        assert!(
            value.len() == APPENDS,
            "of {APPENDS} Appends through one clerk, some are lost: {value:?}"
        );
        harness.cluster().cleanup();
    });
}

// ---- Size limits ----

/// Keys and values that are too long are rejected at once and change nothing.
#[test]
fn what_is_too_large_is_refused() {
    /// This leaves room only for the heartbeats that Raft sends meanwhile.
    const MAX_BYTES_SENT: u64 = 10_000;

    lab_test!(|| {
        let (harness, _) = set_up(&GenericTest { servers: 3, ..GenericTest::new("limits") });
        let clerk = harness.make_clerk();
        assert_eq!(harness.put(&clerk, "k", "v", Version::ZERO), Ok(()));

        let bytes_before = harness.cluster().bytes_total();
        let value = "v".repeat(MAX_VALUE_BYTES + 1);
        assert_eq!(clerk.put("k", &value, Version::new(1)), Err(Error::TooLarge));
        let key = "k".repeat(MAX_KEY_BYTES + 1);
        assert_eq!(clerk.put(&key, "v", Version::ZERO), Err(Error::TooLarge));
        assert_eq!(clerk.get(&key), Err(Error::TooLarge));

        let sent = harness.cluster().bytes_total() - bytes_before;
        assert!(sent < MAX_BYTES_SENT, "{sent} bytes were sent");
        harness.check_get(&clerk, "k", "v", Version::new(1));
        harness.cleanup();
    });
}

/// A clerk checks sizes by itself, so this bypasses it. After `WrongLeader`, another client would
/// send the request to one server after the other for ever.
#[test]
fn a_leader_answers_too_large_to_a_request_that_does_not_fit_into_the_log() {
    lab_test!(|| {
        let (harness, replicas) = set_up(&GenericTest { servers: 3, ..GenericTest::new("limits") });
        assert_eq!(harness.put(&harness.make_clerk(), "k", "v", Version::ZERO), Ok(()));
        let leader = harness.cluster().group(0).server_name(replicas.leader());

        let value = "v".repeat(rsm::MAX_REQUEST_BYTES);
        let args = kvapi::PutArgs { key: "k".to_owned(), value, version: Version::new(1) };
        let reply = harness.cluster().make_client().call::<kvapi::Put>(leader, &args);
        assert_eq!(reply.map(|reply| reply.outcome), Ok(Err(Error::TooLarge)));
        harness.cleanup();
    });
}

/// A value cannot grow beyond the limit, and a repeated request gets the same answer.
#[test]
fn a_value_does_not_grow_beyond_the_limit() {
    lab_test!(|| {
        let mut machine = Machine::default();
        let append = |number, text| {
            let write = RequestId { session: SessionId::new(1), opened: Stamp::ZERO, number };
            PutAppendArgs { write, key: "k".to_owned(), change: Change::Append(text) }
        };
        let up_to_limit = append(1, "v".repeat(MAX_VALUE_BYTES));
        let one_more_byte = append(2, "v".to_owned());
        let mut execute = |args: &PutAppendArgs| args.clone().execute(&mut machine);

        let too_large = Err(PutAppendError::TooLarge);
        assert_eq!(execute(&up_to_limit), Ok(()));
        assert_eq!(execute(&one_more_byte), too_large, "an Append beyond the limit");
        assert_eq!(execute(&one_more_byte), too_large, "a repeated Append beyond the limit");
        assert_eq!(execute(&up_to_limit), Ok(()), "an old copy of an Append that has fitted");
        assert_eq!(machine.get("k").map(|value| value.len()), Some(MAX_VALUE_BYTES));
    });
}
