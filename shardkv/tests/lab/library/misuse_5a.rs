//! Errors of controllers and groups for invalid calls.
//!
//! A controller distinguishes two kinds of unusable changes. One that is merely outdated returns
//! `Superseded`, and the caller computes it again. One that would lose data, however often it is
//! computed, returns an error. Neither may affect the configuration or the data.

use std::assert_matches;

use shardkv::{Change, ConfigError, ControllerError, Gid, Groups, SHARDS, ShardConfig, ShardId};
use tester::{assert_eq, lab_test};

use crate::harness::{FIRST_GID, Fixture, Setup, first_config, group_entry, group_entry_as};

/// The groups that join group 1, which begins with all shards.
const SECOND_GID: u64 = 2;
const THIRD_GID: u64 = 3;

/// An error that concerns all shards names this one.
const FIRST_SHARD: ShardId = ShardId::new(0).unwrap();

/// The first configuration must come first, give its shards to group 1, and be stored only once.
#[test]
fn first_configuration_5a() {
    lab_test!(|| {
        let title = "Test (5A): first configuration ...";
        let fixture = Fixture::without_groups(title, Setup::default());
        let controller = &fixture.controller;

        assert_eq!(controller.query(), Err(ControllerError::NotInitialised));
        assert_eq!(controller.init_controller(), Err(ControllerError::NotInitialised));

        let mut only_group_2 = ShardConfig::new();
        only_group_2.join_balance(group_entry(SECOND_GID)).unwrap();
        let misplaced = ControllerError::NotInFirstGroup(FIRST_SHARD);
        assert_eq!(controller.init_config(&only_group_2), Err(misplaced));

        assert_eq!(controller.init_config(&first_config()), Ok(()));
        assert_eq!(controller.init_config(&first_config()), Err(ControllerError::Initialised));
        fixture.finish();
    });
}

/// A change that is based on an old configuration has no effect. A change that would leave shards
/// without a group is rejected.
#[test]
fn changes_that_cannot_be_made_5a() {
    /// This group has no servers, so a controller that tried to let it join would never return.
    const UNSTARTED_GID: u64 = 9;

    lab_test!(|| {
        let fixture = Fixture::new("Test (5A): changes that cannot be made ...");
        let controller = &fixture.controller;
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);
        let stale = fixture.config();
        let second_gid = fixture.new_gid();
        fixture.add_groups(&[second_gid]);
        let current = fixture.config();

        // These configurations have numbers that are already used.
        let mut based_on_stale = stale.clone();
        based_on_stale.join_balance(group_entry(UNSTARTED_GID)).unwrap();
        assert_eq!(controller.change_config_to(&based_on_stale), Ok(Change::Superseded));
        assert_eq!(controller.change_config_to(&stale), Ok(Change::Superseded));
        assert_eq!(controller.change_config_to(&current), Ok(Change::Done), "it is made already");

        // This one has the right number, but no place for the data.
        let mut without_groups = current.clone();
        without_groups.leave_balance(&[Gid::FIRST, Gid::new(second_gid)]).unwrap();
        let homeless = ControllerError::Homeless(FIRST_SHARD);
        assert_eq!(controller.change_config_to(&without_groups), Err(homeless));

        assert_eq!(fixture.config(), current);
        fixture.check_dataset(&clerk, &dataset);
        fixture.finish();
    });
}

/// A shard moves only if the number of its owner changes, so a change is rejected if it gives a
/// group's number to other servers, or its servers another number. The list of servers may change
/// in part.
#[test]
fn a_group_keeps_its_servers_5a() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5A): a group keeps its servers ...");
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);
        fixture.add_groups(&[SECOND_GID]);
        fixture.start_group(THIRD_GID);
        let current = fixture.config();
        assert_eq!(
            current.shards().map(Gid::get),
            [2, 2, 2, 2, 2, 2, 1, 1, 1, 1, 1, 1],
            "the join has not balanced the shards by giving the first half to group 2"
        );

        check_servers_cannot_be_replaced(&fixture, &current);
        check_group_cannot_be_renumbered(&fixture, &current);
        check_servers_can_be_reordered(&fixture, &current);

        fixture.check_dataset(&clerk, &dataset);
        fixture.finish();
    });
}

/// Group 1 gets the servers of group 3, and either keeps its shards or swaps them with group 2.
fn check_servers_cannot_be_replaced(fixture: &Fixture, current: &ShardConfig) {
    let mut groups = current.groups().clone();
    groups.extend(group_entry_as(THIRD_GID, Gid::FIRST));
    let swapped = current
        .shards()
        .map(|owner| if owner == Gid::FIRST { Gid::new(SECOND_GID) } else { Gid::FIRST });

    for shards in [current.shards(), &swapped] {
        let new = handwritten_successor(current, shards, &groups);
        assert_rejected(fixture, current, &new, ConfigError::ServersReplaced(Gid::FIRST));
    }
}

/// The servers of group 1 keep their shards, but are now called group 3.
fn check_group_cannot_be_renumbered(fixture: &Fixture, current: &ShardConfig) {
    let new_gid = Gid::new(THIRD_GID);
    let mut groups = group_entry(SECOND_GID);
    groups.extend(group_entry_as(FIRST_GID, new_gid));
    let shards = current.shards().map(|owner| if owner == Gid::FIRST { new_gid } else { owner });

    let new = handwritten_successor(current, &shards, &groups);
    let name_taken = ConfigError::NameTaken { name: "server-1-0".to_owned(), gid: Gid::FIRST };
    assert_rejected(fixture, current, &new, name_taken);
}

/// Listing the same servers in another order is harmless.
fn check_servers_can_be_reordered(fixture: &Fixture, current: &ShardConfig) {
    let mut groups = current.groups().clone();
    groups.get_mut(&Gid::FIRST).unwrap().swap(0, 1);
    let new = handwritten_successor(current, current.shards(), &groups);
    assert_eq!(fixture.controller.change_config_to(&new), Ok(Change::Done));
}

/// The configuration after `current`, as an operator could write it in the text form.
fn handwritten_successor(
    current: &ShardConfig,
    shards: &[Gid; SHARDS],
    groups: &Groups,
) -> ShardConfig {
    let num = current.num().next();
    let json = serde_json::json!({ "Num": num, "Shards": shards, "Groups": groups });
    json.to_string().parse().unwrap()
}

/// Checks that the change to `new` fails with this error, and that `current` stays current.
#[track_caller]
fn assert_rejected(
    fixture: &Fixture,
    current: &ShardConfig,
    new: &ShardConfig,
    error: ConfigError,
) {
    assert_eq!(fixture.controller.change_config_to(new), Err(ControllerError::BadConfig(error)));
    assert_eq!(fixture.config(), *current);
}

/// Applying both a join and a leave to a configuration raises its number by two, which is an error.
/// If another controller then makes a change, that number becomes the next one, but the
/// configuration must still not be accepted.
#[test]
fn two_edits_are_not_one_change_5a() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5A): two edits of one configuration ...");
        let controller = &fixture.controller;
        fixture.start_group(THIRD_GID);

        // The operator tries to replace group 1 by group 3 in one change.
        let mut edited_twice = fixture.config();
        let base_num = edited_twice.num();
        edited_twice.join_balance(group_entry(THIRD_GID)).unwrap();
        edited_twice.leave_balance(&[Gid::FIRST]).unwrap();
        let skips = ConfigError::SkipsNumbers { current: base_num, new: edited_twice.num() };
        assert_eq!(
            controller.change_config_to(&edited_twice),
            Err(ControllerError::BadConfig(skips))
        );

        // A join fills the gap in the numbers. Accepting the change now would undo that join.
        fixture.add_groups(&[SECOND_GID]);
        let mut config = fixture.config();
        assert_eq!(controller.change_config_to(&edited_twice), Ok(Change::Superseded));
        assert_eq!(fixture.config(), config);

        // The same `ShardConfig` may be edited again and again, if each edit becomes current.
        config.join_balance(group_entry(THIRD_GID)).unwrap();
        assert_eq!(controller.change_config_to(&config), Ok(Change::Done));
        config.leave_balance(&[Gid::FIRST]).unwrap();
        assert_eq!(controller.change_config_to(&config), Ok(Change::Done));
        fixture.finish();
    });
}

/// A group that has lost its disks cannot give its shards to another group. The controller reports
/// this, instead of moving empty shards.
#[test]
fn a_group_that_lost_its_disks_5a() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5A): a group that lost its disks ...");
        let controller = &fixture.controller;
        let wiped_gid = fixture.new_gid();
        fixture.add_groups(&[wiped_gid]);
        fixture.wipe_group(wiped_gid);

        let result = controller.change_config_to(&controller.config_after_leave(wiped_gid));
        assert_matches!(
            result,
            Err(ControllerError::Refused { gid, .. }) if gid.get() == wiped_gid,
            "group {wiped_gid} has lost its disks and cannot hand its shards over, so the change \
             must be refused, but it returns {result:?}"
        );

        // This change does not block others, because it can be withdrawn.
        assert_eq!(controller.withdraw(), Ok(()));
        assert_eq!(controller.progress(), Ok(None));
        assert_eq!(
            controller.accept_loss(Gid::new(wiped_gid)),
            Ok(false),
            "no change is in progress"
        );
        fixture.finish();
    });
}
