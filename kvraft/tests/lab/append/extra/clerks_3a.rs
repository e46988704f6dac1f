//! Part KV3A: writes that must not be mistaken for duplicates, and clerks that get no answer.
//!
//! Clerk A suffers the faults, while clerk B, the [`Stage`]'s reader, observes the effects. The
//! stage collects the steps of each scenario, and lists them in the report if a check fails.
//! "Catches" introduces the mistakes in a solution that a test is meant to expose.

use std::time::Duration;

use kvapi::append::Clerk as _;
use labrpc::LinkFaults;
use tester::kv::append::AppendHarness;
use tester::safety::Finding;
use tester::timeline::run_time;
use tester::{ServerName, TestOptions, lab_test};

use super::calls::{Call, Write};
use super::retries::NO_DETECTION;
use super::stage::{ANSWER_TIME, Stage, short_name};
use super::tap::{SentRequest, TappedClerk};
use super::timing::ReturnedCall;
use super::wrong_values::{Hints, stale_get_finding};
use crate::harness::Servers;
use crate::harness::call_record::Penalty;

/// The one-way latency of a link that is so slow that its server seems silent to a clerk.
const SILENT_LATENCY: Duration = Duration::from_secs(5);

// ---- Writes that are not duplicates ----

/// A clerk appends the same letter twice, and then empties the value. Catches: duplicates that are
/// recognised by their content, a clerk's first write being lost, and an empty Put that is ignored.
#[test]
fn equal_writes_all_count_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: equal writes (3A)");
        let clerk_a = stage.clerk("clerk A");
        let write = Write::Append("a");

        let hint = "it was the clerk's first write, and the key was absent";
        stage.write_and_expect(&clerk_a, write, "key", "a", Hints::if_lost(hint));

        stage.write(&clerk_a, write, "key");
        let hint = "what distinguishes the clerk's second call from a retry of its first?";
        let call_text = format!("a second {}", write.describe("key"));
        stage.expect_value("key", "aa", &call_text, Hints::if_lost(hint));

        stage.write(&clerk_a, Write::Put(""), "key");
        let found = stage.read("key");
        if !found.is_empty() {
            let observed = format!("after Put(key, \"\"), Get(key) returns the stale {found:?}");
            stage.fail(Finding::new("an acknowledged write is not lost, even if empty", observed));
        }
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
            // All keys have the same length, so that the requests can be compared byte by byte.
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

        // Try the writes without a timeout first, so that simpler mistakes get their own hints.
        stage.write(&clerk_a, Write::Put("a"), "key");
        stage.write_and_expect(&clerk_a, Write::Append("b"), "key", "ab", Hints::default());
        stage.retry_write(&clerk_a, Write::Append, "key0", NO_DETECTION, |_, _| {});

        let put = Call::Write(Write::Put("-"));
        check_write_after_timeout(&mut stage, &clerk_a, "key1", put, Loss::Replies);
        check_write_after_timeout(&mut stage, &clerk_a, "key2", put, Loss::Requests);
        check_write_after_timeout(&mut stage, &clerk_a, "key3", Call::Get, Loss::Replies);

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

/// Writes `key` twice, and lets `call` time out in between. Both writes must take effect.
fn check_write_after_timeout(
    stage: &mut Stage,
    clerk_a: &TappedClerk,
    key: &str,
    call: Call,
    loss: Loss,
) {
    stage.next_scenario();
    stage.write_and_expect(clerk_a, Write::Put("a"), key, "a", Hints::default());

    time_out_on_another_key(stage, clerk_a, call, loss);

    let hint = "the call before it got no reply: which number does the next write get, and which \
                numbers does the state machine accept?";
    stage.write_and_expect(clerk_a, Write::Append("b"), key, "ab", Hints::if_lost(hint));
}

/// Lets a call of clerk A run into its deadline, and then repairs the clerk's links.
fn time_out_on_another_key(stage: &mut Stage, clerk_a: &TappedClerk, call: Call, loss: Loss) {
    /// Enough for a request that does arrive to be executed.
    const TIME_LIMIT: Duration = Duration::from_millis(700);

    let lost = match loss {
        Loss::Replies => {
            clerk_a.lose_replies_starting_with("other");
            "replies"
        }
        Loss::Requests => {
            clerk_a.cut_off();
            "requests"
        }
    };
    let result = call.make(clerk_a, "other", labrt::now() + TIME_LIMIT);

    let text = format!("clerk A's {lost} are lost: {} returns {result:?}", call.describe("other"));
    stage.add_step_now(&[&clerk_a.node()], text);
    clerk_a.reconnect();
}

// ---- Clerks that get no answer ----

/// Links on which a reply takes ten seconds.
fn silent_links() -> LinkFaults {
    LinkFaults { latency: SILENT_LATENCY, ..LinkFaults::default() }
}

/// No server replies for a while, and the deadline is centuries away. Catches: a timeout that is
/// too long, even if only that of Gets, or that is a share of the time left, and a clerk that gives
/// a silent server several tries.
#[test]
fn a_clerk_waits_two_seconds_at_most_kv3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::verdicts::require_simulator("measure how long a clerk waits");
        let mut stage = Stage::new("Test: the timeout of a clerk (3A)");
        Penalty::Failure.enforce();
        let clerk_a = stage.clerk("clerk A");
        stage.write_quietly(&clerk_a, Write::Put("a"), "key");

        for call in [Call::Write(Write::Append("b")), Call::Get] {
            stage.next_scenario();
            clerk_a.client.set_links(&silent_links());

            let began = run_time();
            let call_text = call.describe("key");
            let text = format!("clerk A calls {call_text}, and every reply takes ten seconds");
            stage.add_step(began, &[&clerk_a.node()], text);
            let task = call.spawn(&clerk_a, "key", labrpc::NEVER);

            // The clerk has time for each server, and its waits are checked when it returns.
            labrt::sleep(Duration::from_secs(7));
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
        clerk_a.client.set_links(&silent_links());

        // The guide allows 200 ms, but a loaded machine can delay a thread for much longer.
        let slack = if labrt::is_simulated() { Duration::from_millis(200) } else { SILENT_LATENCY };
        for call in [Call::Get, Call::Write(Write::Put("b")), Call::Write(Write::Append("c"))] {
            let began = run_time();
            let result = call.make(&clerk_a, "key", labrt::now() + LIMIT);
            let time = began..run_time();

            let returned = ReturnedCall { caller: &clerk_a, call, limit: LIMIT, time, result };
            returned.check_timed_out(&mut stage, slack, 2 * SILENT_LATENCY);
        }
        stage.finish();
    });
}

/// All servers are down for most of a test's time limit, during an Append and a Get. Catches: a
/// clerk that gives up before its deadline, after a fixed number of attempts or a fixed time, and
/// one whose pauses keep growing, even if it does so only in Gets.
#[test]
fn a_call_outlasts_a_long_outage_kv3a() {
    /// Well over a minute, but a quarter of the time limit is still left after a slow recovery.
    const OUTAGE: Duration = Duration::from_secs(80);

    lab_test!(TestOptions::default().without_pauses(), || {
        tester::verdicts::require_simulator("let a long outage pass in an instant");
        let mut stage = Stage::new("Test: a long outage (3A)");
        Penalty::Failure.enforce();
        let clerk_a = stage.clerk("clerk A");
        stage.write(&clerk_a, Write::Put("a"), "key");

        let began = begin_outage(&mut stage, &clerk_a, OUTAGE);

        // The time limit has room for only one outage, so two clerks make the calls concurrently.
        let limit = OUTAGE + ANSWER_TIME;
        let deadline = labrt::now() + limit;
        let write = Write::Append("b");
        let calls = [(clerk_a, Call::Write(write)), (stage.reader.clone(), Call::Get)];
        let tasks = calls.each_ref().map(|(caller, call)| call.spawn(caller, "key", deadline));

        // Both calls must retry steadily throughout the outage, and then succeed.
        for ((caller, call), task) in calls.into_iter().zip(tasks) {
            let (result, ended) = AppendHarness::join(task);
            let returned =
                ReturnedCall { caller: &caller, call, limit, time: began..ended, result };
            returned.check_outlasted(&mut stage, OUTAGE);
            stage.expect_answer(&caller, &call.describe("key"), began..ended, result);
        }
        stage.expect_value("key", "ab", &write.describe("key"), Hints::default());
        stage.finish();
    });
}

/// Shuts all servers down, and schedules their restart. Returns the time of the shutdown.
fn begin_outage(stage: &mut Stage, clerk_a: &TappedClerk, duration: Duration) -> Duration {
    stage.group.shutdown();
    let began = run_time();
    let text = format!("all servers are shut down for {duration:?}");
    stage.add_step(began, &[&clerk_a.node()], text);

    let group = stage.group.clone();
    tester::spawn(move || {
        labrt::sim::exempt_from_stalls(); // the outage must end on time
        labrt::sleep(duration);
        group.start_servers();
    });
    began
}

// ---- Leaders that cannot commit ----

/// First, the server that a clerk believes to be the leader is cut off from its followers. Later,
/// such a server is shut down. Catches: a clerk that stays with a server that does not answer.
#[test]
fn a_clerk_leaves_a_silent_server_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::with(Servers::new(3).on_plain_raft(), "Test: a silent leader (3A)");
        let clerk_a = stage.clerk("clerk A");

        let leader = let_clerk_find_leader(&mut stage, &clerk_a, "key1");
        let text = format!("the leader {} is cut off from its followers", short_name(leader));
        stage.add_step_now(&[&leader], text);
        stage.group.disconnect_all(leader.index);
        stage.write_and_expect(&clerk_a, Write::Append("b"), "key1", "ab", Hints::default());

        let leader = let_clerk_find_leader(&mut stage, &clerk_a, "key2");
        stage.add_step_now(&[&leader], format!("the leader {} is shut down", short_name(leader)));
        stage.group.shutdown_server(leader.index);
        stage.write_and_expect(&clerk_a, Write::Append("b"), "key2", "ab", Hints::default());
        stage.finish();
    });
}

/// Begins a scenario on a healed network. Clerk A appends "a" to `key`, and so learns who leads.
fn let_clerk_find_leader(stage: &mut Stage, clerk_a: &TappedClerk, key: &str) -> ServerName {
    stage.next_scenario();
    stage.group.connect_all();
    let leader = stage.wait_for_leader();
    stage.write_and_expect(clerk_a, Write::Append("a"), key, "a", Hints::default());
    leader
}

/// The first request after a restart of all servers is a Get, so the leader has executed nothing
/// yet. Catches: a handler that reads the value before its entry is executed.
#[test]
fn a_get_follows_a_restart_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: a Get after a restart (3A)");
        let clerk_a = stage.clerk("clerk A");
        let write = Write::Put("a");
        stage.write_and_expect(&clerk_a, write, "key", "a", Hints::default());

        stage.group.shutdown();
        stage.group.start_servers();
        stage.add_step_now(&[&stage.group.server_name(0)], "all servers restart");
        let hint = "does each Get go through the log, and read the state only when its entry is \
                    applied?";
        stage.expect_value("key", "a", &write.describe("key"), Hints::if_lost(hint));
        stage.finish();
    });
}

/// Clerk A reaches only a leader that has been replaced without knowing it. Catches: a Get that is
/// answered from the server's own state, even if only for an absent key, and a write that is
/// acknowledged before it is committed, even if only because it seems to change nothing.
#[test]
fn a_deposed_leader_answers_nothing_kv3a() {
    /// Long enough to catch a server that falls back on its own state only after a timeout.
    const LONG_WAIT: Duration = Duration::from_secs(4);
    const SHORT_WAIT: Duration = Duration::from_millis(500);
    lab_test!(|| {
        let mut stage = Stage::with(Servers::new(3).on_plain_raft(), "Test: a deposed leader (3A)");
        let clerk_a = stage.clerk("clerk A");
        let clerk_b = stage.reader.clone();
        stage.write(&clerk_a, Write::Put("a"), "key");

        // The majority elects another leader, and changes the value.
        let minority = Minority::isolate(&mut stage, &clerk_a);
        stage.write(&clerk_b, Write::Put("b"), "key");

        // The old leader must answer no Get.
        minority.check_get_fails(&mut stage, "key", LONG_WAIT);
        minority.check_get_fails(&mut stage, "absent", SHORT_WAIT);

        // Nor may it acknowledge a write, not even of the value that it already has.
        minority.check_write_fails(&mut stage, Write::Put("a"), SHORT_WAIT);
        minority.check_write_fails(&mut stage, Write::Append("c"), LONG_WAIT);
        stage.finish();
    });
}

/// A leader and clerk A, which can reach only each other.
struct Minority<'a> {
    leader: ServerName,
    clerk_a: &'a TappedClerk,
}

impl<'a> Minority<'a> {
    /// Cuts the current leader and clerk A off from the other servers and from clerk B.
    fn isolate(stage: &mut Stage, clerk_a: &'a TappedClerk) -> Minority<'a> {
        let leader = stage.wait_for_leader();
        stage.group.disconnect_all(leader.index);
        let name = short_name(leader);
        let text = format!("the leader {name} is cut off, and clerk A reaches only it");
        stage.add_step_now(&[&leader], text);

        clerk_a.client.disconnect_all();
        clerk_a.client.connect_to(&[leader]);
        stage.reader.client.disconnect(leader);
        Minority { leader, clerk_a }
    }

    /// Fails the test if the leader answers a Get within `timeout`.
    fn check_get_fails(&self, stage: &mut Stage, key: &str, timeout: Duration) {
        let Ok(found) = self.clerk_a.clerk.get_until(labrt::now() + timeout, key) else { return };

        let name = short_name(self.leader);
        let observed = format!("Get({key}) returns {found:?} at the old leader {name}");
        stage.add_step_now(&[&self.leader, &self.clerk_a.node()], &observed);
        stage.fail(stale_get_finding(observed));
    }

    /// Fails the test if the leader acknowledges a write within `timeout`.
    fn check_write_fails(&self, stage: &mut Stage, write: Write, timeout: Duration) {
        if write.call(self.clerk_a, "key", labrt::now() + timeout).is_err() {
            return;
        }

        let name = short_name(self.leader);
        let observed = format!("{} returns OK at the old leader {name}", write.describe("key"));
        stage.add_step_now(&[&self.clerk_a.node(), &self.leader], format!("clerk A: {observed}"));
        let text = format!("clerk B: Get(key) returns {:?}", stage.read("key"));
        stage.add_step_now(&[&stage.reader.node()], text);
        stage.fail(Finding::new("a server without a majority acknowledges no write", observed));
    }
}
