//! Part KV3A: the ways in which a second copy of a write reaches the log.
//!
//! Each test lets a request of clerk A arrive twice, and checks that it takes effect once. Most use
//! [`Stage::retry_write`], which loses the reply to a write, runs the test's fault, and then lets
//! the retry through. They check a plain retry first, so that their more specific hints are shown
//! only to a solution that handles the simple case.
//!
//! The [`Stage`] runs the servers, and reads the results through a second clerk, B. The steps that
//! a test adds to it appear in the report if a check fails. "Catches" lists the mistakes that a
//! test exposes, and "the table" is whatever a solution keeps to detect duplicates.

use std::time::Duration;

use kvapi::append::Clerk as _;
use labrpc::LinkFaults;
use tester::timeline::run_time;
use tester::{ServerName, lab_test};

use super::calls::{Call, PendingWrite, Write};
use super::retries::DUPLICATE_GET;
use super::stage::{ANSWER_TIME, Stage, short_name};
use super::tap::{SentRequest, TappedClerk};
use super::wrong_values::Hints;

/// The key of a test's main scenario. The plain retry before it uses another one.
const KEY: &str = "key2";

/// Restarts all servers. The report shows this step at the `leader`.
fn restart_all(stage: &mut Stage, leader: ServerName) {
    stage.add_step_now(&[&leader], "all servers restart");
    stage.group.shutdown();
    stage.group.start_servers();
}

// ---- The second copy follows the execution of the first ----

/// The reply is lost, and the same leader gets the retry. Catches: no duplicate detection, a new
/// number for each retry, and a table that remembers only the last write of any clerk.
#[test]
fn an_append_is_retried_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: a retried Append (3A)");
        stage.check_plain_retry(&stage.clerk("clerk A"));
        stage.finish();
    });
}

/// Catches: the belief that a Put may be repeated because it is idempotent.
#[test]
fn a_put_is_retried_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: a retried Put (3A)");
        let clerk_a = stage.clerk("clerk A");
        stage.check_plain_retry(&clerk_a);

        let hint = "a retried Append was recognised: is a Put treated in the same way?";
        stage.retry_write(&clerk_a, Write::Put, KEY, hint, |_, _| {});
        stage.finish();
    });
}

/// Catches: a write that is not recorded in the table because it has changed no value, or because
/// its value is empty.
#[test]
fn a_put_of_the_same_value_is_recorded_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: a Put of the same value (3A)");
        let clerk_a = stage.clerk("clerk A");
        let clerk_b = stage.reader.clone();
        stage.check_plain_retry(&clerk_a);

        for (key, put) in [("key3", Write::Put("a")), ("key4", Write::Put(""))] {
            // Clerk A writes the value that the key already has, and then clerk B replaces it.
            stage.next_scenario();
            stage.write(&clerk_b, put, key);
            let Some(copy) = stage.write(&clerk_a, put, key) else { continue };
            stage.write(&clerk_b, Write::Put("b"), key);

            // A second copy of clerk A's Put must not bring the old value back.
            let text =
                format!("the network delivers another copy of clerk A's {}", put.describe(key));
            stage.add_step_now(&[&clerk_a.node(), &copy.to], text);
            clerk_a.deliver_again(&copy, copy.to);
            let hint = "its first copy left the value as it was: is such a write recorded too?";
            let call_text = format!("a late copy of {}", put.describe(key));
            stage.expect_value(key, "b", &call_text, Hints::if_twice(hint));
        }
        stage.finish();
    });
}

/// Catches: a duplicate Get that is skipped like a write, and so returns nothing.
#[test]
fn a_get_is_retried_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: a retried Get (3A)");
        stage.retry_get(&stage.clerk("clerk A"), "key", DUPLICATE_GET, |_| {});
        stage.finish();
    });
}

/// Catches: a table that only the leader updates, or that is kept outside the state machine.
#[test]
fn a_retry_reaches_the_next_leader_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: a retry at another leader (3A)");
        let clerk_a = stage.clerk("clerk A");
        stage.check_plain_retry(&clerk_a);

        let hint = "the same leader recognises a retry: do the followers learn what it knows?";
        stage.retry_write(&clerk_a, Write::Append, KEY, hint, |stage, old_leader| {
            stage.add_step_now(&[&old_leader], format!("{} is shut down", short_name(old_leader)));
            stage.group.shutdown_server(old_leader.index);
            stage.wait_for_leader();
        });
        stage.finish();
    });
}

/// Catches: a table that is not rebuilt when the log is replayed.
#[test]
fn a_retry_arrives_after_a_restart_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: a retry after a restart (3A)");
        let clerk_a = stage.clerk("clerk A");
        stage.check_plain_retry(&clerk_a);

        let hint = "a running server recognises a retry: does replaying the log teach it the same?";
        stage.retry_write(&clerk_a, Write::Append, KEY, hint, restart_all);
        stage.finish();
    });
}

/// Many other clerks write before the retry arrives. Catches: a table that keeps only the latest
/// clerks or requests.
#[test]
fn a_retry_arrives_after_many_other_writes_kv3a() {
    /// Enough to push clerk A out of a table that has room for a hundred.
    const CLERKS: usize = 150;

    lab_test!(|| {
        let mut stage = Stage::new("Test: a retry after many other writes (3A)");
        let clerk_a = stage.clerk("clerk A");
        stage.check_plain_retry(&clerk_a);

        let hint = "a prompt retry was recognised: does the state machine forget clerks?";
        stage.retry_write(&clerk_a, Write::Append, KEY, hint, |stage, leader| {
            for _ in 0..CLERKS {
                stage.write_unrelated_key(&stage.clerk("another clerk"));
            }
            stage.add_step_now(&[&leader], format!("{CLERKS} other clerks have written"));
        });
        stage.finish();
    });
}

// ---- Both copies are in the log before either is executed ----

/// The hint for a solution that executes both of two copies that are in the log together.
const CHECKED_TOO_EARLY: &str = "a second copy can arrive before the first is executed: are \
                                 duplicates detected before `submit`, or in `do_op`?";

/// Sets the faults of the leader's calls to its followers.
fn set_links_to_followers(stage: &Stage, leader: ServerName, faults: &LinkFaults) {
    for follower in (0..stage.group.n()).filter(|&index| index != leader.index) {
        stage.group.set_link(leader.index, follower, faults.clone());
    }
}

/// The leader replicates a write and stops before it can commit it. Its successor may not commit
/// that entry before one of its own (§5.4.2), which is the retry. Catches: checking for duplicates
/// only in the RPC handler.
#[test]
fn a_retry_follows_its_first_copy_into_the_log_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: two copies from two leaders (3A)");
        let clerk_a = stage.clerk("clerk A");
        stage.check_plain_retry(&clerk_a);

        // Let the clerk find the leader, and then keep the leader from committing anything.
        let leader = stage.wait_for_leader();
        stage.write_unrelated_key(&clerk_a);
        let no_replies = LinkFaults { cut_replies: true, ..LinkFaults::default() };
        set_links_to_followers(&stage, leader, &no_replies);

        // Stop the leader when it has replicated the write, but before the clerk's timeout.
        let write = Write::Append("a");
        let pending = PendingWrite::begin(&clerk_a, write, KEY);
        labrt::sleep(Duration::from_millis(250));
        stage.group.shutdown_server(leader.index);

        let call_text = write.describe(KEY);
        let name = short_name(leader);
        let text = format!("clerk A calls {call_text}, while {name} is the leader");
        stage.add_step(pending.began, &[&clerk_a.node(), &leader], text);
        let text = format!("{name} is shut down before any follower's acknowledgement reaches it");
        stage.add_step_now(&[&leader], text);

        // The retry commits both copies, of which only one may take effect.
        let hints = Hints::of_retry(pending.join_retry(&mut stage), CHECKED_TOO_EARLY);
        stage.expect_value(KEY, "a", &call_text, hints);
        stage.finish();
    });
}

/// The network duplicates a request while the leader waits for slow followers. Catches: checking
/// for duplicates only in the RPC handler, even on a Raft whose new leaders commit an empty entry.
#[test]
fn two_copies_arrive_together_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: two copies at one leader (3A)");
        let clerk_a = stage.clerk("clerk A");
        stage.check_plain_retry(&clerk_a);

        // Slow followers leave time to deliver a second copy before the first is committed.
        let leader = stage.wait_for_leader();
        let latency = Duration::from_millis(40);
        set_links_to_followers(&stage, leader, &LinkFaults { latency, ..LinkFaults::default() });

        let write = Write::Append("a");
        let call_text = write.describe(KEY);
        let pending = PendingWrite::begin(&clerk_a, write, KEY);
        if let Some(first) = pending.first_copy_to(leader) {
            let name = short_name(leader);
            let text =
                format!("clerk A sends {call_text} to the leader {name}, whose followers are slow");
            stage.add_step(first.at, &[&clerk_a.node(), &leader], text);
            stage.add_step_now(&[&leader], "the network delivers a second copy of the request");
            clerk_a.deliver_again(&first, leader);
        }

        pending.join(&mut stage);
        stage.expect_value(KEY, "a", &call_text, Hints::if_twice(CHECKED_TOO_EARLY));
        stage.finish();
    });
}

// ---- The second copy follows later requests of its clerk ----

/// Copies of a clerk's earlier requests arrive after its later ones: right away, after many more
/// writes and a minute, and after a restart. Catches: request numbers that are compared only for
/// equality, a table entry that an old request can roll back, a table that forgets requests, and
/// old requests that only the RPC handler filters out, from what it has seen since its start.
#[test]
fn a_late_copy_is_ignored_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: late copies (3A)");
        let clerk_a = stage.clerk("clerk A");
        stage.check_plain_retry(&clerk_a);

        // The copies arrive right away.
        let copies = record_late_copies(&mut stage, &clerk_a);
        let appended_at = run_time();
        stage.expect_value(KEY, "ab", "two Appends", Hints::default());
        let hint = "a retry of the latest write was recognised: what do older requests do?";
        check_copies_are_ignored(&mut stage, &clerk_a, &copies, hint);

        // They arrive much later. The report of this scenario begins with a summary of the writes.
        let summary = format!("clerk A has appended \"a\" and \"b\" to {KEY}");
        stage.next_scenario();
        stage.add_step(appended_at, &[&clerk_a.node()], &summary);
        let_old_requests_expire(&mut stage, &clerk_a);
        let hint = "the same copy was recognised earlier: what have the servers forgotten?";
        check_copies_are_ignored(&mut stage, &clerk_a, &copies, hint);

        // They arrive after a restart.
        stage.next_scenario();
        stage.add_step(appended_at, &[&clerk_a.node()], &summary);
        let leader = stage.wait_for_leader();
        restart_all(&mut stage, leader);
        let hint = "the same copy was recognised before the restart: is that decided in `do_op`?";
        check_copies_are_ignored(&mut stage, &clerk_a, &copies, hint);
        stage.finish();
    });
}

/// A new clerk's first write arrives twice more, and so does its second. Catches: a first write
/// that resets its clerk's entry in the table, and an entry that is freed after one retry.
#[test]
fn late_copies_of_a_first_write_are_ignored_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: several copies of a write (3A)");
        stage.check_plain_retry(&stage.clerk("clerk C"));
        let clerk_a = stage.clerk("clerk A");

        for (write, expected) in [(Write::Append("a"), "a"), (Write::Append("b"), "ab")] {
            let Some(copy) = stage.write(&clerk_a, write, KEY) else { break };
            let call_text = format!("a late copy of {}", write.describe(KEY));
            for hint in [
                "a retry of a later write was recognised: how does a clerk's first write differ?",
                "the same copy was recognised earlier: what have the servers forgotten?",
            ] {
                stage.add_step_now(&[&copy.to], format!("{call_text} arrives"));
                clerk_a.deliver_again(&copy, copy.to);
                stage.expect_value(KEY, expected, &call_text, Hints::if_twice(hint));
            }
        }
        stage.finish();
    });
}

/// Makes enough writes, and waits long enough, for a table that keeps a hundred writes or a minute
/// to forget clerk A's earlier requests.
fn let_old_requests_expire(stage: &mut Stage, clerk_a: &TappedClerk) {
    const WRITES: usize = 150;

    for _ in 0..WRITES {
        stage.write_unrelated_key(clerk_a);
    }
    // Only simulated time is cheap enough to wait for more than a minute.
    let idle = Duration::from_secs(if labrt::is_simulated() { 65 } else { 1 });
    labrt::sleep(idle);

    // A server may clean up its table only when it executes a write.
    stage.write_unrelated_key(&stage.reader.clone());
    let text = format!("clerk A has made {WRITES} more writes, and none for {idle:?}");
    stage.add_step_now(&[&clerk_a.node()], text);
}

/// A request about [`KEY`] that has been answered, and that the network will deliver again.
struct LateCopy {
    call_text: String,
    sent: SentRequest,
}

/// Reads [`KEY`], appends "a" and "b" to it, and returns a copy of each of the three requests.
fn record_late_copies(stage: &mut Stage, clerk_a: &TappedClerk) -> Vec<LateCopy> {
    let mut copies = Vec::new();

    let began = run_time();
    let result = clerk_a.clerk.get_until(labrt::now() + ANSWER_TIME, KEY);
    let call_text = Call::Get.describe(KEY);
    stage.expect_answer(clerk_a, &call_text, began..run_time(), result);
    if let Some(sent) = clerk_a.sent_since(began).pop() {
        copies.push(LateCopy { call_text, sent });
    }

    for write in [Write::Append("a"), Write::Append("b")] {
        if let Some(sent) = stage.write(clerk_a, write, KEY) {
            copies.push(LateCopy { call_text: write.describe(KEY), sent });
        }
    }
    copies
}

/// Delivers each copy to the leader, and fails the test with `hint` if one is executed again.
fn check_copies_are_ignored(
    stage: &mut Stage,
    clerk_a: &TappedClerk,
    copies: &[LateCopy],
    hint: &'static str,
) {
    for LateCopy { call_text, sent } in copies {
        let leader = stage.wait_for_leader();
        let text =
            format!("a delayed copy of {call_text} reaches the leader {}", short_name(leader));
        stage.add_step_now(&[&leader], text);
        clerk_a.deliver_again(sent, leader);
        stage.expect_value(
            KEY,
            "ab",
            &format!("a late copy of {call_text}"),
            Hints::if_twice(hint),
        );
    }
}
