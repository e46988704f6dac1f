//! Tests of the failure reports of the *witness*, the checker that watches every lab test: their
//! hints, and their *stories*, which list the events that led to the failure.
//!
//! These runs fail on purpose, although the service is correct: a scenario stops a controller for
//! good, destroys the disks of a group, or hands the witness answers that are made up. Reports call
//! the fixture's own controller "controller 1", and the first one of a scenario "controller 2".
//!
//! Each test lists phrases that its report must contain in order. In these, `G1` is group 1, `G1.S`
//! begins the name of one of its servers, and "out of budget" marks a shortened story.

mod judging;
mod scenarios;

use std::time::Duration;

use kvapi::{Clerk as _, Get, GetArgs, Version};
use shardkv::{Change, Gid, ShardClerk, ShardId};
use tester::fatal;
use tester::safety::Findings;
use tester::timeline::run_time;

use crate::harness::{FIRST_GID, Fixture, Network, Setup, group_entry_as};
use crate::proxy::{Proxy, STORE_SERVER};
use crate::witness::WatchedClerk;
use crate::witness::facts::{Facts, Function};
use crate::witness::stuck::explain_stuck_call;
use judging::{Scenario, assert_in_order, first_report, replayed_report};
use scenarios::{
    PAUSE, abandon_a_join, fail_with_stale_read, made_up_write, move_all_shards_to,
    move_shards_through_two_groups,
};

/// The first group that joins in a scenario.
const JOINING_GID: u64 = 2;

// ---- calls that do not return ----

/// The clerk retries for a minute, which is more than a report can trace. It shows the move anyway.
#[test]
fn a_clerk_that_waits_for_a_frozen_shard_tells_of_the_move() {
    let scenario: Scenario = |fixture| {
        let clerk = fixture.make_clerk();
        let frozen_key = abandon_a_join(fixture);
        let _ = fixture.kv.get(&clerk, &frozen_key);
    };

    let phrases = [
        "a reachable owner serves its shard",
        "hint: the move has begun but never ended",
        "out of budget: the log covers only",
        "controller 2 begins a change in which",
        "controller 2 sends G1.S",
        "FreezeShard",
        "clerk 0 calls Get(",
        "Err(WrongGroup)",
        "the log ends here",
        "has still not returned; it last sent Get to G1.S",
        "its requests since",
    ];
    assert_in_order(&first_report("frozen_shard", scenario), &phrases);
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
        fixture.wipe_group(JOINING_GID);
        let _ = fixture.kv.get(&fixture.make_clerk(), &key);
    });

    let phrases =
        ["controller 2 begins a change", "only controller 1 is at work, in init_controller"];
    assert_in_order(&report, &phrases);
}

/// A controller last called a group long ago, but has just heard from the store. The report must
/// not suggest that it is still waiting for that group.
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

/// A clerk calls a group that has left for 10 s, and reads the store only then. The test sends the
/// requests in its place.
#[test]
fn a_query_after_the_last_request_does_not_excuse_a_clerk() {
    const ATTEMPTS: u32 = 10;

    let report = first_report("late_query", |fixture| {
        move_all_shards_to(fixture, fixture.new_gid());
        let proxy = Proxy::new(&fixture.cluster().make_client());
        let args = GetArgs { key: "k".to_owned() };
        let called_at = run_time();
        for _ in 0..ATTEMPTS {
            labrt::sleep(PAUSE);
            proxy.connect()("server-1-0").call::<Get>(&args).unwrap_err();
        }
        proxy.connect()(&STORE_SERVER.to_string()).call::<Get>(&args).unwrap();

        let function = Function::Clerk { method: "Get", key: args.key };
        let finding = fixture.witness.with_facts(|facts| {
            explain_stuck_call(facts, &function, &proxy, called_at, ATTEMPTS * PAUSE)
        });
        Findings::of_run().fail(finding)
    });
    let phrases =
        ["only after its last request", "hint: ", "after silence?", "10 to groups, 1 to the store"];
    assert_in_order(&report, &phrases);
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

    let phrases = [
        "controller 2 begins the change to configuration 2",
        "FreezeShard",
        "controller 1 calls init_config",
        "an observation",
    ];
    assert_in_order(&report, &phrases);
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

    let phrases = [
        "hint: two changes wanted this number",
        "controller 2 calls change_config_to",
        "controller 1 begins a different change",
        "controller 1 sends store Get",
        "controller 1 sends store Put",
        "another configuration 2 becomes current",
    ];
    assert_in_order(&report, &phrases);
}

// ---- wrong answers of clerks ----

/// The story of a rejected Put that has taken effect begins with its call. To fake such a Put, a
/// clerk that the witness does not watch writes the same value first.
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

    let phrases = [
        "no reply or ErrWrongLeader",
        "calls Put(k, version 0)",
        "ErrVersion after a reply from G1",
        "G1 answers",
        "version 1",
    ];
    assert_in_order(&report, &phrases);
}

/// A shard goes from group 1 through group 2 to group 3, and then a Get misses a write. The answers
/// are made up, because a correct group serves no shard that it has given up.
#[test]
fn a_story_follows_a_shard_through_every_move_and_blames_only_a_former_owner() {
    const LAST_GID: u64 = 3;

    // The first owner misses a write of the last one, so it should not have answered at all.
    let report = first_report("route_to_1", |fixture| {
        move_shards_through_two_groups(fixture);
        fail_with_stale_read(fixture, made_up_write(LAST_GID), FIRST_GID);
    });
    let phrases = [
        "from G1 to G2 in configuration",
        "then to G3 in configuration",
        "a former owner accepts nothing",
        "from G1 to G2",
        "G3 becomes the owner",
        "G3 has accepted",
        "G1 answers",
    ];
    assert_in_order(&report, &phrases);

    // The last owner misses a write of the first one, so the write was lost on the way.
    let report = first_report("route_to_3", |fixture| {
        let write = made_up_write(FIRST_GID);
        move_shards_through_two_groups(fixture);
        fail_with_stale_read(fixture, write, LAST_GID);
    });
    let phrases = [
        "from G1 to G2 in configuration",
        "then to G3 in configuration",
        "a shard arrives whole",
        "G1 has accepted",
        "G2 becomes the owner",
        "G3 owns shard",
        "G3 answers",
    ];
    assert_in_order(&report, &phrases);
}

/// The new owner of a shard goes back to an older version, as after a repeated install.
#[test]
fn a_write_that_a_new_owner_loses_points_to_the_install() {
    let report = first_report("reinstalled", |fixture| {
        move_all_shards_to(fixture, JOINING_GID);
        fail_with_stale_read(fixture, made_up_write(JOINING_GID), JOINING_GID);
    });
    assert_in_order(&report, &["a group keeps its writes", "hint: can a repeated InstallShard"]);
}

// ---- the times of steps ----

/// A test may notice a write or the return of a change much later. Its steps get the real times.
#[test]
fn a_step_has_the_time_of_its_event() {
    tester::lab_test!(|| {
        let fixture = Fixture::new("Test: the times of steps");
        let clerk = fixture.make_clerk();
        fixture.start_group(JOINING_GID);

        let before_put = run_time();
        clerk.put("k", "v", Version::ZERO).unwrap();
        let during_put = before_put..=run_time();
        labrt::sleep(PAUSE);
        clerk.get("k").unwrap();

        let before_join = run_time();
        assert_eq!(fixture.controller.join(JOINING_GID), Change::Done);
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

/// The same check for many more runs and moments.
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
