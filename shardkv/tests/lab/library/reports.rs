//! Tests of the failure reports of the *witness*, the checker that watches every lab test: their
//! hints, and their *stories*, which list the events that led to the failure.
//!
//! These runs fail on purpose, although the service is correct: a scenario stops a controller for
//! good, destroys the disks of a group, or hands the witness answers that are made up. Reports call
//! the fixture's own controller "controller 1", and the first one of a scenario "controller 2".

use std::time::Duration;

use kvapi::{Clerk, Version};
use runner::{Judgement, Mode};
use shardkv::{Change, Gid, ShardClerk, ShardId};
use tester::{Findings, ServerName, TestOptions, fatal, run_time};

use super::internals::first_shard_of;
use crate::dataset::keys_in_shard;
use crate::harness::{Fixture, Network, Setup, group_entry_as};
use crate::proxy::{Proxy, STORE_SERVER};
use crate::witness::WatchedClerk;
use crate::witness::facts::{Facts, Function};
use crate::witness::keys::{Content, Observation, Violation};
use crate::witness::stuck::explain_stuck_call;
use crate::witness::wrong_answers::explain_violation;

/// What happens in a run, which begins with all shards in group 1.
type Scenario = fn(&Fixture);

/// Runs a scenario under a fixed seed, as if it were a lab test with this name.
fn judge(name: &str, mode: Mode, scenario: Scenario) -> Judgement {
    let mut settings = runner::Settings::default();
    settings.seed = Some(1);
    settings.mode = mode;

    let test = runner::TestId::new(name, "shardkv");
    let body = move || scenario(&Fixture::new("Test: a report"));
    runner::judge(&test, &TestOptions::default(), &settings, body)
}

/// The report and the story that a failing scenario gets at once. Producing them has a budget, so
/// the story of a long run is made only from the end of its trace.
fn first_report(name: &str, scenario: Scenario) -> String {
    let failure = judge(name, Mode::Once, scenario).failures.remove(0);
    [failure.report, failure.story].concat().join("\n")
}

/// The report of a replay, which has no such budget.
fn replayed_report(name: &str, scenario: Scenario) -> String {
    judge(name, Mode::Replay { expect: None }, scenario).text
}

/// Checks that the report contains these phrases in this order.
#[track_caller]
fn assert_in_order(report: &str, phrases: &[&str]) {
    let mut rest = report;
    for phrase in phrases {
        let Some((_, after)) = rest.split_once(phrase) else {
            panic!("{phrase:?} is missing or misplaced in\n{report}");
        };
        rest = after;
    }
}

/// Lets a second controller begin to move half of the shards to group 2, and holds back its calls
/// from its first InstallShard on. Returns a key of the first shard that moves, which stays frozen.
fn abandon_a_join(fixture: &Fixture) -> String {
    /// Enough for an election, or for the controller to reach its held call.
    const SETTLE_TIME: Duration = Duration::from_secs(2);

    let gid = fixture.new_gid();
    let controller = fixture.make_controller();
    fixture.start_group(gid);
    let config = fixture.controller.config_after_join(gid);
    let frozen_shard = first_shard_of(&config, gid);
    labrt::sleep(SETTLE_TIME);

    // The first call to the new leader only checks that the group is there.
    let new_leader = fixture.group(gid).server_name(fixture.leader(gid));
    controller.proxy.close_after(1, vec![new_leader]);
    tester::spawn(move || controller.change_config_to(&config));
    labrt::sleep(SETTLE_TIME);
    keys_in_shard("k", frozen_shard.get()).next().unwrap()
}

/// Moves all shards to a new group, and removes the groups that had them.
fn move_all_shards_to(fixture: &Fixture, gid: u64) {
    let old_gids: Vec<u64> = fixture.config().groups().keys().map(|gid| gid.get()).collect();
    fixture.add_groups(&[gid]);
    fixture.remove_groups(&old_gids);
}

// ---- calls that do not return ----

/// The clerk retries for a minute, so the first report has only the end of the trace. The
/// controller's last call is then missing from the story, and only a replay shows it.
#[test]
fn a_clerk_that_waits_for_a_frozen_shard_tells_of_the_move() {
    let scenario: Scenario = |fixture| {
        let clerk = fixture.make_clerk();
        let frozen_key = abandon_a_join(fixture);
        let _ = fixture.kv.get(&clerk, &frozen_key);
    };

    let report = first_report("frozen_shard", scenario);
    let steps = ["out of budget: ", "controller 2 begins a change in which", "clerk 0 calls Get("];
    assert_in_order(&report, &steps);
    assert!(!report.contains("becomes leader"), "the election was long before:\n{report}");

    let steps = [
        "a reachable owner serves its shard",
        "hint: the move has begun but never ended",
        "controller 2 begins a change in which",
        "controller 2 sends G1.S",
        "FreezeShard",
        "clerk 0 calls Get(",
        "has still not returned; it last sent Get to G1.S",
    ];
    assert_in_order(&replayed_report("frozen_shard", scenario), &steps);
}

/// A group accepts writes to its new shards, and then forgets them. The move has evidently worked,
/// so the story leaves it out.
#[test]
#[ignore = "endurance"]
fn an_owner_that_has_served_a_shard_is_not_blamed_for_its_move() {
    const HINT: &str = "hint: the group has served this shard";

    let scenario: Scenario = |fixture| {
        let gid = fixture.new_gid();
        let clerk = fixture.make_clerk();
        fixture.add_groups(&[gid]);
        let dataset = fixture.write_dataset(&clerk);
        fixture.wipe_group(gid);
        fixture.check_dataset(&clerk, &dataset);
    };
    assert_in_order(&first_report("forgotten_shard", scenario), &[HINT, "out of budget: "]);

    let report = replayed_report("forgotten_shard", scenario);
    assert_in_order(&report, &[HINT, "for the last time"]);
    assert!(!report.contains("a change in which"), "{report}");
}

/// A shard is missing after a move that two controllers have worked on. The story names both.
#[test]
#[ignore = "endurance"]
fn a_change_that_another_controller_has_ended_names_that_one() {
    let report = first_report("publisher", |fixture| {
        let key = abandon_a_join(fixture);
        fixture.controller.init_controller().unwrap();
        fixture.wipe_group(2);
        let _ = fixture.kv.get(&fixture.make_clerk(), &key);
    });

    let steps =
        ["controller 2 begins a change", "only controller 1 is at work, in init_controller"];
    assert_in_order(&report, &steps);
}

/// The controller's last call to a group is old, and its last reply from the store is new.
#[test]
fn a_controller_that_is_stuck_at_the_store_is_not_said_to_wait_for_a_group() {
    const WAITED: Duration = Duration::from_secs(10);

    let report = first_report("stuck_at_the_store", |fixture| {
        fixture.add_groups(&[fixture.new_gid()]);
        labrt::sleep(WAITED);
        fixture.controller.query().unwrap();

        let function = Function::ChangeConfigTo { num: 2 };
        let proxy = &fixture.controller.proxy;
        let finding =
            explain_stuck_call(&Facts::default(), &function, proxy, Duration::ZERO, WAITED);
        Findings::of_run().fail(finding)
    });
    assert_in_order(&report, &["has not returned for 10 s; since ", "has called only the store"]);
}

/// Group 2 runs on servers that traces call G7. The story must connect the two names, and must not
/// claim that the new owner never got a request.
#[test]
#[ignore = "endurance"]
fn a_group_with_the_servers_of_another_number_is_said_to_have_them() {
    const GID: Gid = Gid::new(2);
    const SERVER_GROUP: u64 = 7;

    let report = first_report("other_servers", |fixture| {
        fixture.start_group_as(SERVER_GROUP, GID);
        let mut config = fixture.config();
        config.join_balance(group_entry_as(SERVER_GROUP, GID)).unwrap();
        assert_eq!(fixture.controller.change_config_to(&config), Ok(Change::Done));

        // The group loses its disks, so a Get of one of its keys hangs.
        let mut keys = (0..).map(|number| format!("k{number}"));
        let key = keys.find(|key| config.gid_of(ShardId::of_key(key)) == GID).unwrap();
        fixture.cluster().exit_group(SERVER_GROUP);
        fixture.start_group_as(SERVER_GROUP, GID);
        let _ = fixture.kv.get(&fixture.make_clerk(), &key);
    });

    assert_in_order(&report, &["G2 owns shard", "its servers are those named G7"]);
    assert!(!report.contains("is sent no request"), "{report}");
}

// ---- wrong results of controllers ----

/// A test fails just after one controller's function has returned, while another one's change is
/// unfinished. The story has both.
#[test]
fn a_check_after_a_controllers_call_tells_of_it_and_of_the_unfinished_change() {
    let report = first_report("after_a_call", |fixture| {
        abandon_a_join(fixture);
        let _ = fixture.controller.init_config(&fixture.config());
        fixture.witness.fail("a rule", "an observation".to_owned());
    });

    let steps = [
        "controller 2 begins the change to configuration 2",
        "FreezeShard",
        "controller 1 calls init_config",
        "an observation",
    ];
    assert_in_order(&report, &steps);
}

/// The witness is told that a change has returned `Done`, although another one has got its number.
#[test]
fn a_false_done_is_told_with_the_controller_that_has_returned_it() {
    const LOSING_GID: u64 = 9;

    let report = first_report("false_done", |fixture| {
        let loser = fixture.make_controller();
        let called_at = run_time();
        let losing_config = loser.config_after_join(LOSING_GID);
        fixture.add_groups(&[fixture.new_gid()]);

        fixture.witness.check_done(&losing_config, &loser.proxy, called_at);
        fatal!("the end");
    });

    let steps = ["controller 2 calls change_config_to", "another configuration 2 becomes current"];
    assert_in_order(&report, &steps);
}

// ---- wrong answers of clerks ----

/// The witness does not see the first of two equal Puts, so it attributes the value to the second,
/// which is rejected.
#[test]
fn a_rejected_put_whose_value_shows_is_told_from_its_call() {
    let report = first_report("rejected_put", |fixture| {
        let new_proxy = || Proxy::new(&fixture.cluster().make_client());
        let unwatched = ShardClerk::new(new_proxy().connect(), &STORE_SERVER.to_string());
        unwatched.put("k", "v", Version::ZERO).unwrap();

        let watched = WatchedClerk::new(&fixture.witness, new_proxy());
        watched.put("k", "v", Version::ZERO).unwrap_err();
        watched.get("k").unwrap();
        fatal!("the end");
    });

    let steps =
        ["calls Put(k, version 0)", "ErrVersion after a reply from G1", "G1 answers", "version 1"];
    assert_in_order(&report, &steps);
}

/// Keeps two events apart, so that their order in a story is certain.
const PAUSE: Duration = Duration::from_secs(1);

/// A shard goes from group 1 through group 2 to group 3, and then a Get misses a write. The answers
/// are made up, because a correct group serves no shard that it has given up.
#[test]
fn a_story_follows_a_shard_through_every_move_and_blames_only_a_former_owner() {
    const ROUTE: [&str; 2] = ["from G1 to G2 in configuration", "then to G3 in configuration"];

    // The first owner misses a write of the last one.
    let report = first_report("route_to_1", |fixture| {
        move_shards_through_two_groups(fixture);
        fail_with_stale_read(fixture, made_up_write(3), 1);
    });
    let blame = ["a former owner accepts nothing", "from G1 to G2", "G3 becomes the owner"];
    assert_in_order(&report, &[&ROUTE[..], &blame, &["G3 accepts", "G1 answers"]].concat());

    // The last owner misses a write of the first one.
    let report = first_report("route_to_3", |fixture| {
        let write = made_up_write(1);
        move_shards_through_two_groups(fixture);
        fail_with_stale_read(fixture, write, 3);
    });
    let blame = ["a shard arrives whole", "G1 accepts", "G2 becomes the owner", "G3 owns shard"];
    assert_in_order(&report, &[&ROUTE[..], &blame, &["G3 answers"]].concat());
}

fn move_shards_through_two_groups(fixture: &Fixture) {
    for gid in fixture.new_gids(2) {
        labrt::sleep(PAUSE);
        move_all_shards_to(fixture, gid);
    }
    labrt::sleep(PAUSE);
}

/// The answer with which group `gid` would accept a Put at this moment.
fn made_up_write(gid: u64) -> Observation {
    Observation {
        content: Content::new(5, "new"),
        is_write: true,
        server: Some(ServerName::new(gid, 0)),
        ignored_error: None,
        client: 0,
        called_at: run_time(),
        returned_at: run_time(),
    }
}

/// Fails the run as if group `reader_gid` had answered a later Get with the version before `write`.
fn fail_with_stale_read(fixture: &Fixture, write: Observation, reader_gid: u64) {
    labrt::sleep(PAUSE);
    let content = Content::new(write.content.version - 1, "old");
    let read = Observation { content, is_write: false, ..made_up_write(reader_gid) };

    let violation = Violation::Contradiction { earlier: write, later: read };
    let finding = fixture.witness.with_facts(|facts| explain_violation(facts, "k", violation));
    Findings::of_run().fail(finding)
}

// ---- the times of steps ----

/// A test may notice a write or the return of a change much later. Its steps get the real times.
#[test]
fn a_step_has_the_time_of_its_event() {
    tester::lab_test!(|| {
        let fixture = Fixture::new("Test: the times of steps");
        let clerk = fixture.make_clerk();
        fixture.start_group(2);

        let before_put = run_time();
        clerk.put("k", "v", Version::ZERO).unwrap();
        let during_put = before_put..=run_time();
        labrt::sleep(PAUSE);
        clerk.get("k").unwrap();

        let before_join = run_time();
        assert_eq!(fixture.controller.join(2), Change::Done);
        let during_join = before_join..=run_time();
        labrt::sleep(PAUSE);

        assert!(during_put.contains(&fixture.witness.written_at("k")));
        assert!(during_join.contains(&fixture.witness.controller_returned_at()));
        fixture.finish();
    });
}

// ---- correct runs ----

/// Interrupts a correct run at random moments, and checks the story that a failure there would get.
#[test]
fn a_correct_run_is_never_accused() {
    const SEEDS: u64 = 1;
    const MOMENTS: usize = 2;
    runner::audit_stories(SEEDS, MOMENTS, moving_shards);
}

#[test]
#[ignore = "endurance"]
fn many_correct_runs_are_never_accused() {
    const SEEDS: u64 = 10;
    const MOMENTS: usize = 10;
    runner::audit_stories(SEEDS, MOMENTS, moving_shards);
}

/// Shards move over an unreliable network, and each owner first restarts from its snapshots.
fn moving_shards() {
    /// Small enough for the dataset to cause snapshots.
    const MAX_RAFT_STATE: usize = 1000;

    tester::lab_test!(|| {
        let max_raft_state = Some(MAX_RAFT_STATE);
        let setup = Setup { network: Network::Unreliable, max_raft_state, ..Setup::default() };
        let fixture = Fixture::with_setup("Test: stories", setup);
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);

        for next_gid in fixture.new_gids(2) {
            let owner = fixture.group(next_gid - 1);
            owner.shutdown();
            owner.start_servers();
            fixture.check_dataset(&clerk, &dataset);
            move_all_shards_to(&fixture, next_gid);
        }
        fixture.finish();
    });
}
