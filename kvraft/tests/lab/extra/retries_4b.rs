//! Part 4B: which server a clerk asks, when it moves on to the next one, and when it gives up.
//!
//! A [`metered_clerk`] is the solution's clerk, together with a record of the requests that it
//! sends. Calls through the harness go into a history that is checked for linearizability at the
//! end, so a test can ignore their results. "Catches" lists the mistakes that a test exposes.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use labrpc::LinkFaults;
use tester::kv::KvHarness;
use tester::{Finding, Findings, ServerName, TestOptions, fatal, lab_test, run_time};

use super::metered_clerk::{SentRequest, metered_clerk};
use super::pace_4b::check_calls_time_out;
use crate::harness::{Servers, Versioned};

/// The two kinds of call. A clerk may have a retry loop for each, so the tests try both.
#[derive(Clone, Copy, Debug)]
enum Method {
    Get,
    Put,
}

/// Makes a call that changes nothing. Fails the test if it returns before a server has decided it.
#[track_caller]
fn call_without_deadline(clerk: &impl kvapi::Clerk, method: Method) {
    let result = match method {
        Method::Get => clerk.get("k").map(drop),
        // The Put is rejected, because the key does not exist.
        Method::Put => clerk.put("k", "v", Version::new(1)),
    };
    if let Err(error @ (Error::WrongLeader | Error::TimedOut)) = result {
        fatal!("a {method:?} without a deadline gave {error}, while all servers are up");
    }
}

// ---- Which server a clerk asks first ----

/// The leader has each position in a clerk's list in turn, and the clerk finds it with a Get or
/// with a Put. Catches: a clerk that remembers the wrong position, or only in one kind of call.
#[test]
fn a_clerk_stays_with_the_leader_4b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let (harness, replicas) = Servers::new(5).start_versioned("Test: the same leader (4B)");
        let _ = harness.get(&harness.make_clerk(), "k"); // waits for a leader

        for first_server in 0..harness.cluster().n() {
            for method in [Method::Get, Method::Put] {
                check_clerk_remembers_leader(&harness, &replicas, first_server, method);
            }
        }
        harness.cleanup();
    });
}

/// Makes a few calls through a new clerk whose list begins with `first_server`. Once the clerk has
/// found the leader, each call must go there first.
fn check_clerk_remembers_leader(
    harness: &KvHarness,
    replicas: &Versioned,
    first_server: usize,
    method: Method,
) {
    const CALLS: usize = 4;

    let group = harness.cluster().group(0);
    let mut servers = group.server_names();
    servers.rotate_left(first_server);
    let (clerk, pace) = metered_clerk(&harness.cluster().make_client(), &servers);
    let make_call = |number| {
        call_without_deadline(&clerk, method);
        let sent = std::mem::take(&mut pace.lock().sent);
        FinishedCall { method, number, sent, returned_at: run_time() }
    };

    let raft_states = || replicas.rafts().values().map(|raft| raft.state()).collect::<Vec<_>>();
    let states_before = raft_states();
    let leader = group.server_name(replicas.leader());

    let mut previous = make_call(1);
    for number in 2..=CALLS {
        let call = make_call(number);
        let has_left_leader = previous.has_asked(leader) && call.began_elsewhere_than(leader);

        // A clerk rightly moves on after an election, and on threads after a very late reply.
        if has_left_leader && raft_states() == states_before && labrt::is_simulated() {
            let finding = forgotten_leader_finding(leader, &previous, &call)
                .scenario(format!("the clerk's list of servers begins with S{first_server}"));
            Findings::of_run().fail(finding);
        }
        previous = call;
    }
}

/// A call that has returned, with the requests that the clerk sent for it.
struct FinishedCall {
    method: Method,
    /// A clerk's calls are counted from 1.
    number: usize,
    sent: Vec<SentRequest>,
    returned_at: Duration,
}

impl FinishedCall {
    fn has_asked(&self, server: ServerName) -> bool {
        self.sent.iter().any(|request| request.to == server)
    }

    fn began_elsewhere_than(&self, server: ServerName) -> bool {
        self.sent.first().is_some_and(|request| request.to != server)
    }
}

/// The finding for a `call` that did not begin at the leader which the `previous` one had found.
fn forgotten_leader_finding(
    leader: ServerName,
    previous: &FinishedCall,
    call: &FinishedCall,
) -> Finding {
    let FinishedCall { method, number, sent, .. } = call;
    let first = sent[0];
    let asked = first.to.index;
    let observed = format!(
        "a clerk has sent a {method:?} to S{}, which still leads, but it sends its next \
         {method:?} to S{asked} first",
        leader.index
    );

    Finding::new("a clerk starts with the server that last answered it", observed)
        .not_safety()
        .nodes([leader, first.to])
        .step(previous.returned_at, [leader], format!("{method:?} {} returns", previous.number))
        .step(first.at, [first.to], format!("{method:?} {number} goes to S{asked}"))
        .step(run_time(), [leader], format!("it took {} requests", sent.len()))
}

// ---- How long a clerk waits ----

/// The leader's reply takes 400 ms. Catches: a timeout so short that a Put which takes effect
/// returns `ErrMaybe`, or never returns, although nothing fails. Also catches a shorter timeout for
/// Gets, which look harmless to repeat.
#[test]
fn a_clerk_waits_for_a_slow_reply_4b() {
    /// One way. The round trip stays below the 500 ms for which a clerk must wait.
    const LATENCY: Duration = Duration::from_millis(200);

    lab_test!(TestOptions::default().without_pauses(), || {
        let (harness, replicas) = Servers::new(3).start_versioned("Test: a slow reply (4B)");
        let client = harness.cluster().make_client();
        let group = harness.cluster().group(0);
        let (clerk, pace) = metered_clerk(&client, &group.server_names());
        call_without_deadline(&clerk, Method::Get); // the clerk now knows the leader
        let leader_state =
            || replicas.replica(replicas.leader()).call(|replica| replica.rsm().raft().state());

        client.set_links(&LinkFaults { latency: LATENCY, ..LinkFaults::default() });
        for method in [Method::Put, Method::Get] {
            let state_before = leader_state();
            let leader = group.server_name(replicas.leader());
            pace.lock().sent.clear();

            let deadline = labrt::now() + 10 * LATENCY;
            let result = match method {
                Method::Put => clerk.put_until(deadline, "k", "v", Version::ZERO),
                Method::Get => clerk.get_until(deadline, "k").map(drop),
            };

            // The clerk must not leave a stable leader before its reply can have arrived.
            let sent = std::mem::take(&mut pace.lock().sent);
            let [first, second, ..] = sent[..] else { continue };
            let has_left_leader = first.to == leader && second.to != leader;
            let is_too_soon = second.at < first.at + 2 * LATENCY;
            if has_left_leader && leader_state() == state_before && is_too_soon {
                Findings::of_run().fail(early_retry_finding(method, first, second, result));
            }
        }
        harness.cleanup();
    });
}

/// The finding for a clerk that has sent a `retry` too soon after its `first` request.
fn early_retry_finding(
    method: Method,
    first: SentRequest,
    retry: SentRequest,
    result: Result<(), Error>,
) -> Finding {
    let leader = first.to.index;
    let next = retry.to.index;
    let observed = format!(
        "the clerk sends a {method:?} to the leader S{leader}, and {} ms later to S{next}",
        (retry.at - first.at).as_millis()
    );
    let first_step = format!("the {method:?} goes to S{leader}, whose reply takes 400 ms or more");

    Finding::new("a clerk waits at least 500 ms for a reply", observed)
        .not_safety()
        .nodes([first.to, retry.to])
        .step(first.at, [first.to], first_step)
        .step(retry.at, [retry.to], format!("the clerk moves on to S{next}"))
        .step(run_time(), [first.to], format!("the {method:?} returns {result:?}"))
}

/// All servers are down. Catches: a clerk with a time limit or a number of attempts of its own,
/// even if only its Gets have one.
#[test]
fn a_clerk_retries_until_a_distant_deadline_4b() {
    lab_test!(|| {
        let (harness, _) = Servers::new(3).start_versioned("Test: a long outage (4B)");
        let clerk = harness.make_clerk();
        let group = harness.cluster().group(0);
        let _ = harness.get(&clerk, "k");

        group.shutdown();
        // Only in the simulation can the test afford to outlast a clerk's own limit.
        let limit = Duration::from_secs(if labrt::is_simulated() { 40 } else { 1 });
        // The harness fails a call that returns too early.
        check_calls_time_out(&clerk, limit, |_, _| {});
        harness.cleanup();
    });
}

// ---- Leaders that are killed ----

/// The leader's Raft is killed, but its handlers are still reached, and `submit` gives them an
/// error other than `WrongLeader`. Catches: a handler that turns such an error into an answer.
#[test]
fn a_server_whose_raft_is_killed_sends_clerks_on_4b() {
    lab_test!(|| {
        let (harness, replicas) = Servers::new(5).start_versioned("Test: a killed Raft (4B)");
        let clerk = harness.make_clerk();
        let version = harness.put_at_least_once(&clerk, "k", "v", Version::ZERO);
        let kill_leader =
            || replicas.replica(replicas.leader()).call(|replica| replica.rsm().raft().kill());

        // The history is checked, so each answer must be one that the log could have given.
        kill_leader();
        let _ = harness.get(&clerk, "k");
        kill_leader();
        let _ = harness.put(&clerk, "k", "w", version);
        let _ = harness.get(&clerk, "k");
        harness.cleanup();
    });
}

/// The leader is killed when its followers have a Put, but it has not seen their replies. The next
/// leader commits the Put, and rejects the retry. Catches: the belief that a request has had no
/// effect if its server was shut down, which makes the clerk return `ErrVersion`.
#[test]
fn a_put_outlives_a_killed_leader_4b() {
    /// Long enough to replicate the Put, but shorter than a clerk's timeout.
    const REPLICATION_TIME: Duration = Duration::from_millis(150);
    lab_test!(|| {
        let (harness, replicas) = Servers::new(3).start_versioned("Test: a killed leader (4B)");
        let clerk = harness.make_clerk();
        let _ = harness.get(&clerk, "k"); // the clerk now knows the leader
        labrt::sleep(Duration::from_millis(250)); // until the followers have caught up

        // Let the leader replicate a Put that it cannot commit, and then kill it.
        let leader = replicas.leader();
        for peer in 0..harness.cluster().n() {
            let faults = LinkFaults { cut_replies: true, ..LinkFaults::default() };
            harness.cluster().group(0).set_link(leader, peer, faults);
        }
        let put = tester::spawn({
            let harness = harness.clone();
            move || harness.put(&clerk, "k", "v", Version::ZERO)
        });
        labrt::sleep(REPLICATION_TIME);
        replicas.replica(leader).call(|server| server.kill());

        // Both results are checked as part of the history.
        let _ = KvHarness::join(put);
        let _ = harness.get(&harness.make_clerk(), "k");
        harness.cleanup();
    });
}
