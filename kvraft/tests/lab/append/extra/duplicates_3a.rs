//! Part KV3A: the ways in which a second copy of a write reaches the log.

use std::time::Duration;

use kvapi::append::Clerk as _;
use labrpc::LinkFaults;
use tester::{ServerName, lab_test, run_time};

use super::stage::{ANSWER_TIME, DUPLICATE_GET, Hints, Pending, Stage, Write, short};

/// The reply is lost, and the same leader gets the retry. Catches: no duplicate detection, a new
/// number for each retry, and a table that remembers only the last write of any clerk.
#[test]
fn an_append_is_retried_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: a retried Append (3A)");
        stage.plain_retry(&stage.clerk("clerk A"));
        stage.finish();
    });
}

/// Catches: the belief that a Put may be repeated because it is idempotent.
#[test]
fn a_put_is_retried_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: a retried Put (3A)");
        let a = stage.clerk("clerk A");
        stage.plain_retry(&a);
        let hint = "a retried Append was recognised: is a Put treated in the same way?";
        stage.retry(&a, Write::Put, "key2", hint, |_, _| {});
        stage.finish();
    });
}

/// Catches: a write that is not recorded in the table because it has changed no value, or because
/// its value is empty.
#[test]
fn a_put_of_the_same_value_is_recorded_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: a Put of the same value (3A)");
        let (a, b) = (stage.clerk("clerk A"), stage.reader.clone());
        stage.plain_retry(&a);
        for (key, put) in [("key3", Write::Put("a")), ("key4", Write::Put(""))] {
            stage.next_scenario();
            stage.write(&b, put, key);
            let Some(copy) = stage.write(&a, put, key) else { continue };
            stage.write(&b, Write::Put("b"), key);
            let text = format!("the network delivers another copy of clerk A's {}", put.on(key));
            stage.tell(run_time(), &[&a.node(), &copy.to], text);
            a.deliver_again(&copy, copy.to);
            let hint = "its first copy left the value as it was: is such a write recorded too?";
            let what = format!("a late copy of {}", put.on(key));
            stage.expect(key, "b", &what, Hints::if_twice(hint));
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
        let a = stage.clerk("clerk A");
        stage.plain_retry(&a);
        let hint = "the same leader recognises a retry: do the followers learn what it knows?";
        stage.retry(&a, Write::Append, "key2", hint, |stage, old| {
            let stopped_at = run_time();
            stage.group.shutdown_server(old.index);
            stage.tell(stopped_at, &[&old], format!("{} is shut down", short(old)));
            stage.leader();
        });
        stage.finish();
    });
}

/// Catches: a table that is not rebuilt when the log is replayed.
#[test]
fn a_retry_arrives_after_a_restart_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: a retry after a restart (3A)");
        let a = stage.clerk("clerk A");
        stage.plain_retry(&a);
        let hint = "a running server recognises a retry: does replaying the log teach it the same?";
        stage.retry(&a, Write::Append, "key2", hint, |stage, leader| {
            stage.tell(run_time(), &[&leader], "all servers restart");
            stage.group.shutdown();
            stage.group.start_servers();
        });
        stage.finish();
    });
}

const UNEXECUTED: &str = "a second copy can arrive before the first is executed: are \
                          duplicates detected before `submit`, or in `do_op`?";

/// Sets the faults of the leader's calls to its followers.
fn set_links_of(stage: &Stage, leader: ServerName, faults: &LinkFaults) {
    for follower in (0..stage.group.n()).filter(|&i| i != leader.index) {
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
        let (a, write) = (stage.clerk("clerk A"), Write::Append("a"));
        stage.plain_retry(&a);
        let leader = stage.leader();
        stage.write_quietly(&a, Write::Put("-"), "other");
        set_links_of(&stage, leader, &LinkFaults { cut_replies: true, ..LinkFaults::default() });
        let (began, pending) = (run_time(), Pending::begin(&a, write, "key2"));
        labrt::sleep(Duration::from_millis(250));
        stage.group.shutdown_server(leader.index);

        let (what, name) = (write.on("key2"), short(leader));
        let text = format!("clerk A calls {what}, while {name} is the leader");
        stage.tell(began, &[&a.node(), &leader], text);
        let text = format!("{name} is shut down before any follower's acknowledgement reaches it");
        stage.tell(run_time(), &[&leader], text);
        let hints = Hints::of_retry(stage.join_retry(pending), UNEXECUTED);
        stage.expect("key2", "a", &what, hints);
        stage.finish();
    });
}

/// The network duplicates a request while the leader waits for slow followers. Catches: checking
/// for duplicates only in the RPC handler, even on a Raft whose new leaders commit an empty entry.
#[test]
fn two_copies_arrive_together_kv3a() {
    lab_test!(|| {
        let mut stage = Stage::new("Test: two copies at one leader (3A)");
        let (a, write) = (stage.clerk("clerk A"), Write::Append("a"));
        stage.plain_retry(&a);
        let leader = stage.leader();
        let latency = Duration::from_millis(40);
        set_links_of(&stage, leader, &LinkFaults { latency, ..LinkFaults::default() });
        let (what, pending) = (write.on("key2"), Pending::begin(&a, write, "key2"));
        if let Some(first) = pending.first_copy_to(leader) {
            let text = format!("clerk A sends {what} to the leader {}", short(leader));
            stage.tell(first.at, &[&a.node(), &leader], text + ", whose followers are slow");
            stage.tell(run_time(), &[&leader], "the network delivers a second copy of the request");
            a.deliver_again(&first, leader);
        }
        pending.join(&mut stage);
        stage.expect("key2", "a", &what, Hints::if_twice(UNEXECUTED));
        stage.finish();
    });
}

/// Copies of a clerk's earlier requests arrive after its later ones: right away, after many more
/// writes and a minute, and after a restart. Catches: request numbers that are compared only for
/// equality, a table entry that an old request can roll back, a table that forgets requests, and
/// old requests that only the RPC handler filters out, from what it has seen since its start.
#[test]
fn a_late_copy_is_ignored_kv3a() {
    const WRITES: usize = 150;
    lab_test!(|| {
        let mut stage = Stage::new("Test: late copies (3A)");
        let a = stage.clerk("clerk A");
        stage.plain_retry(&a);
        let began = run_time();
        let result = a.clerk.get_until(labrt::now() + ANSWER_TIME, "key2");
        stage.answer(&a, "Get(key2)", began..run_time(), result);
        let mut late = Vec::from_iter(a.sent_since(began).pop().map(|it| ("Get(key2)".into(), it)));
        for write in [Write::Append("a"), Write::Append("b")] {
            late.extend(stage.write(&a, write, "key2").map(|copy| (write.on("key2"), copy)));
        }
        let appended_at = run_time();
        stage.expect("key2", "ab", "two Appends", Hints::default());
        let deliver_all = |stage: &mut Stage, hint| {
            for (what, copy) in &late {
                let leader = stage.leader();
                let text = format!("a delayed copy of {what} reaches the leader {}", short(leader));
                stage.tell(run_time(), &[&leader], text);
                a.deliver_again(copy, leader);
                let what = format!("a late copy of {what}");
                stage.expect("key2", "ab", &what, Hints::if_twice(hint));
            }
        };
        deliver_all(
            &mut stage,
            "a retry of the latest write was recognised: what do older requests do?",
        );

        stage.next_scenario();
        stage.tell(appended_at, &[&a.node()], "clerk A has appended \"a\" and \"b\" to key2");
        (0..WRITES).for_each(|_| stage.write_quietly(&a, Write::Put("-"), "other"));
        let idle = Duration::from_secs(if labrt::is_simulated() { 65 } else { 1 });
        labrt::sleep(idle);
        // A server may clean up its table only when it executes a write.
        stage.write_quietly(&stage.reader.clone(), Write::Put("-"), "other");
        let text = format!("clerk A has made {WRITES} more writes, and none for {idle:?}");
        stage.tell(run_time(), &[&a.node()], text);
        deliver_all(
            &mut stage,
            "the same copy was recognised earlier: what have the servers forgotten?",
        );

        stage.next_scenario();
        stage.tell(appended_at, &[&a.node()], "clerk A has appended \"a\" and \"b\" to key2");
        let leader = stage.leader();
        stage.tell(run_time(), &[&leader], "all servers restart");
        stage.group.shutdown();
        stage.group.start_servers();
        deliver_all(
            &mut stage,
            "the same copy was recognised before the restart: is that decided in `do_op`?",
        );
        stage.finish();
    });
}

/// Many other clerks write before the retry arrives. Catches: a table that keeps only the latest
/// clerks or requests.
#[test]
fn a_retry_arrives_after_many_other_writes_kv3a() {
    const CLERKS: usize = 150;
    lab_test!(|| {
        let mut stage = Stage::new("Test: a retry after many other writes (3A)");
        let a = stage.clerk("clerk A");
        stage.plain_retry(&a);
        let hint = "a prompt retry was recognised: does the state machine forget clerks?";
        stage.retry(&a, Write::Append, "key2", hint, |stage, leader| {
            for _ in 0..CLERKS {
                stage.write_quietly(&stage.clerk("another clerk"), Write::Put("-"), "other");
            }
            stage.tell(run_time(), &[&leader], format!("{CLERKS} other clerks have written"));
        });
        stage.finish();
    });
}
