//! Part KV3A: writes that must not be mistaken for duplicates, and clerks that get no answer.

use std::ops::Range;
use std::time::Duration;

use kvapi::Error;
use kvapi::append::Clerk as _;
use labrpc::LinkFaults;
use tester::kv::append::AppendHarness;
use tester::{Finding, TestOptions, lab_test, run_time};

use super::stage::{
    ANSWER_TIME, Call, Hints, NO_DETECTION, NO_STALE_GET, Stage, THROUGH_THE_LOG, Write, short,
};
use super::tap::Tapped;
use crate::harness::Servers;

/// Catches: duplicates that are recognised by their content, and a clerk's first write being lost.
#[test]
fn equal_writes_all_count_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: equal writes (3A)");
        let (a, write) = (stage.clerk("clerk A"), Write::Append("a"));
        stage.write(&a, write, "key");
        let hint = "it was the clerk's first write, and the key was absent";
        stage.expect("key", "a", &write.on("key"), Hints::if_lost(hint));
        stage.write(&a, write, "key");
        let hint = "what distinguishes the clerk's second call from a retry of its first?";
        stage.expect("key", "aa", &format!("a second {}", write.on("key")), Hints::if_lost(hint));
        stage.finish();
    });
}

/// Many clerks are created at the same moment, and each writes once. Catches: an id that is
/// constant, that comes from the clock, or that is drawn from a small range.
#[test]
fn each_clerk_has_its_own_id_kv3a() {
    const CLERKS: usize = 150;
    lab_test!(TestOptions::default().without_pauses(), || {
        let mut stage = Stage::new("Test: many new clerks (3A)");
        let text = format!("{CLERKS} clerks are created, and then each writes a key of its own");
        let (created_at, write) = (run_time(), Write::Append("a"));
        let clerks: Vec<Tapped> = (0..CLERKS).map(|n| stage.clerk(&format!("clerk {n}"))).collect();
        let mut earlier = Vec::new();
        for (number, clerk) in clerks.iter().enumerate() {
            let key = format!("key{number:03}");
            stage.next_scenario();
            stage.tell(created_at, &[&clerk.node()], &text);
            if let Some(sent) = stage.write(clerk, write, &key) {
                stage.tell_twin(&sent, &key, &earlier);
                earlier.push((clerk, key.clone(), sent));
            }
            let hint = match number {
                0 => "",
                _ => "an earlier clerk's first write took effect: can two clerks have the same id?",
            };
            stage.expect(&key, "a", &write.on(&key), Hints::if_lost(hint));
        }
        stage.finish();
    });
}

/// One write times out although it was executed, and another without having reached a server. Then
/// a Get times out. Catches: a number that is used again after a timeout, even if only after that
/// of a numbered Get, a server that tolerates no gaps, and one that counts a clerk's writes instead
/// of keeping the last number.
#[test]
fn a_write_follows_one_that_timed_out_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: writes after a deadline (3A)");
        let a = stage.clerk("clerk A");
        // The hint below fits only a solution that copes with these writes when none times out.
        stage.write(&a, Write::Put("a"), "key");
        stage.write(&a, Write::Append("b"), "key");
        stage.expect("key", "ab", &Write::Append("b").on("key"), Hints::default());
        stage.retry(&a, Write::Append, "key0", NO_DETECTION, |_, _| {});
        let put = Call::Write(Write::Put("-"));
        let cases =
            [("key1", put, "replies"), ("key2", put, "requests"), ("key3", Call::Get, "replies")];
        for (key, call, lost) in cases {
            stage.next_scenario();
            stage.write(&a, Write::Put("a"), key);
            stage.expect(key, "a", &Write::Put("a").on(key), Hints::default());
            match lost {
                "replies" => a.lose_replies_from("other"),
                _ => a.cut_off(),
            }
            let result = call.make(&a, "other", labrt::now() + Duration::from_millis(700));
            let text =
                format!("clerk A's {lost} are lost: {} returns {result:?}", call.on("other"));
            stage.tell(run_time(), &[&a.node()], text);
            a.reconnect();
            stage.write(&a, Write::Append("b"), key);
            let hint = "the call before it got no reply: which number does the next write get, \
                        and which numbers does the state machine accept?";
            stage.expect(key, "ab", &Write::Append("b").on(key), Hints::if_lost(hint));
        }
        let hint = "an earlier write of this clerk timed out without reaching a server: does the \
                    table hold the number of the last write, even after a gap?";
        stage.retry(&a, Write::Append, "key4", hint, |_, _| {});
        stage.finish();
    });
}

/// Fails the test if clerk `by` has sent no request for longer than the guide allows, during a call
/// that took this `time`.
#[track_caller]
fn check_retries(stage: &mut Stage, by: &Tapped, time: Range<Duration>, hint: &'static str) {
    // 2 s for one server, 100 ms for a pause, and some slack.
    const LONGEST: Duration = Duration::from_millis(2500);
    let mut sent = by.sent_since(time.start);
    sent.retain(|request| request.at <= time.end);
    let next = sent.iter().skip(1).map(|request| request.at).chain([time.end]);
    let late = sent.iter().zip(next).find(|(request, next)| *next - request.at > LONGEST);
    if let Some((request, next)) = late {
        let (to, seconds) = (short(request.to), (next - request.at).as_secs_f64());
        let text = format!("{} sends a request to {to}", by.name);
        stage.tell(request.at, &[&by.node(), &request.to], text);
        stage.tell(next, &[&by.node()], "it has sent nothing since");
        let observed =
            format!("after a request to {to}, the clerk sends nothing for {seconds:.1} s");
        stage.fail(
            Finding::new("a clerk tries again within 2.1 s", observed).not_safety().hint(hint),
        );
    }
}

/// No server replies for a while, and the deadline is centuries away. Catches: a timeout that is
/// too long, even if only that of Gets, or that is a share of the time left.
#[test]
fn a_clerk_waits_two_seconds_at_most_kv3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::require_simulator("measure how long a clerk waits");
        let mut stage = Stage::new("Test: the timeout of a clerk (3A)");
        let (a, latency) = (stage.clerk("clerk A"), Duration::from_secs(5));
        stage.write_quietly(&a, Write::Put("a"), "key");
        for call in [Call::Write(Write::Append("b")), Call::Get] {
            stage.next_scenario();
            a.client.set_links(&LinkFaults { latency, ..LinkFaults::default() });
            let (began, what, theirs) = (run_time(), call.on("key"), a.clone());
            let text = format!("clerk A calls {what}, and every reply takes ten seconds");
            stage.tell(began, &[&a.node()], text);
            let task =
                tester::spawn(move || (call.make(&theirs, "key", labrpc::NEVER), run_time()));
            labrt::sleep(Duration::from_secs(3));
            let hint = "how long does the clerk wait for one server?";
            check_retries(&mut stage, &a, began..run_time(), hint);
            a.reconnect();
            let (result, ended) = AppendHarness::join(task);
            stage.answer(&a, &what, began..ended, result);
        }
        stage.finish();
    });
}

/// Every reply takes ten seconds. Catches: a clerk that checks its deadline only between RPCs.
#[test]
fn a_call_returns_at_its_deadline_kv3a() {
    const LIMIT: Duration = Duration::from_millis(300);
    lab_test!(TestOptions::default().without_pauses(), || {
        let mut stage = Stage::new("Test: silent servers (3A)");
        let (a, latency) = (stage.clerk("clerk A"), Duration::from_secs(5));
        stage.write_quietly(&a, Write::Put("a"), "key");
        a.client.set_links(&LinkFaults { latency, ..LinkFaults::default() });
        // A loaded machine can delay a thread for much longer.
        let slack = if labrt::is_simulated() { Duration::from_millis(200) } else { latency };
        for call in [Call::Get, Call::Write(Write::Put("b")), Call::Write(Write::Append("c"))] {
            let (began, deadline) = (run_time(), labrt::now() + LIMIT);
            let (what, result) = (call.on("key"), call.make(&a, "key", deadline));
            let took = run_time() - began;
            if result != Err(Error::TimedOut) || took.abs_diff(LIMIT) > slack {
                let result = result.map_or_else(|error| error.to_string(), |()| "OK".to_owned());
                let outcome = format!("returns {result} after {} ms", took.as_millis());
                let text = format!("clerk A calls {what}, with a deadline in {LIMIT:?}");
                stage.tell(began, &[&a.node()], text);
                stage.tell(run_time(), &[&a.node()], format!("the call {outcome}"));
                let observed =
                    format!("{what} had {LIMIT:?} while no server replied, and {outcome}");
                stage.fail(
                    Finding::new("a call returns ErrTimedOut at its deadline", observed)
                        .not_safety(),
                );
            }
        }
        stage.finish();
    });
}

/// All servers are down for most of a test's time limit, during an Append and a Get. Catches: a
/// clerk that gives up before its deadline, after a fixed number of attempts or a fixed time, and
/// one whose pauses keep growing, even if it does so only in Gets.
#[test]
fn a_call_outlasts_a_long_outage_kv3a() {
    const OUTAGE: Duration = Duration::from_secs(90);
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::require_simulator("let a long outage pass in an instant");
        let mut stage = Stage::new("Test: a long outage (3A)");
        let (a, write) = (stage.clerk("clerk A"), Write::Append("b"));
        stage.write(&a, Write::Put("a"), "key");
        stage.group.shutdown();
        let (began, group) = (run_time(), stage.group.clone());
        stage.tell(began, &[&a.node()], format!("all servers are shut down for {OUTAGE:?}"));
        tester::spawn(move || {
            labrt::sim::exempt_from_stalls();
            labrt::sleep(OUTAGE);
            group.start_servers();
        });
        let limit = OUTAGE + ANSWER_TIME;
        let deadline = labrt::now() + limit;
        // The time limit has room for only one outage, so two clerks make the calls concurrently.
        let begin = |(by, call): (Tapped, Call)| {
            let theirs = by.clone();
            let task = tester::spawn(move || (call.make(&theirs, "key", deadline), run_time()));
            (by, call.on("key"), task)
        };
        let calls = [(a, Call::Write(write)), (stage.reader.clone(), Call::Get)].map(begin);
        for (by, what, task) in calls {
            let (result, ended) = AppendHarness::join(task);
            let took = ended - began;
            if took < OUTAGE {
                let text = format!("{} calls {what}, with a deadline in {limit:?}", by.name);
                stage.tell(began, &[&by.node()], text);
                let (seconds, requests) = (took.as_secs_f64(), by.sent_since(began).len());
                let outcome =
                    format!("returns {result:?} after {seconds:.1} s and {requests} requests");
                stage.tell(ended, &[&by.node()], format!("the call {outcome}"));
                let observed =
                    format!("{what} had {limit:?} while no server was up, and {outcome}");
                stage
                    .fail(Finding::new("a call retries until its deadline", observed).not_safety());
            }
            let hint = "do the clerk's pauses grow with each attempt?";
            check_retries(&mut stage, &by, began..ended, hint);
            stage.answer(&by, &what, began..ended, result);
        }
        stage.expect("key", "ab", &write.on("key"), Hints::default());
        stage.finish();
    });
}

/// First, the server that a clerk believes to be the leader is cut off from its followers. Later,
/// such a server is shut down. Catches: a clerk that stays with a server that does not answer.
#[test]
fn a_clerk_leaves_a_silent_server_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::with(Servers::new(3).on_plain_raft(), "Test: a silent leader (3A)");
        let a = stage.clerk("clerk A");
        for (key, fault) in [("key1", "cut off from its followers"), ("key2", "shut down")] {
            stage.next_scenario();
            stage.group.connect_all();
            let leader = stage.leader();
            stage.write(&a, Write::Append("a"), key);
            stage.expect(key, "a", &Write::Append("a").on(key), Hints::default());
            stage.tell(run_time(), &[&leader], format!("the leader {} is {fault}", short(leader)));
            match fault {
                "shut down" => stage.group.shutdown_server(leader.index),
                _ => stage.group.disconnect_all(leader.index),
            }
            stage.write(&a, Write::Append("b"), key);
            stage.expect(key, "ab", &Write::Append("b").on(key), Hints::default());
        }
        stage.finish();
    });
}

/// Clerk A reaches only a leader that has been replaced without knowing it. Catches: a Get that is
/// answered from the server's own state, even if only for an absent key, and a write that is
/// acknowledged before it is committed, even if only because it seems to change nothing.
#[test]
fn a_deposed_leader_answers_nothing_kv3a() {
    // A server may fall back on its own state only after a timeout.
    const LONG: Duration = Duration::from_secs(4);
    const SHORT: Duration = Duration::from_millis(500);
    lab_test!(|| {
        let mut stage = Stage::with(Servers::new(3).on_plain_raft(), "Test: a deposed leader (3A)");
        let (a, b) = (stage.clerk("clerk A"), stage.reader.clone());
        stage.write(&a, Write::Put("a"), "key");
        let old = stage.leader();
        stage.group.disconnect_all(old.index);
        let text = format!("the leader {} is cut off, and clerk A reaches only it", short(old));
        stage.tell(run_time(), &[&old], text);
        a.client.disconnect_all();
        a.client.connect_to(&[old]);
        b.client.disconnect(old);
        stage.write(&b, Write::Put("b"), "key");

        for (key, wait) in [("key", LONG), ("absent", SHORT)] {
            if let Ok(found) = a.clerk.get_until(labrt::now() + wait, key) {
                let observed =
                    format!("Get({key}) returns {found:?} at the old leader {}", short(old));
                stage.tell(run_time(), &[&old, &a.node()], &observed);
                stage.fail(Finding::new(NO_STALE_GET, observed).hint(THROUGH_THE_LOG));
            }
        }
        for (write, wait) in [(Write::Put("a"), SHORT), (Write::Append("c"), LONG)] {
            if write.call(&a, "key", labrt::now() + wait).is_ok() {
                let observed =
                    format!("{} returns OK at the old leader {}", write.on("key"), short(old));
                stage.tell(run_time(), &[&a.node(), &old], format!("clerk A: {observed}"));
                let text = format!("clerk B: Get(key) returns {:?}", stage.read("key"));
                stage.tell(run_time(), &[&b.node()], text);
                let rule = "a server without a majority acknowledges no write";
                stage.fail(Finding::new(rule, observed));
            }
        }
        stage.finish();
    });
}
