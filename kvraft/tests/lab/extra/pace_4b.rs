//! Part 4B: how long a clerk waits while it gets no answer.
//!
//! A call must return at its deadline. Until then, the clerk must pause after each round of
//! servers, but only briefly. The harness's clerk checks the pauses of every call.

use std::time::Duration;

use kvapi::{Error, Version};
use labrpc::LinkFaults;
use labrt::Instant;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;
use tester::{Client, TestOptions, assert_eq, lab_test};

use crate::harness::Servers;
use crate::harness::call_record::{DEADLINE_SLACK, Penalty};

/// Every reply takes ten seconds. Catches: a clerk that checks its deadline only between RPCs.
#[test]
fn a_call_returns_at_its_deadline_4b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let (harness, _) = Servers::new(3).start_versioned("Test: silent servers (4B)");
        let clerk = harness.make_clerk();
        let _ = harness.get(&clerk, "k"); // the clerk now knows the leader

        let latency = Duration::from_secs(5);
        clerk.client().set_links(&LinkFaults { latency, ..LinkFaults::default() });

        // Outside the simulator, a loaded machine can delay the clerk for much longer.
        let slack = if labrt::is_simulated() { DEADLINE_SLACK } else { latency };

        // One deadline is shorter than a clerk's usual timeout for a server, and one is longer.
        for limit in [100, 1100].map(Duration::from_millis) {
            check_calls_time_out(&clerk, limit, |name, took| {
                if took.abs_diff(limit) > slack {
                    fail_at_deadline(clerk.client(), name, limit, took);
                }
            });
        }
        harness.cleanup();
    });
}

/// No server can be elected, so all of them reply `WrongLeader` immediately. Catches: a clerk that
/// floods them with requests, and one whose pauses are, or become, too long.
#[test]
fn a_clerk_pauses_between_rounds_4b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        Penalty::Failure.enforce();
        let (harness, _) = Servers::new(3).start_versioned("Test: a group without a leader (4B)");
        let group = harness.cluster().group(0);

        // Isolate all servers before the first election.
        for server in 0..3 {
            group.disconnect_all(server);
        }

        // The short calls stop a flood early, and the long ones give the pauses time to grow.
        let clerk = harness.make_clerk();
        check_calls_time_out(&clerk, Duration::from_millis(500), |_, _| {});
        if labrt::is_simulated() {
            check_calls_time_out(&clerk, Duration::from_secs(10), |_, _| {});
        }
        harness.cleanup();
    });
}

/// Makes a Get and a Put that get no answer within `limit`, and calls `check` after each with the
/// method's name and the time that it took.
pub fn check_calls_time_out(
    clerk: &impl kvapi::Clerk,
    limit: Duration,
    check: impl Fn(&str, Duration),
) {
    let timed = |name, call: &dyn Fn(Instant) -> Result<(), Error>| {
        let began = labrt::now();
        let result = call(began + limit);
        let took = began.elapsed();

        // A call that overruns its deadline may get a true answer, so its time is checked first.
        if took > limit || result == Err(Error::TimedOut) {
            check(name, took);
        }
        if result.is_ok() {
            tester::safety::violation!("`{name}` gave OK while no leader answers");
        }
        assert_eq!(result, Err(Error::TimedOut), "`{name}` while no leader answers");
    };
    timed("get_until", &|deadline| clerk.get_until(deadline, "k").map(drop));
    timed("put_until", &|deadline| clerk.put_until(deadline, "k", "v", Version::ZERO));
}

/// Ends the run, because the method `name` has just returned after `took` instead of `limit`.
fn fail_at_deadline(client: &Client, name: &str, limit: Duration, took: Duration) -> ! {
    let node = format!("client-{}", client.number());
    let called = run_time().saturating_sub(took);
    let limit_ms = limit.as_millis();
    let took_ms = took.as_millis();
    let observed = format!(
        "`{name}` was given {limit_ms} ms while no server replied, and returned after {took_ms} ms"
    );

    let call = format!("{node} calls `{name}` with a deadline in {limit_ms} ms");
    let mut finding = Finding::new("a call returns at its deadline", observed)
        .not_safety()
        .nodes([&node])
        .step(called, [&node], call);
    if limit < took {
        finding =
            finding.step(called + limit, [&node], "the deadline passes, but the call goes on");
    }
    Findings::of_run().fail(finding)
}
