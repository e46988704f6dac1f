//! Part 4A: requests to leaders that fail or are cut off.
//!
//! The machine is a counter. `inc` increments it at whichever server leads, `nth_inc(n)` also
//! checks the reply, and `check_counter(value, n)` waits until `n` servers have reached `value`.

use std::time::Duration;

use tester::lab_test;

use crate::counter::{Reply, Request};
use crate::harness::{Fixture, SEARCH_TIME, SERVERS, notify_when_done};
use crate::witness::OWN_REPLY_RULE;

/// The number of concurrent callers that a partition or a shutdown interrupts.
const INTERRUPTED_CALLERS: usize = 100;

/// Without faults, each increment returns the new value, and every server executes it.
#[test]
fn basic_4a() {
    lab_test!(|| {
        let fixture = Fixture::new("Test RSM basic", None);
        for nth in 1..=10 {
            fixture.check_counter(fixture.nth_inc(nth), SERVERS);
        }
        fixture.finish();
    });
}

/// Concurrent increments are each executed exactly once.
#[test]
fn concurrent_4a() {
    const CALLERS: usize = 50;

    lab_test!(|| {
        let fixture = Fixture::new("Test concurrent submit", None);
        let callers = fixture.spawn(CALLERS, |fixture| {
            fixture.inc();
        });
        for caller in callers {
            caller.join().unwrap();
        }
        fixture.check_counter(fixture.expected_counter(CALLERS as u64), SERVERS);
        fixture.finish();
    });
}

/// The majority keeps working while the leader is cut off, which catches up when it returns.
#[test]
fn leader_failure_4a() {
    lab_test!(|| {
        let fixture = Fixture::new("Test Leader Failure", None);
        let value = fixture.inc();
        fixture.check_counter(value, SERVERS);

        let leader = fixture.disconnect_leader();
        let value = fixture.inc();
        fixture.check_counter(value, SERVERS - 1);

        fixture.group().connect_one(leader);
        fixture.check_counter(value, SERVERS);
        fixture.finish();
    });
}

/// The callers of a leader in a minority get an error: at the latest when it learns of the new
/// term, or earlier if `submit` has a timeout.
#[test]
fn leader_partition_4a() {
    lab_test!(|| {
        let fixture = Fixture::new("Test Leader Partition", None);
        let value = fixture.inc();
        fixture.check_counter(value, SERVERS);

        // The leader gets requests that it cannot commit. Executing a `Dec` fails the test.
        let leader = fixture.raft_leader();
        let (majority, minority) = fixture.group().make_partition(leader);
        fixture.group().partition(&majority, &minority);
        let done = notify_when_done(fixture.spawn(INTERRUPTED_CALLERS, move |fixture| {
            let outcome = fixture.rsm(leader).call(|rsm| rsm.submit(Request::Dec));
            if outcome.is_ok() {
                tester::safety::violation!(
                    "`submit` in a minority returns {outcome:?}; this breaks the rule \
                     \"{OWN_REPLY_RULE}\""
                );
            }
        }));
        labrt::sleep(Duration::from_millis(10));

        // The majority elects another leader, which commits an increment at the same index.
        let Some(Reply::Inc(value)) = fixture.submit_among(Request::Inc, &majority) else {
            panic!("no `submit` has succeeded in the majority within 10 s");
        };
        labrt::sleep(Duration::from_secs(1));

        // Once the old leader rejoins, its callers must return and its counter must catch up.
        fixture.group().connect_one(leader);
        let returned = done.recv_timeout(Duration::from_secs(1));
        assert!(returned.is_ok(), "submits still wait 1 s after the partition healed");
        fixture.check_counter(value, SERVERS);
        fixture.finish();
    });
}

/// A shutdown makes a hundred calls of `submit` return.
#[test]
fn shutdown_4a() {
    lab_test!(|| {
        tester::forbid_leaks();
        let fixture = Fixture::new("Test Shutdown", None);
        shut_down_under_load(&fixture);
        fixture.finish();
    });
}

/// Shuts down all servers while requests are in progress, and checks that all callers return.
pub fn shut_down_under_load(fixture: &Fixture) {
    let done = notify_when_done(fixture.spawn(INTERRUPTED_CALLERS, Fixture::submit_null));
    labrt::sleep(Duration::from_millis(20));
    fixture.group().shutdown();

    // The callers look for another leader for `SEARCH_TIME` before they give up.
    let returned = done.recv_timeout(SEARCH_TIME + Duration::from_secs(1));
    assert!(returned.is_ok(), "submits have not ended 11 s after the shutdown");
}
