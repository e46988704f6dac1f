//! Tests of the witness's failure reports: their hints, and their *stories*, which list the events
//! that led to the failure. These runs fail on purpose, although the service is correct: the test
//! stops a controller for good, or destroys the disks of a group.

use std::time::Duration;

use kvapi::{Clerk, Version};
use shardkv::{Gid, ShardClerk, ShardId};
use tester::{Findings, TestOptions, run_time};

use crate::harness::{Sharded, group};
use crate::line::{Line, STORE_SERVER};
use crate::witness::WatchedClerk;
use crate::witness::facts::{Facts, Work};
use crate::witness::keys::{Content, Seen};

fn judge(
    name: &str,
    mode: runner::Mode,
    body: impl Fn(&Sharded) + Send + Sync + 'static,
) -> runner::Judgement {
    let mut settings = runner::Settings::default();
    (settings.seed, settings.mode) = (Some(1), mode);
    let (test, options) = (runner::TestId::new(name, "shardkv"), TestOptions::default());
    let body = move || body(&Sharded::new("Test: a report", true, None));
    runner::judge(&test, &options, &settings, body)
}

/// The report and the story of a run that fails.
fn failure(name: &str, body: impl Fn(&Sharded) + Send + Sync + 'static) -> String {
    let failed = judge(name, runner::Mode::Once, body).failures.remove(0);
    [failed.report, failed.story].concat().join("\n")
}

#[track_caller]
fn assert_in_order(report: &str, parts: &[&str]) {
    let mut rest = report;
    for part in parts {
        let found = rest.split_once(part);
        rest = found.unwrap_or_else(|| panic!("{part:?} is missing or misplaced in\n{report}")).1;
    }
}

/// Lets a second controller begin to move half of the shards to group 2, and holds back its calls
/// from its first InstallShard on. Returns a key of the first shard that moves.
fn stop_a_join(s: &Sharded) -> String {
    let (gid, (controller, _)) = (s.new_gid(), s.controller());
    s.start_group(gid);
    let mut config = s.sck.query().unwrap();
    config.join_balance(group(gid)).unwrap();
    let shard = config.shards().iter().position(|owner| *owner == Gid::new(gid)).unwrap();
    labrt::sleep(Duration::from_secs(2));
    // The first call to the new leader only checks that the group is there.
    controller.line.count(vec![s.kv.cluster().group(gid).server_name(s.leader(gid))], Some(1));
    tester::spawn(move || controller.change_config_to(&config));
    labrt::sleep(Duration::from_secs(2));
    (0..).map(|nth| format!("k{nth}")).find(|key| ShardId::of_key(key).get() == shard).unwrap()
}

/// The clerk retries for a minute, so the budget for producing a report is only enough for the end
/// of the trace. The controller's last call is then missing from the story, and only a replay shows
/// it.
#[test]
fn a_clerk_that_waits_for_a_frozen_shard_tells_of_the_move() {
    let body = |s: &Sharded| drop(s.kv.get(&s.kv.make_clerk(), &stop_a_join(s)));
    let report = failure("frozen_shard", body);
    let steps = ["out of budget: ", "controller 2 begins a change in which", "clerk 0 calls Get("];
    assert_in_order(&report, &steps);
    assert!(!report.contains("becomes leader"), "the election was long before:\n{report}");

    let report = judge("frozen_shard", runner::Mode::Replay { expect: None }, body).text;
    let steps = [
        "a reachable owner serves its shard",
        "hint: the move has begun but never ended",
        "controller 2 begins a change in which",
        "controller 2 sends G1.S",
        "FreezeShard",
        "clerk 0 calls Get(",
        "has still not returned; it last sent Get to G1.S",
    ];
    assert_in_order(&report, &steps);
}

#[test]
#[ignore = "endurance"]
fn an_owner_that_has_served_a_shard_is_not_blamed_for_its_move() {
    let body = |s: &Sharded| {
        let (gid, clerk) = (s.new_gid(), s.kv.make_clerk());
        assert!(s.join_groups(&s.sck, &[gid]));
        let spread = s.spread_puts(&clerk);
        s.kv.cluster().exit_group(gid);
        s.start_group(gid);
        s.check_all(&clerk, &spread);
    };
    // The run is too long for a story within the budget of a report, so the story needs a replay.
    let hint = "hint: the group has served this shard";
    assert_in_order(&failure("forgotten_shard", body), &[hint, "out of budget: "]);
    let report = judge("forgotten_shard", runner::Mode::Replay { expect: None }, body).text;
    assert_in_order(&report, &[hint, "for the last time"]);
    assert!(!report.contains("a change in which"), "{report}");
}

#[test]
fn a_check_after_a_controllers_call_tells_of_it_and_of_the_unfinished_change() {
    let report = failure("after_a_call", |s| {
        stop_a_join(s);
        let _ = s.sck.init_config(&s.sck.query().unwrap());
        s.witness.fail("a rule", "an observation".to_owned());
    });
    let steps = [
        "controller 2 begins the change to configuration 2",
        "FreezeShard",
        "controller 1 calls init_config",
        "an observation",
    ];
    assert_in_order(&report, &steps);
}

#[test]
#[ignore = "endurance"]
fn a_change_that_another_controller_has_ended_names_that_one() {
    let report = failure("publisher", |s| {
        let key = stop_a_join(s);
        s.sck.init_controller().unwrap();
        s.kv.cluster().exit_group(2);
        s.start_group(2);
        drop(s.kv.get(&s.kv.make_clerk(), &key));
    });
    let steps =
        ["controller 2 begins a change", "only controller 1 is at work, in init_controller"];
    assert_in_order(&report, &steps);
}

#[test]
fn a_rejected_put_whose_value_shows_is_told_from_its_call() {
    let report = failure("rejected_put", |s| {
        let line = || Line::new(&s.kv.cluster().make_client());
        // The witness does not see this Put, so it attributes the value to the next one.
        let unseen = ShardClerk::new(line().connect(), &STORE_SERVER.to_string());
        unseen.put("k", "v", Version::new(0)).unwrap();
        let clerk = WatchedClerk::new(&s.witness, line());
        clerk.put("k", "v", Version::new(0)).unwrap_err();
        clerk.get("k").unwrap();
        tester::fatal!("the end");
    });
    let steps =
        ["calls Put(k, version 0)", "ErrVersion after a reply from G1", "G1 answers", "version 1"];
    assert_in_order(&report, &steps);
}

#[test]
fn a_false_done_is_told_with_the_controller_that_has_returned_it() {
    let report = failure("false_done", |s| {
        let ((loser, _), called) = (s.controller(), run_time());
        let mut own = loser.query().unwrap();
        own.join_balance(group(9)).unwrap();
        assert!(s.join_groups(&s.sck, &[s.new_gid()]));
        s.witness.check_done(&own, &loser.line, called);
        tester::fatal!("the end");
    });
    let steps = ["controller 2 calls change_config_to", "another configuration 2 becomes current"];
    assert_in_order(&report, &steps);
}

#[test]
fn a_controller_that_is_stuck_at_the_store_is_not_said_to_wait_for_a_group() {
    let report = failure("stuck_at_the_store", |s| {
        assert!(s.join_groups(&s.sck, &[s.new_gid()]));
        let waited = Duration::from_secs(10);
        labrt::sleep(waited);
        s.sck.query().unwrap();
        let finding = Facts::default().stuck(&Work::Change(2), &s.sck.line, Duration::ZERO, waited);
        Findings::of_run().fail(finding)
    });
    assert_in_order(&report, &["has not returned for 10 s; since ", "has called only the store"]);
}

#[test]
#[ignore = "endurance"]
fn a_group_with_the_servers_of_another_number_is_said_to_have_them() {
    let report = failure("other_servers", |s| {
        s.start_group_as(7, Gid::new(2));
        let mut config = s.sck.query().unwrap();
        let names = group(7).into_values().next().unwrap();
        config.join_balance([(Gid::new(2), names)].into()).unwrap();
        assert_eq!(s.sck.change_config_to(&config), Ok(shardkv::Change::Done));
        let mut keys = (0..).map(|nth| format!("k{nth}"));
        let key = keys.find(|key| config.gid_of(ShardId::of_key(key)).get() == 2).unwrap();
        s.kv.cluster().exit_group(7);
        s.start_group_as(7, Gid::new(2));
        drop(s.kv.get(&s.kv.make_clerk(), &key));
    });
    assert_in_order(&report, &["G2 owns shard", "its servers are those named G7"]);
    assert!(!report.contains("is sent no request"), "{report}");
}

/// Moves all shards from group 1 to each of these groups in turn. `meanwhile` precedes each move.
fn move_along(s: &Sharded, gids: [u64; 2], meanwhile: impl Fn(usize)) {
    for (nth, gid) in gids.into_iter().enumerate() {
        meanwhile(nth);
        let before = s.sck.query().unwrap().groups().keys().map(|it| it.get()).collect::<Vec<_>>();
        assert!(s.join_groups(&s.sck, &[gid]));
        assert!(s.leave_groups(&s.sck, &before));
    }
}

/// The answers are made up, because a correct group serves no shard that it has given up.
#[test]
fn a_story_follows_a_shard_through_every_move_and_blames_only_a_former_owner() {
    let report = |reader: u64| {
        failure(&format!("route_to_{reader}"), move |s| {
            let seen = |group, version, is_write| Seen {
                content: Content::new(version, &version.to_string()),
                is_write,
                server: Some(tester::ServerName::new(group, 0)),
                overruled: None,
                client: 0,
                called: run_time(),
                returned: run_time(),
            };
            let first = seen(1, 5, true);
            move_along(s, [s.new_gid(), s.new_gid()], |_| labrt::sleep(Duration::from_secs(1)));
            labrt::sleep(Duration::from_secs(1));
            let before = if reader == 1 { seen(3, 5, true) } else { first };
            labrt::sleep(Duration::from_secs(1));
            let now = seen(reader, 4, false);
            Findings::of_run().fail(s.witness.with_facts(|it| it.contradiction("k", before, now)))
        })
    };
    let route = ["from G1 to G2 in configuration", "then to G3 in configuration"];
    let former = ["a former owner accepts nothing", "from G1 to G2", "G3 becomes the owner"];
    assert_in_order(&report(1), &[&route[..], &former, &["G3 accepts", "G1 answers"]].concat());
    let whole = ["a shard arrives whole", "G1 accepts", "G2 becomes the owner", "G3 owns shard"];
    assert_in_order(&report(3), &[&route[..], &whole, &["G3 answers"]].concat());
}

/// A clerk writes while shards move over an unreliable network, and a group restarts.
fn moving_shards() {
    tester::lab_test!(|| {
        let s = Sharded::new("Test: stories", false, Some(1000));
        let clerk = s.kv.make_clerk();
        let spread = s.spread_puts(&clerk);
        move_along(&s, [s.new_gid(), s.new_gid()], |nth| {
            let group = s.kv.cluster().group(nth as u64 + 1);
            group.shutdown();
            group.start_servers();
            s.check_all(&clerk, &spread);
        });
        s.finish();
    });
}

#[test]
fn a_correct_run_is_never_accused() {
    runner::audit_stories(1, 2, moving_shards);
}

#[test]
#[ignore = "endurance"]
fn many_correct_runs_are_never_accused() {
    runner::audit_stories(10, 10, moving_shards);
}
