//! Starting and stopping servers and groups, and which of them a client can reach.
//!
//! The servers share a counter, which answers each call with the number of calls so far. A
//! [`CounterProbe`] lets a test look at that counter, and at whether a server has been killed.
//! `call_counter(&client, i)` calls server `i` of group 0, with which every cluster starts.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use labrpc::CallError;
use tester::verdicts::Backend;
use tester::{ServerName, TestOptions, lab_test};

use crate::service::{
    Count, CounterProbe, call_counter, counter_cluster, counter_server, observed_counter_cluster,
};
use crate::support::report_of;

#[test]
fn a_call_reaches_its_server() {
    lab_test!(|| {
        let (cluster, probe) = observed_counter_cluster(1);
        let client = cluster.make_client();
        assert_eq!(call_counter(&client, 0).unwrap(), 1);
        assert_eq!(probe.calls.load(Ordering::SeqCst), 1);
        cluster.cleanup();
    });
}

#[test]
fn a_server_that_is_shut_down_is_killed_and_does_not_answer() {
    lab_test!(|| {
        let (cluster, probe) = observed_counter_cluster(1);
        let client = cluster.make_client();
        call_counter(&client, 0).unwrap();
        assert!(!probe.killed.load(Ordering::SeqCst));

        cluster.group(0).shutdown();
        assert!(probe.killed.load(Ordering::SeqCst));
        assert_eq!(call_counter(&client, 0), Err(CallError::NoReply));
        cluster.cleanup();
    });
}

/// `lab_test!` takes its back end from the environment, whereas this test always uses threads.
#[test]
fn calls_and_shutdowns_work_on_threads() {
    let outcome = tester::verdicts::run(Backend::Threads, 0, &TestOptions::default(), || {
        let (cluster, probe) = observed_counter_cluster(2);
        let client = cluster.make_client();
        assert_eq!(call_counter(&client, 1).unwrap(), 1);

        cluster.group(0).shutdown_server(1);
        assert!(probe.killed.load(Ordering::SeqCst));
        assert_eq!(call_counter(&client, 1), Err(CallError::NoReply));
        assert_eq!(call_counter(&client, 0).unwrap(), 2);
    });

    assert!(outcome.verdict.is_pass(), "{:?}", outcome.verdict);
    assert_eq!(outcome.rpcs, 3);
}

/// A client opens its connection to a server on first use. The set of servers that it may reach
/// applies both to existing connections and to later ones.
#[test]
fn clients_reach_what_they_are_allowed_to() {
    lab_test!(|| {
        let cluster = counter_cluster(3);
        let names = cluster.group(0).server_names();
        let client = cluster.make_client_to(&names[..1]);
        let reached = || -> Vec<bool> {
            (0..3).map(|server| call_counter(&client, server).is_ok()).collect()
        };
        assert_eq!(reached(), [true, false, false]);

        client.connect_to(&names[1..2]);
        // The connection to the first server already exists, and `connect_to` leaves it alone.
        assert_eq!(reached(), [true, true, false]);
        client.disconnect(names[0]);
        assert_eq!(reached(), [false, true, false]);

        client.connect_all();
        assert_eq!(reached(), [true, true, true]);
        client.disconnect_all();
        assert_eq!(reached(), [false, false, false]);

        // A client may also start without any server.
        let other = cluster.make_client_to(&[]);
        assert_eq!(call_counter(&other, 0), Err(CallError::NoReply));
        other.connect_all();
        assert!(call_counter(&other, 0).is_ok());

        // Deleting it cuts it off, and deleting it again is harmless.
        cluster.delete_client(&other);
        cluster.delete_client(&other);
        assert_eq!(call_counter(&other, 0), Err(CallError::NoReply));
    });
}

/// Groups other than group 0 have their own servers, names and numbers.
#[test]
fn another_group_can_be_started_and_removed() {
    const GID: u64 = 7;

    lab_test!(|| {
        let cluster = counter_cluster(1);
        let probe = Arc::<CounterProbe>::default();
        let group = cluster.make_group_start(GID, 2, {
            let probe = Arc::clone(&probe);
            move |_| counter_server(&probe)
        });
        assert_eq!(group.server_names(), [0, 1].map(|i| ServerName::new(GID, i)));
        let client = cluster.make_client();
        assert!(client.call::<Count>(ServerName::new(GID, 1), &()).is_ok());

        cluster.exit_group(GID);
        assert!(cluster.find_group(GID).is_none());
        assert!(client.call::<Count>(ServerName::new(GID, 1), &()).is_err());
        assert!(probe.killed.load(Ordering::SeqCst));
    });
}

/// Invalid calls fail the test with a message that explains the mistake.
#[test]
fn misuse_is_reported() {
    let twice = report_of(|| counter_cluster(1).group(0).start_server(0));
    assert!(twice.contains("server-0-0 is already running: shut it down first"), "{twice}");

    let beyond = report_of(|| counter_cluster(2).group(0).shutdown_server(2));
    assert!(beyond.contains("group 0 has 2 servers, so there is no server 2"), "{beyond}");

    let unknown = report_of(|| drop(counter_cluster(1).group(4)));
    assert!(unknown.contains("there is no group 4"), "{unknown}");
}
