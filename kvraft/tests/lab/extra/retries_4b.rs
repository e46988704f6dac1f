//! Part 4B: which server a clerk asks, when it moves on to the next one, and when it gives up.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use labrpc::LinkFaults;
use tester::kv::KvHarness;
use tester::{Finding, Findings, TestOptions, fatal, lab_test, run_time};

use super::pace_4b::{metered_clerk, time_out};
use crate::harness::Servers;

/// Fails the test if a call without a deadline has returned although no server has decided it.
#[track_caller]
fn check_decided(method: &str, result: Result<(), Error>) {
    if let Err(error @ (Error::WrongLeader | Error::TimedOut)) = result {
        fatal!("a {method} without a deadline gave {error}, while all servers are up");
    }
}

/// The leader has each position in a clerk's list in turn, and the clerk finds it with a Get or
/// with a Put. Catches: a clerk that remembers the wrong position, or only in one kind of call.
#[test]
fn a_clerk_stays_with_the_leader_4b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let (h, running) = Servers::new(5).set_up_versioned("Test: the same leader (4B)", false);
        let _ = h.get(&h.make_clerk(), "k");
        let states = || running.rafts().values().map(|raft| raft.state()).collect::<Vec<_>>();
        for (first, is_put) in (0..5).flat_map(|first| [(first, false), (first, true)]) {
            let mut servers = h.cluster().group(0).server_names();
            servers.rotate_left(first);
            let (clerk, pace) = metered_clerk(&h.cluster().make_client(), &servers);
            // The Put changes nothing, because the key does not exist.
            let method = if is_put { "Put" } else { "Get" };
            let call = || {
                let result = if is_put {
                    clerk.put("k", "v", Version::new(1))
                } else {
                    clerk.get("k").map(drop)
                };
                check_decided(method, result);
                std::mem::take(&mut pace.lock().sent)
            };
            let (before, leader) = (states(), h.cluster().group(0).server_name(running.leader()));
            let mut previous = call();
            for nth in 2..=4 {
                let (answered_at, sent) = (run_time(), call());
                let has_answered = previous.iter().any(|(_, server)| *server == leader);
                previous.clone_from(&sent);
                let Some(&(asked_at, asked)) = sent.first() else { continue };
                // On threads, a reply can be so late that the clerk rightly moves on.
                if has_answered && asked != leader && states() == before && labrt::is_simulated() {
                    let (old, new) = (leader.index, asked.index);
                    let observed = format!(
                        "a clerk has sent a {method} to S{old}, which still leads, but it sends \
                         its next {method} to S{new} first"
                    );
                    let rule = "a clerk starts with the server that last answered it";
                    let finding = Finding::new(rule, observed)
                        .not_safety()
                        .nodes([leader, asked])
                        .step(answered_at, [leader], format!("{method} {} returns", nth - 1))
                        .step(asked_at, [asked], format!("{method} {nth} goes to S{new}"))
                        .step(run_time(), [leader], format!("it took {} requests", sent.len()))
                        .scenario(format!("the clerk's list of servers begins with S{first}"));
                    Findings::of_run().fail(finding);
                }
            }
        }
        h.cleanup();
    });
}

/// The leader's reply takes 400 ms. Catches: a timeout so short that a Put which takes effect
/// returns `ErrMaybe`, or never returns, although nothing fails. Also catches a shorter timeout for
/// Gets, which look harmless to repeat.
#[test]
fn a_clerk_waits_for_a_slow_reply_4b() {
    const LATENCY: Duration = Duration::from_millis(200);
    lab_test!(TestOptions::default().without_pauses(), || {
        let (h, running) = Servers::new(3).set_up_versioned("Test: a slow reply (4B)", false);
        let (client, group) = (h.cluster().make_client(), h.cluster().group(0));
        let (clerk, pace) = metered_clerk(&client, &group.server_names());
        check_decided("Get", clerk.get("k").map(drop));
        let state = || running.replica(running.leader()).call(|it| it.rsm().raft().state());
        client.set_links(&LinkFaults { latency: LATENCY, ..LinkFaults::default() });
        for method in ["Put", "Get"] {
            let (before, leader) = (state(), group.server_name(running.leader()));
            pace.lock().sent.clear();
            let deadline = labrt::now() + 10 * LATENCY;
            let result = match method {
                "Put" => clerk.put_until(deadline, "k", "v", Version::ZERO),
                _ => clerk.get_until(deadline, "k").map(drop),
            };
            let sent = std::mem::take(&mut pace.lock().sent);
            if let [(first_at, first), (second_at, second), ..] = sent[..]
                && first == leader
                && second != leader
                && state() == before
                && second_at - first_at < 2 * LATENCY
            {
                let (old, new) = (first.index, second.index);
                let observed = format!(
                    "the clerk sends a {method} to the leader S{old}, and {} ms later to S{new}",
                    (second_at - first_at).as_millis()
                );
                let asks = format!("the {method} goes to S{old}, whose reply takes 400 ms or more");
                let finding = Finding::new("a clerk waits at least 500 ms for a reply", observed)
                    .not_safety()
                    .nodes([first, second])
                    .step(first_at, [first], asks)
                    .step(second_at, [second], format!("the clerk moves on to S{new}"))
                    .step(run_time(), [first], format!("the {method} returns {result:?}"));
                Findings::of_run().fail(finding);
            }
        }
        h.cleanup();
    });
}

/// All servers are down. Catches: a clerk with a time limit or a number of attempts of its own,
/// even if only its Gets have one.
#[test]
fn a_clerk_retries_until_a_distant_deadline_4b() {
    lab_test!(|| {
        let (h, _) = Servers::new(3).set_up_versioned("Test: a long outage (4B)", false);
        let (clerk, group) = (h.make_clerk(), h.cluster().group(0));
        let _ = h.get(&clerk, "k");
        group.shutdown();
        let limit = Duration::from_secs(if labrt::is_simulated() { 40 } else { 1 });
        // The harness fails a call that returns too early.
        time_out(&clerk, limit, |_, _| {});
        h.cleanup();
    });
}

/// The leader's Raft is killed, but its handlers are still reached, and `submit` gives them an
/// error other than `WrongLeader`. Catches: a handler that turns such an error into an answer.
#[test]
fn a_server_whose_raft_is_killed_sends_clerks_on_4b() {
    lab_test!(|| {
        let (h, running) = Servers::new(5).set_up_versioned("Test: a killed Raft (4B)", false);
        let clerk = h.make_clerk();
        let version = h.put_at_least_once(&clerk, "k", "v", Version::ZERO);
        let kill_leader = || running.replica(running.leader()).call(|it| it.rsm().raft().kill());
        // The history is checked, so each answer must be one that the log could have given.
        kill_leader();
        let _ = h.get(&clerk, "k");
        kill_leader();
        let _ = h.put(&clerk, "k", "w", version);
        let _ = h.get(&clerk, "k");
        h.cleanup();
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
        let (h, running) = Servers::new(3).set_up_versioned("Test: a killed leader (4B)", false);
        let clerk = h.make_clerk();
        let _ = h.get(&clerk, "k"); // the clerk now knows the leader
        labrt::sleep(Duration::from_millis(250)); // until the followers have caught up

        let leader = running.leader();
        for peer in 0..3 {
            let faults = LinkFaults { cut_replies: true, ..LinkFaults::default() };
            h.cluster().group(0).set_link(leader, peer, faults);
        }
        let put = tester::spawn({
            let h = h.clone();
            move || h.put(&clerk, "k", "v", Version::ZERO)
        });
        labrt::sleep(REPLICATION_TIME);
        running.replica(leader).call(|server| server.kill());

        // Both results are checked as part of the history.
        let _ = KvHarness::join(put);
        let _ = h.get(&h.make_clerk(), "k");
        h.cleanup();
    });
}
