//! Part 4B: how long a clerk waits while it gets no answer.
//!
//! A call must return at its deadline. Until then, the clerk must pause after each round of
//! servers, but only briefly. A [`metered_clerk`] records its requests and pauses for these checks.

use std::sync::Arc;
use std::time::Duration;

use kvapi::{Error, Version};
use labrpc::{Answer, ClientEnd, LinkFaults, Request, Transport};
use labrt::Instant;
use parking_lot::Mutex;
use tester::{
    Client, Finding, Findings, ServerName, TestOptions, assert_eq, fatal, lab_test, run_time,
};

use crate::harness::{CheckedClerk, Servers};

/// The guide's limit for a pause is 100 ms. This leaves room for a clerk that sleeps in two places,
/// and is still well below the 500 ms for which a clerk waits for one server.
const SLACK: Duration = Duration::from_millis(200);

/// Every reply takes ten seconds. Catches: a clerk that checks its deadline only between RPCs.
#[test]
fn a_call_returns_at_its_deadline_4b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let (harness, _) = Servers::new(3).start_versioned("Test: silent servers (4B)");
        let clerk = harness.make_clerk();
        let _ = harness.get(&clerk, "k"); // the clerk now knows the leader

        let latency = Duration::from_secs(5);
        clerk.client().set_links(&LinkFaults { latency, ..LinkFaults::default() });
        // A loaded machine can delay a thread for much longer.
        let slack = if labrt::is_simulated() { SLACK } else { latency };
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
    /// This is generous: a round needs three, or four if the last leader is asked out of turn.
    const MAX_REQUESTS_PER_ROUND: usize = 10;

    lab_test!(TestOptions::default().without_pauses(), || {
        let (harness, _) = Servers::new(3).start_versioned("Test: a group without a leader (4B)");
        let group = harness.cluster().group(0);

        // Isolate all servers before the first election.
        for server in 0..3 {
            group.disconnect_all(server);
        }

        let (clerk, pace) = metered_clerk(&harness.cluster().make_client(), &group.server_names());
        check_calls_time_out(&clerk, Duration::from_secs(2), |name, took| {
            let Pace { sent, pauses, .. } = std::mem::take(&mut *pace.lock());
            let requests = sent.len();
            if requests > MAX_REQUESTS_PER_ROUND * (pauses.len() + 1) {
                fatal!(
                    "`{name}` sent {requests} requests to 3 servers in {} ms, and paused {} \
                     times; this breaks the rule \"a clerk pauses after trying every server\"",
                    took.as_millis(),
                    pauses.len()
                );
            }

            let longest = pauses.into_iter().max().unwrap_or_default();
            if tester::simulator_can("measure short times") && longest > SLACK {
                fatal!(
                    "`{name}` was idle for {} ms, but a clerk pauses for at most 100 ms",
                    longest.as_millis()
                );
            }
        });
        harness.cleanup();
    });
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
    let finding =
        Finding::new("a call returns at its deadline", observed).not_safety().nodes([&node]);
    let mut finding = finding.step(called, [&node], call);
    if limit < took {
        finding =
            finding.step(called + limit, [&node], "the deadline passes, but the call goes on");
    }
    Findings::of_run().fail(finding)
}

// ---- Recording a clerk's requests ----

/// When a clerk sent a request, and to which server.
#[derive(Clone, Copy)]
pub struct SentRequest {
    pub at: Duration,
    pub to: ServerName,
}

/// A clerk's requests, and its pauses: the times in which it has no request in flight.
#[derive(Default)]
pub struct Pace {
    pub sent: Vec<SentRequest>,
    in_flight: usize,
    /// The start of the current pause, if there is one.
    idle_since: Option<Instant>,
    pauses: Vec<Duration>,
}

impl Pace {
    fn on_request(&mut self, now: Instant, server: ServerName) {
        if let Some(idle_since) = self.idle_since.take()
            && now > idle_since
        {
            self.pauses.push(now - idle_since);
        }
        self.sent.push(SentRequest { at: run_time(), to: server });
        self.in_flight += 1;
    }

    fn on_reply(&mut self, now: Instant) {
        // A test may have reset the record while this request was in flight.
        self.in_flight = self.in_flight.saturating_sub(1);
        self.idle_since = (self.in_flight == 0).then_some(now);
    }
}

/// A client end that records the [`Pace`] of its clerk.
struct MeteredEnd {
    end: ClientEnd,
    server: ServerName,
    /// The simulator does not know this lock, so it must never be held while a request or a reply
    /// is passed on.
    pace: Arc<Mutex<Pace>>,
}

impl Transport for MeteredEnd {
    fn send(&self, request: Request, answer: Answer) {
        let now = labrt::now();
        self.pace.lock().on_request(now, self.server);

        let pace = Arc::clone(&self.pace);
        let on_reply = move |outcome| {
            let now = labrt::now();
            pace.lock().on_reply(now);
            answer.give(outcome);
        };
        self.end.forward(request, Answer::from_fn(on_reply));
    }
}

/// A clerk that has the servers in this order, and the record of its requests.
pub fn metered_clerk(client: &Client, servers: &[ServerName]) -> (CheckedClerk, Arc<Mutex<Pace>>) {
    let pace = Arc::<Mutex<Pace>>::default();
    let metered = |&server: &ServerName| {
        let end = client.end_to(server);
        let pace = Arc::clone(&pace);
        ClientEnd::new(Arc::new(MeteredEnd { end, server, pace }))
    };
    (CheckedClerk::new(client, servers.iter().map(metered).collect()), pace)
}
