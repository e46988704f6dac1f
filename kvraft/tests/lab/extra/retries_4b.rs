//! Part 4B: which server a clerk asks, when it moves on to the next one, and when it gives up.
//!
//! A [`metered_clerk`] is the solution's clerk, together with a record of the requests that it
//! sends.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use labrpc::LinkFaults;
use tester::kv::KvHarness;
use tester::{Finding, Findings, TestOptions, fatal, lab_test, run_time};

use super::pace_4b::{SentRequest, check_calls_time_out, metered_clerk};
use crate::harness::{Servers, Versioned};

/// The two kinds of call. A clerk may have a retry loop for each, so the tests try both.
#[derive(Clone, Copy, Debug)]
enum Method {
    Get,
    Put,
}

/// Fails the test if a call without a deadline has returned although no server has decided it.
#[track_caller]
fn check_decided(method: Method, result: Result<(), Error>) {
    if let Err(error @ (Error::WrongLeader | Error::TimedOut)) = result {
        fatal!("a {method:?} without a deadline gave {error}, while all servers are up");
    }
}

/// The leader has each position in a clerk's list in turn, and the clerk finds it with a Get or
/// with a Put. Catches: a clerk that remembers the wrong position, or only in one kind of call.
#[test]
fn a_clerk_stays_with_the_leader_4b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let (harness, replicas) = Servers::new(5).start_versioned("Test: the same leader (4B)");
        let _ = harness.get(&harness.make_clerk(), "k"); // waits for a leader

        for first_server in 0..5 {
            for method in [Method::Get, Method::Put] {
                check_clerk_remembers_leader(&harness, &replicas, first_server, method);
            }
        }
        harness.cleanup();
    });
}

/// Makes four calls through a new clerk whose list begins with `first_server`. Once the clerk has
/// found the leader, each call must go there first.
fn check_clerk_remembers_leader(
    harness: &KvHarness,
    replicas: &Versioned,
    first_server: usize,
    method: Method,
) {
    let mut servers = harness.cluster().group(0).server_names();
    servers.rotate_left(first_server);
    let (clerk, pace) = metered_clerk(&harness.cluster().make_client(), &servers);
    let call_and_take_requests = || {
        let result = match method {
            Method::Get => clerk.get("k").map(drop),
            // The Put changes nothing, because the key does not exist.
            Method::Put => clerk.put("k", "v", Version::new(1)),
        };
        check_decided(method, result);
        std::mem::take(&mut pace.lock().sent)
    };

    let raft_states = || replicas.rafts().values().map(|raft| raft.state()).collect::<Vec<_>>();
    let states_before = raft_states();
    let leader = harness.cluster().group(0).server_name(replicas.leader());

    let mut sent = call_and_take_requests();
    for call_number in 2..=4 {
        let knew_leader = sent.iter().any(|request| request.to == leader);
        let answered_at = run_time();
        sent = call_and_take_requests();
        let Some(first) = sent.first() else { continue };

        // A clerk rightly moves on after an election, and on threads after a very late reply.
        let has_left_leader = knew_leader && first.to != leader;
        if !has_left_leader || raft_states() != states_before || !labrt::is_simulated() {
            continue;
        }

        let asked = first.to.index;
        let observed = format!(
            "a clerk has sent a {method:?} to S{}, which still leads, but it sends \
             its next {method:?} to S{asked} first",
            leader.index
        );
        let finding =
            Finding::new("a clerk starts with the server that last answered it", observed)
                .not_safety()
                .nodes([leader, first.to])
                .step(answered_at, [leader], format!("{method:?} {} returns", call_number - 1))
                .step(first.at, [first.to], format!("{method:?} {call_number} goes to S{asked}"))
                .step(run_time(), [leader], format!("it took {} requests", sent.len()))
                .scenario(format!("the clerk's list of servers begins with S{first_server}"));
        Findings::of_run().fail(finding);
    }
}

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
        check_decided(Method::Get, clerk.get("k").map(drop));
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
            if let [first, second, ..] = sent[..]
                && first.to == leader
                && second.to != leader
                && leader_state() == state_before
                && second.at - first.at < 2 * LATENCY
            {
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

        let leader = replicas.leader();
        for peer in 0..3 {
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
