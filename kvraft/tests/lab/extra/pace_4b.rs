//! Part 4B: how long a clerk waits while it gets no answer.
//!
//! A call must return at its deadline. Until then, the clerk must pause after each round of
//! servers, but only briefly. A [`metered_clerk`] records its requests and pauses for these checks.

use std::time::Duration;

use kvapi::{Error, Version};
use labrpc::LinkFaults;
use labrt::Instant;
use tester::{Client, Finding, Findings, TestOptions, assert_eq, fatal, lab_test, run_time};

use super::metered_clerk::{Pace, metered_clerk};
use crate::harness::Servers;

/// The lab's guide limits a pause to 100 ms. This leaves room for a clerk that sleeps in two
/// places, and is still well below the 500 ms for which a clerk waits for one server.
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// A call may miss its deadline by this much, because the deadline may fall into a pause.
const DEADLINE_SLACK: Duration = MAX_PAUSE;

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
/// floods them with requests, and one that pauses for so long that it would miss a new leader.
#[test]
fn a_clerk_pauses_between_rounds_4b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let (harness, _) = Servers::new(3).start_versioned("Test: a group without a leader (4B)");
        let group = harness.cluster().group(0);

        // Isolate all servers before the first election.
        for server in 0..3 {
            group.disconnect_all(server);
        }

        let (clerk, pace) = metered_clerk(&harness.cluster().make_client(), &group.server_names());
        check_calls_time_out(&clerk, Duration::from_secs(2), |name, took| {
            let pace_of_call = std::mem::take(&mut *pace.lock());
            check_pauses_often(&pace_of_call, name, took);
            check_pauses_briefly(&pace_of_call, name);
        });
        harness.cleanup();
    });
}

/// Fails the test if a call of the method `name` has sent too many requests for its pauses.
fn check_pauses_often(pace: &Pace, name: &str, took: Duration) {
    /// This is generous: a round needs three, or four if the last leader is asked out of turn.
    const MAX_REQUESTS_PER_ROUND: usize = 10;

    let requests = pace.sent.len();
    let pauses = pace.pauses.len();
    let rounds = pauses + 1;
    if requests > MAX_REQUESTS_PER_ROUND * rounds {
        fatal!(
            "`{name}` sent {requests} requests to 3 servers in {} ms, and paused {pauses} times; \
             this breaks the rule \"a clerk pauses after trying every server\"",
            took.as_millis()
        );
    }
}

/// Fails the test if a call of the method `name` has paused for longer than [`MAX_PAUSE`].
fn check_pauses_briefly(pace: &Pace, name: &str) {
    let longest = pace.pauses.iter().copied().max().unwrap_or_default();
    if tester::simulator_can("measure short times") && longest > MAX_PAUSE {
        fatal!(
            "`{name}` was idle for {} ms, but a clerk pauses for at most 100 ms",
            longest.as_millis()
        );
    }
}

/// Makes a Get and a Put that get no answer, and calls `check` after each with the method's name
/// and the time that it took.
pub fn check_calls_time_out(
    clerk: &impl kvapi::Clerk,
    limit: Duration,
    check: impl Fn(&str, Duration),
) {
    let timed = |name, call: &dyn Fn(Instant) -> Result<(), Error>| {
        let began = labrt::now();
        assert_eq!(call(began + limit), Err(Error::TimedOut), "`{name}` while no leader answers");
        check(name, began.elapsed());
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
