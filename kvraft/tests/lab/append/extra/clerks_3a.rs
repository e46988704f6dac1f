//! Part KV3A: writes that must not be mistaken for duplicates, and clerks that get no answer.
//!
//! Clerk A suffers the faults, while clerk B, the [`Stage`]'s reader, observes the effects. The
//! stage collects the steps of each scenario, and lists them in the report if a check fails.
//! "Catches" introduces the mistakes in a solution that a test is meant to expose.

use std::ops::Range;
use std::time::Duration;

use kvapi::Error;
use kvapi::append::Clerk as _;
use labrpc::LinkFaults;
use tester::kv::append::AppendHarness;
use tester::{Finding, TestOptions, lab_test, run_time};

use super::stage::{
    ANSWER_TIME, Call, Hints, NO_DETECTION, NO_STALE_GET, Stage, THROUGH_THE_LOG, Write, short_name,
};
use super::tap::{SentRequest, TappedClerk};
use crate::harness::Servers;

/// The one-way latency of a link that is so slow that its server seems silent to a clerk.
const SILENT_LATENCY: Duration = Duration::from_secs(5);

// ---- Writes that are not duplicates ----

/// A clerk appends the same letter twice. Catches: duplicates that are recognised by their content,
/// and a clerk's first write being lost.
#[test]
fn equal_writes_all_count_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: equal writes (3A)");
        let clerk_a = stage.clerk("clerk A");
        let write = Write::Append("a");

        stage.write(&clerk_a, write, "key");
        let hint = "it was the clerk's first write, and the key was absent";
        stage.expect_value("key", "a", &write.describe("key"), Hints::if_lost(hint));

        stage.write(&clerk_a, write, "key");
        let hint = "what distinguishes the clerk's second call from a retry of its first?";
        stage.expect_value(
            "key",
            "aa",
            &format!("a second {}", write.describe("key")),
            Hints::if_lost(hint),
        );
        stage.finish();
    });
}

/// Many clerks are created at the same moment, and each writes once. Catches: an id that is
/// constant, that comes from the clock, or that is drawn from a small range.
#[test]
fn each_clerk_has_its_own_id_kv3a() {
    /// Among so many, ids from a range of a thousand almost certainly collide.
    const CLERKS: usize = 150;

    lab_test!(TestOptions::default().without_pauses(), || {
        let mut stage = Stage::new("Test: many new clerks (3A)");
        let text = format!("{CLERKS} clerks are created, and then each writes a key of its own");
        let created_at = run_time();
        let clerks: Vec<TappedClerk> =
            (0..CLERKS).map(|number| stage.clerk(&format!("clerk {number}"))).collect();

        let write = Write::Append("a");
        let mut earlier_writes = Vec::new();
        for (number, clerk) in clerks.iter().enumerate() {
            let key = format!("key{number:03}");
            stage.next_scenario();
            stage.add_step(created_at, &[&clerk.node()], &text);
            if let Some(sent) = stage.write(clerk, write, &key) {
                let first_write = FirstWrite { clerk, key: key.clone(), sent };
                note_equal_id(&mut stage, &first_write, &earlier_writes);
                earlier_writes.push(first_write);
            }

            let hint =
                "an earlier clerk's first write took effect: can two clerks have the same id?";
            let hints = if number == 0 { Hints::default() } else { Hints::if_lost(hint) };
            stage.expect_value(&key, "a", &write.describe(&key), hints);
        }
        stage.finish();
    });
}

/// The first request of a new clerk.
struct FirstWrite<'a> {
    clerk: &'a TappedClerk,
    key: String,
    sent: SentRequest,
}

/// Adds a step to the report if an earlier write had the same bytes as `write`, apart from the key.
/// The two clerks then have the same id.
fn note_equal_id(stage: &mut Stage, write: &FirstWrite, earlier_writes: &[FirstWrite]) {
    let bytes = write.sent.bytes_around(&write.key);
    let equal =
        earlier_writes.iter().find(|earlier| earlier.sent.bytes_around(&earlier.key) == bytes);
    if let Some(FirstWrite { clerk, key, sent }) = equal {
        let text = format!("{} writes {key}, with the same request apart from the key", clerk.name);
        stage.add_step(sent.at, &[&clerk.node()], text);
    }
}

/// One write times out although it was executed, and another without having reached a server. Then
/// a Get times out. Catches:
/// - a clerk that reuses the request number of a write or a Get that has timed out;
/// - a server that tolerates no gaps in a clerk's request numbers;
/// - a server that counts a clerk's writes instead of keeping the last number.
#[test]
fn a_write_follows_one_that_timed_out_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: writes after a deadline (3A)");
        let clerk_a = stage.clerk("clerk A");

        // The hint below fits only a solution that copes with these writes when none times out.
        stage.write(&clerk_a, Write::Put("a"), "key");
        stage.write(&clerk_a, Write::Append("b"), "key");
        stage.expect_value("key", "ab", &Write::Append("b").describe("key"), Hints::default());
        stage.retry_write(&clerk_a, Write::Append, "key0", NO_DETECTION, |_, _| {});

        let put = Call::Write(Write::Put("-"));
        let cases = [
            ("key1", put, Loss::Replies),
            ("key2", put, Loss::Requests),
            ("key3", Call::Get, Loss::Replies),
        ];
        for (key, call, loss) in cases {
            stage.next_scenario();
            stage.write(&clerk_a, Write::Put("a"), key);
            stage.expect_value(key, "a", &Write::Put("a").describe(key), Hints::default());

            time_out_on_another_key(&mut stage, &clerk_a, call, loss);

            stage.write(&clerk_a, Write::Append("b"), key);
            let hint = "the call before it got no reply: which number does the next write get, \
                        and which numbers does the state machine accept?";
            stage.expect_value(key, "ab", &Write::Append("b").describe(key), Hints::if_lost(hint));
        }

        // The numbers that the servers have seen now have a gap, which must not hide a retry.
        let hint = "an earlier write of this clerk timed out without reaching a server: does the \
                    table hold the number of the last write, even after a gap?";
        stage.retry_write(&clerk_a, Write::Append, "key4", hint, |_, _| {});
        stage.finish();
    });
}

/// Which of a clerk's messages the network drops.
enum Loss {
    Requests,
    Replies,
}

/// Lets a call of clerk A run into its deadline, and then repairs the clerk's links.
fn time_out_on_another_key(stage: &mut Stage, clerk_a: &TappedClerk, call: Call, loss: Loss) {
    /// Enough for a request that does arrive to be executed.
    const TIME_LIMIT: Duration = Duration::from_millis(700);

    let lost = match loss {
        Loss::Replies => {
            clerk_a.lose_replies_from("other");
            "replies"
        }
        Loss::Requests => {
            clerk_a.cut_off();
            "requests"
        }
    };
    let result = call.make(clerk_a, "other", labrt::now() + TIME_LIMIT);

    let text = format!("clerk A's {lost} are lost: {} returns {result:?}", call.describe("other"));
    stage.add_step(run_time(), &[&clerk_a.node()], text);
    clerk_a.reconnect();
}

// ---- Clerks that get no answer ----

/// No server replies for a while, and the deadline is centuries away. Catches: a timeout that is
/// too long, even if only that of Gets, or that is a share of the time left.
#[test]
fn a_clerk_waits_two_seconds_at_most_kv3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::require_simulator("measure how long a clerk waits");
        let mut stage = Stage::new("Test: the timeout of a clerk (3A)");
        let clerk_a = stage.clerk("clerk A");
        stage.write_quietly(&clerk_a, Write::Put("a"), "key");

        for call in [Call::Write(Write::Append("b")), Call::Get] {
            stage.next_scenario();
            clerk_a
                .client
                .set_links(&LinkFaults { latency: SILENT_LATENCY, ..LinkFaults::default() });
            let began = run_time();
            let call_text = call.describe("key");
            let text = format!("clerk A calls {call_text}, and every reply takes ten seconds");
            stage.add_step(began, &[&clerk_a.node()], text);
            let task = call.spawn(&clerk_a, "key", labrpc::NEVER);

            // Watch the clerk for longer than it may wait for one server.
            labrt::sleep(Duration::from_secs(3));
            let hint = "how long does the clerk wait for one server?";
            check_retries(&mut stage, &clerk_a, began..run_time(), hint);

            clerk_a.reconnect();
            let (result, ended) = AppendHarness::join(task);
            stage.expect_answer(&clerk_a, &call_text, began..ended, result);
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
        let clerk_a = stage.clerk("clerk A");
        stage.write_quietly(&clerk_a, Write::Put("a"), "key");
        clerk_a.client.set_links(&LinkFaults { latency: SILENT_LATENCY, ..LinkFaults::default() });

        // The guide allows 200 ms, but a loaded machine can delay a thread for much longer.
        let slack = if labrt::is_simulated() { Duration::from_millis(200) } else { SILENT_LATENCY };
        for call in [Call::Get, Call::Write(Write::Put("b")), Call::Write(Write::Append("c"))] {
            let began = run_time();
            let result = call.make(&clerk_a, "key", labrt::now() + LIMIT);
            let ended = run_time();
            if result != Err(Error::TimedOut) || (ended - began).abs_diff(LIMIT) > slack {
                let returned = ReturnedCall {
                    caller: &clerk_a,
                    call,
                    limit: LIMIT,
                    time: began..ended,
                    result,
                };
                returned.fail_for_missed_deadline(&mut stage);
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
        let clerk_a = stage.clerk("clerk A");
        stage.write(&clerk_a, Write::Put("a"), "key");

        // Begin the outage, and schedule its end.
        stage.group.shutdown();
        let began = run_time();
        stage.add_step(
            began,
            &[&clerk_a.node()],
            format!("all servers are shut down for {OUTAGE:?}"),
        );
        let group = stage.group.clone();
        tester::spawn(move || {
            labrt::sim::exempt_from_stalls();
            labrt::sleep(OUTAGE);
            group.start_servers();
        });

        // The time limit has room for only one outage, so two clerks make the calls concurrently.
        let limit = OUTAGE + ANSWER_TIME;
        let deadline = labrt::now() + limit;
        let write = Write::Append("b");
        let calls = [(clerk_a, Call::Write(write)), (stage.reader.clone(), Call::Get)];
        let tasks = calls.each_ref().map(|(caller, call)| call.spawn(caller, "key", deadline));

        // Both calls must retry steadily throughout the outage, and then succeed.
        for ((caller, call), task) in calls.into_iter().zip(tasks) {
            let (result, ended) = AppendHarness::join(task);
            if ended - began < OUTAGE {
                let returned =
                    ReturnedCall { caller: &caller, call, limit, time: began..ended, result };
                returned.fail_for_giving_up(&mut stage);
            }
            let hint = "do the clerk's pauses grow with each attempt?";
            check_retries(&mut stage, &caller, began..ended, hint);
            stage.expect_answer(&caller, &call.describe("key"), began..ended, result);
        }
        stage.expect_value("key", "ab", &write.describe("key"), Hints::default());
        stage.finish();
    });
}

/// First, the server that a clerk believes to be the leader is cut off from its followers. Later,
/// such a server is shut down. Catches: a clerk that stays with a server that does not answer.
#[test]
fn a_clerk_leaves_a_silent_server_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::with(Servers::new(3).on_plain_raft(), "Test: a silent leader (3A)");
        let clerk_a = stage.clerk("clerk A");

        let cut_off: fn(&tester::Group, usize) = |group, server| group.disconnect_all(server);
        let faults = [
            ("key1", "cut off from its followers", cut_off),
            ("key2", "shut down", |group, server| group.shutdown_server(server)),
        ];
        for (key, fault, inject_fault) in faults {
            // With this write, the clerk learns who leads.
            stage.next_scenario();
            stage.group.connect_all();
            let leader = stage.wait_for_leader();
            stage.write(&clerk_a, Write::Append("a"), key);
            stage.expect_value(key, "a", &Write::Append("a").describe(key), Hints::default());

            stage.add_step(
                run_time(),
                &[&leader],
                format!("the leader {} is {fault}", short_name(leader)),
            );
            inject_fault(&stage.group, leader.index);
            stage.write(&clerk_a, Write::Append("b"), key);
            stage.expect_value(key, "ab", &Write::Append("b").describe(key), Hints::default());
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
    const LONG_WAIT: Duration = Duration::from_secs(4);
    const SHORT_WAIT: Duration = Duration::from_millis(500);
    lab_test!(|| {
        let mut stage = Stage::with(Servers::new(3).on_plain_raft(), "Test: a deposed leader (3A)");
        let clerk_a = stage.clerk("clerk A");
        let clerk_b = stage.reader.clone();
        stage.write(&clerk_a, Write::Put("a"), "key");

        // Isolate the leader together with clerk A, and change the value in the majority.
        let old_leader = stage.wait_for_leader();
        stage.group.disconnect_all(old_leader.index);
        let text = format!(
            "the leader {} is cut off, and clerk A reaches only it",
            short_name(old_leader)
        );
        stage.add_step(run_time(), &[&old_leader], text);
        clerk_a.client.disconnect_all();
        clerk_a.client.connect_to(&[old_leader]);
        clerk_b.client.disconnect(old_leader);
        stage.write(&clerk_b, Write::Put("b"), "key");

        // The old leader must answer no Get.
        for (key, wait) in [("key", LONG_WAIT), ("absent", SHORT_WAIT)] {
            if let Ok(found) = clerk_a.clerk.get_until(labrt::now() + wait, key) {
                let observed = format!(
                    "Get({key}) returns {found:?} at the old leader {}",
                    short_name(old_leader)
                );
                stage.add_step(run_time(), &[&old_leader, &clerk_a.node()], &observed);
                stage.fail(Finding::new(NO_STALE_GET, observed).hint(THROUGH_THE_LOG));
            }
        }

        // Nor may it acknowledge a write, not even of the value that it already has.
        for (write, wait) in [(Write::Put("a"), SHORT_WAIT), (Write::Append("c"), LONG_WAIT)] {
            if write.call(&clerk_a, "key", labrt::now() + wait).is_ok() {
                let observed = format!(
                    "{} returns OK at the old leader {}",
                    write.describe("key"),
                    short_name(old_leader)
                );
                stage.add_step(
                    run_time(),
                    &[&clerk_a.node(), &old_leader],
                    format!("clerk A: {observed}"),
                );
                let text = format!("clerk B: Get(key) returns {:?}", stage.read("key"));
                stage.add_step(run_time(), &[&clerk_b.node()], text);
                let rule = "a server without a majority acknowledges no write";
                stage.fail(Finding::new(rule, observed));
            }
        }
        stage.finish();
    });
}

// ---- Checks and reports of timing ----

/// Fails the test if `caller` has sent no request for longer than the guide allows, during a call
/// that took this `time`.
#[track_caller]
fn check_retries(
    stage: &mut Stage,
    caller: &TappedClerk,
    time: Range<Duration>,
    hint: &'static str,
) {
    /// 2 s for one server, 100 ms for a pause, and some slack.
    const MAX_GAP: Duration = Duration::from_millis(2500);

    let mut sent = caller.sent_since(time.start);
    sent.retain(|request| request.at <= time.end);

    for (position, request) in sent.iter().enumerate() {
        let gap_end = sent.get(position + 1).map_or(time.end, |next| next.at);
        let gap = gap_end - request.at;
        if gap <= MAX_GAP {
            continue;
        }

        let server = short_name(request.to);
        let text = format!("{} sends a request to {server}", caller.name);
        stage.add_step(request.at, &[&caller.node(), &request.to], text);
        stage.add_step(gap_end, &[&caller.node()], "it has sent nothing since");

        let seconds = gap.as_secs_f64();
        let observed =
            format!("after a request to {server}, the clerk sends nothing for {seconds:.1} s");
        stage.fail(
            Finding::new("a clerk tries again within 2.1 s", observed).not_safety().hint(hint),
        );
    }
}

/// What a report needs to know about a call that has returned at the wrong time.
struct ReturnedCall<'a> {
    caller: &'a TappedClerk,
    call: Call,
    /// The time from the start of the call to its deadline.
    limit: Duration,
    time: Range<Duration>,
    result: Result<(), Error>,
}

impl ReturnedCall<'_> {
    #[track_caller]
    fn fail_for_missed_deadline(&self, stage: &mut Stage) -> ! {
        let result = self.result.map_or_else(|error| error.to_string(), |()| "OK".to_owned());
        let took = self.time.end - self.time.start;
        let outcome = format!("returns {result} after {} ms", took.as_millis());
        self.add_steps(stage, &outcome);

        let call_text = self.call.describe("key");
        let observed =
            format!("{call_text} had {:?} while no server replied, and {outcome}", self.limit);
        stage
            .fail(Finding::new("a call returns ErrTimedOut at its deadline", observed).not_safety())
    }

    #[track_caller]
    fn fail_for_giving_up(&self, stage: &mut Stage) -> ! {
        let seconds = (self.time.end - self.time.start).as_secs_f64();
        let requests = self.caller.sent_since(self.time.start).len();
        let outcome =
            format!("returns {:?} after {seconds:.1} s and {requests} requests", self.result);
        self.add_steps(stage, &outcome);

        let call_text = self.call.describe("key");
        let observed =
            format!("{call_text} had {:?} while no server was up, and {outcome}", self.limit);
        stage.fail(Finding::new("a call retries until its deadline", observed).not_safety())
    }

    fn add_steps(&self, stage: &mut Stage, outcome: &str) {
        let ReturnedCall { caller, call, limit, time, .. } = self;
        let text =
            format!("{} calls {}, with a deadline in {limit:?}", caller.name, call.describe("key"));
        stage.add_step(time.start, &[&caller.node()], text);
        stage.add_step(time.end, &[&caller.node()], format!("the call {outcome}"));
    }
}
