//! The clerk of the service with Put, Append and Get: its deadlines, limits and number of calls.
//!
//! Calls through the harness must succeed, and are checked for linearizability. `clerk.bare()`
//! bypasses the harness, for calls that are meant to fail.

use std::time::Duration;

use kvapi::append::Clerk as _;
use kvapi::{Error, MAX_KEY_BYTES, MAX_VALUE_BYTES};
use kvraft::append::{Clerk, PutAppend, PutAppendReply, Stamp, Time, TimeReply};
use labrpc::{Method as _, Service};
use tester::{Cluster, ClusterOptions, ServerName, assert_eq, hosted, lab_test};

use crate::harness::Servers;

/// A clerk sends its writes one at a time, and the wait for another task's write counts towards the
/// deadline. A write that times out during that wait is never sent.
#[test]
fn a_deadline_holds_behind_the_write_of_another_task() {
    const OUTAGE: Duration = Duration::from_secs(6);
    const TIMEOUT: Duration = Duration::from_secs(1);
    /// Well below the outage, but with room for a loaded machine.
    const MAX_WAIT: Duration = Duration::from_secs(4);

    lab_test!(|| {
        let (harness, _) = Servers::new(3).set_up();
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "a");

        // The first write is stuck during an outage, in which the clerk reaches no server.
        clerk.client().disconnect_all();
        let stuck_write = tester::spawn({
            let harness = harness.clone();
            let clerk = clerk.clone();
            move || harness.append(&clerk, "k", "b")
        });
        let client = clerk.client().clone();
        tester::spawn(move || {
            labrt::sleep(OUTAGE);
            client.connect_all();
        });
        labrt::sleep(Duration::from_millis(500)); // until the first write has begun

        // The second write must give up long before the outage ends.
        let began = labrt::now();
        let outcome = clerk.bare().append_until(began + TIMEOUT, "k", "c");
        let waited = began.elapsed();
        assert_eq!(outcome, Err(Error::TimedOut));
        assert!(waited < MAX_WAIT, "a deadline of {} s took {waited:.1?}", TIMEOUT.as_secs());

        // It has left no trace, and the clerk still works.
        stuck_write.join().unwrap();
        harness.append(&clerk, "k", "d");
        harness.check(&clerk, "k", "abd");
        harness.cleanup();
    });
}

/// The clerk rejects a key or a value that is too large, without sending it.
#[test]
fn a_write_that_is_too_large_is_not_sent() {
    lab_test!(|| {
        let (cluster, clerk) = with_a_server_that_accepts_everything();
        let key = "k".repeat(MAX_KEY_BYTES + 1);
        let value = "v".repeat(MAX_VALUE_BYTES + 1);

        for (key, value) in [(key.as_str(), "v"), ("k", value.as_str())] {
            assert_eq!(clerk.put(key, value), Err(Error::TooLarge));
            assert_eq!(clerk.append(key, value), Err(Error::TooLarge));
        }
        assert_eq!(cluster.rpc_total(), 0);
    });
}

/// Servers detect duplicates within a clerk's *session*. Opening it takes one RPC, which asks for
/// the service's logical time. After that, each write must be a single RPC.
#[test]
fn a_write_in_an_open_session_is_one_call() {
    lab_test!(|| {
        let (cluster, clerk) = with_a_server_that_accepts_everything();
        let writes = 10;
        for _ in 0..writes {
            assert_eq!(clerk.append("k", "v"), Ok(()));
        }
        assert_eq!(cluster.rpc_total(), 1 + writes);
    });
}

/// A clerk of one server without Raft, so that all RPCs of the cluster are the clerk's.
fn with_a_server_that_accepts_everything() -> (Cluster, Clerk) {
    let cluster = Cluster::new(ClusterOptions::new(1), |_| {
        let service = Service::new(PutAppend::SERVICE)
            .method::<Time>(|_| TimeReply { outcome: Ok(Stamp::ZERO) })
            .method::<PutAppend>(|_| PutAppendReply { outcome: Ok(()) });
        vec![hosted([service], || {})]
    });
    let server = cluster.make_client().end_to(ServerName::new(0, 0));
    (cluster, Clerk::new(vec![server]).expect("there is a server"))
}
