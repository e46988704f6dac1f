//! Changes whose controller stops partway, after which a group goes down or loses its disks, or
//! another controller tries to replace the change.
//!
//! A test stops a controller at a [`Milestone`], such as `Frozen` or `Published`, by holding back
//! its next call to the store, which keeps the configuration. It then does something in the
//! meantime, and lets the controller resume.

mod deletions;
mod held;
mod losses;

use std::time::Duration;

use labrt::sleep;
use shardkv::{Change, ControllerError, Gid, ShardConfig};
use tester::{assert_eq, lab_test};

use crate::harness::{FIRST_GID, Fixture, SERVERS, Setup, group_entry_as};
use crate::library::internals::{StoredRecord, first_shard_of};
use deletions::{assert_stores_only_its_shards, make_many_idle_changes, restart_and_replay_log};
use held::Milestone::{self, Frozen, Installed, Installing, Published, Read, Recorded};
use held::{hold_change, hold_init_config, hold_takeover};
use losses::{accept_loss_after_refusal, assert_serves_only, lose_disks, move_part_of_data};

/// The groups that join group 1, which begins with all shards.
const SECOND_GID: u64 = 2;
const THIRD_GID: u64 = 3;

/// Long enough for a group to elect a leader, and for its followers to apply the log.
const SETTLE_TIME: Duration = Duration::from_secs(2);

// ---- replacing a change ----

/// If this change were replaced, its first shard could stay frozen for ever.
#[test]
fn a_change_that_has_frozen_a_shard_is_not_replaced_5b() {
    lab_test!(|| replace_too_late(Frozen));
}

/// If this change were replaced, two groups could end up serving the same shard.
#[test]
fn a_change_that_has_installed_shards_is_not_replaced_5b() {
    lab_test!(|| replace_too_late(Installed));
}

/// A rival sees that a change waits for a silent group, and decides to replace it. Before the rival
/// writes the record, the group comes up and the change gets as far as `milestone`.
fn replace_too_late(milestone: Milestone) {
    const FAILURE: &str = "another change is not superseded; this breaks the rule \
                           \"a change that has touched a shard is not replaced\"";

    let fixture = Fixture::new("Test (5B): a change moves on before it is replaced ...");
    let operator = &fixture.controller;
    let dataset = fixture.write_dataset(&fixture.make_clerk());
    let config = operator.config_after_join(SECOND_GID);
    let rival_config = operator.config_after_join(THIRD_GID);

    // Group 2 is not running yet, so the rival finds its join stuck.
    fixture.start_group(THIRD_GID);
    let change = hold_change(&fixture, Recorded, &config);
    let rival = hold_change(&fixture, Read, &rival_config);

    fixture.start_group(SECOND_GID);
    let takeover = hold_takeover(&fixture, milestone);
    let progress = operator.progress().unwrap().expect("the change is in progress");
    assert_eq!(progress.can_be_withdrawn, milestone == Frozen);

    // Neither that rival may replace the change, nor a new one that finds the group silent again.
    assert_eq!(rival.resume(), Ok(Change::Superseded), "{FAILURE}");
    fixture.group(SECOND_GID).shutdown();
    assert_eq!(operator.change_config_to(&rival_config), Ok(Change::Superseded), "{FAILURE}");
    fixture.group(SECOND_GID).start_servers();

    assert_eq!(takeover.resume(), Ok(()));
    assert_eq!(change.resume(), Ok(Change::Done));
    fixture.check_dataset(&fixture.make_clerk(), &dataset);
    fixture.finish();
}

// ---- accepting a loss ----

/// The operator gives up on a group that is only down. It returns in time, so nothing is lost.
#[test]
fn a_group_that_was_given_up_hands_over_its_data_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): a group that was given up comes back ...");
        let dataset = fixture.write_dataset(&fixture.make_clerk());
        fixture.add_groups(&[SECOND_GID]);

        let change =
            hold_change(&fixture, Recorded, &fixture.controller.config_after_leave(SECOND_GID));
        fixture.group(SECOND_GID).shutdown();
        assert_eq!(fixture.controller.accept_loss(Gid::new(SECOND_GID)), Ok(true));
        fixture.group(SECOND_GID).start_servers();

        assert_eq!(change.resume(), Ok(Change::Done));
        fixture.check_dataset(&fixture.make_clerk(), &dataset);
        fixture.finish();
    });
}

/// A group loses its disks during a move. By then, the new owner has received one of its shards
/// completely, and only the first key of another.
#[test]
fn data_that_has_arrived_survives_an_accepted_loss_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): a group loses its disks during a move ...");
        let dataset = fixture.write_dataset(&fixture.make_clerk());
        fixture.add_groups(&[SECOND_GID]);
        let old_config = fixture.config();
        let new_config = fixture.controller.config_after_leave(SECOND_GID);
        let change = hold_change(&fixture, Installing, &new_config);

        // The test moves a part of the data in the controller's place.
        let mut surviving_keys = dataset.owned_by(&old_config, FIRST_GID).keys;
        surviving_keys.extend(move_part_of_data(&fixture, &dataset, &old_config, new_config.num()));

        // The rest is lost.
        lose_disks(&fixture, SECOND_GID);
        accept_loss_after_refusal(&fixture, SECOND_GID);
        assert_eq!(change.resume(), Ok(Change::Done));
        assert_serves_only(&fixture, &dataset, &surviving_keys);
        fixture.finish();
    });
}

/// Two groups of one change lose their disks. Accepting one loss does not cover the other.
#[test]
fn each_loss_has_to_be_accepted_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): two groups lose their disks ...");
        let dataset = fixture.write_dataset(&fixture.make_clerk());
        let mut lost_gids = [SECOND_GID, THIRD_GID];
        fixture.add_groups(&lost_gids);
        let old_config = fixture.config();

        let mut new_config = fixture.config();
        new_config.leave_balance(&lost_gids.map(Gid::new)).unwrap();
        let change = hold_change(&fixture, Recorded, &new_config);

        // The controller meets the groups in the order of their shards.
        lost_gids.sort_by_key(|&gid| first_shard_of(&old_config, gid));
        for gid in lost_gids {
            lose_disks(&fixture, gid);
        }
        for gid in lost_gids {
            accept_loss_after_refusal(&fixture, gid);
        }

        assert_eq!(change.resume(), Ok(Change::Done));
        fixture.check_dataset(&fixture.make_clerk(), &dataset.owned_by(&old_config, FIRST_GID));
        fixture.finish();
    });
}

// ---- deleting moved shards ----

/// A controller stops before its first Delete, and the old group is down while the next controller
/// takes over. A third one must delete the data.
#[test]
fn deletion_is_made_up_for_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): deletion is made up for ...");
        let dataset = fixture.write_dataset(&fixture.make_clerk());
        let bytes_before =
            fixture.data_bytes(FIRST_GID).into_iter().max().expect("the group has servers");

        fixture.start_group(SECOND_GID);
        let change =
            hold_change(&fixture, Published, &fixture.controller.config_after_join(SECOND_GID));
        assert!(
            fixture.controller.is_member(SECOND_GID),
            "the controller was stopped before it published"
        );

        // The second controller cannot delete anything either.
        fixture.group(FIRST_GID).shutdown();
        assert_eq!(fixture.make_controller().init_controller(), Ok(()));
        restart_and_replay_log(&fixture, FIRST_GID, &dataset);
        sleep(SETTLE_TIME);
        assert_eq!(
            fixture.data_bytes(FIRST_GID),
            [bytes_before; SERVERS],
            "the data bytes of group 1 have changed before any Delete was due to reach it"
        );

        // The third one can, and the first one does no harm when it resumes.
        assert_eq!(fixture.make_controller().init_controller(), Ok(()));
        assert_stores_only_its_shards(&fixture, FIRST_GID, Gid::FIRST, &dataset);
        assert_eq!(change.resume(), Ok(Change::Done));
        fixture.check_dataset(&fixture.make_clerk(), &dataset);
        fixture.finish();
    });
}

/// The controller gives up on a silent group only if that group has left.
#[test]
fn a_member_that_was_silent_for_many_changes_deletes_its_shards_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): a member is silent for many changes ...");
        let dataset = fixture.write_dataset(&fixture.make_clerk());

        // Group 1 gives shards away, and misses the Deletes of this change and of many more.
        fixture.start_group(SECOND_GID);
        let change =
            hold_change(&fixture, Published, &fixture.controller.config_after_join(SECOND_GID));
        fixture.group(FIRST_GID).shutdown();
        assert_eq!(change.resume(), Ok(Change::Done));
        make_many_idle_changes(&fixture);

        restart_and_replay_log(&fixture, FIRST_GID, &dataset);
        assert_eq!(fixture.controller.init_controller(), Ok(()));
        assert_stores_only_its_shards(&fixture, FIRST_GID, Gid::FIRST, &dataset);
        fixture.finish();
    });
}

/// Group 2 leaves and is shut down before its Delete. Then other servers join under its gid.
#[test]
fn a_reused_gid_does_not_wait_for_its_former_servers_5b() {
    /// The number in the names of the new servers.
    const NEW_SERVER_GROUP: u64 = 7;
    const REUSED_GID: Gid = Gid::new(SECOND_GID);

    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): a gid joins again with other servers ...");
        let dataset = fixture.write_dataset(&fixture.make_clerk());
        fixture.add_groups(&[SECOND_GID]);

        let change =
            hold_change(&fixture, Published, &fixture.controller.config_after_leave(SECOND_GID));
        fixture.cluster().exit_group(SECOND_GID);
        assert_eq!(change.resume(), Ok(Change::Done));

        // The gid joins again, while the Deletes for its old servers are still outstanding.
        fixture.start_group_as(NEW_SERVER_GROUP, REUSED_GID);
        let mut config = fixture.config();
        config.join_balance(group_entry_as(NEW_SERVER_GROUP, REUSED_GID)).unwrap();
        assert_eq!(fixture.controller.change_config_to(&config), Ok(Change::Done));

        // The silence of the old servers must not keep the new ones from getting their Deletes.
        fixture.add_groups(&[3]);
        assert_stores_only_its_shards(&fixture, NEW_SERVER_GROUP, REUSED_GID, &dataset);

        // The old servers are eventually given up, although their gid is a member.
        make_many_idle_changes(&fixture);
        assert_eq!(
            StoredRecord::new(&fixture.cluster().make_client()).field("garbage").to_string(),
            "[]",
            "the record still lists shards to delete; this breaks the rule \
             \"the controller stops asking servers that have left\""
        );

        fixture.check_dataset(&fixture.make_clerk(), &dataset);
        fixture.finish();
    });
}

// ---- the first configuration ----

/// The reply to the Put of `init_config` is lost. The repeated Put returns `Maybe`, and the store
/// has this controller's configuration.
#[test]
fn the_first_configuration_survives_a_lost_reply_5b() {
    lab_test!(|| {
        let title = "Test (5B): init_config loses a reply ...";
        let fixture = Fixture::without_groups(title, Setup::default());
        let init = hold_init_config(&fixture);

        init.proxy.send_and_lose_replies();
        sleep(SETTLE_TIME);
        assert_eq!(init.resume(), Ok(()), "init_config fails after Maybe from the store");

        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);
        fixture.check_dataset(&clerk, &dataset);
        fixture.finish();
    });
}

/// As in the previous test, the repeated Put returns `Maybe`, but this time another controller has
/// stored its configuration first.
#[test]
fn a_lost_reply_does_not_hide_another_first_configuration_5b() {
    lab_test!(|| {
        let title = "Test (5B): init_config loses a race ...";
        let fixture = Fixture::without_groups(title, Setup::default());
        let init = hold_init_config(&fixture);
        let rival_config = ShardConfig::new();
        assert_eq!(fixture.controller.init_config(&rival_config), Ok(()));

        init.proxy.send_and_lose_replies();
        sleep(SETTLE_TIME);
        assert_eq!(
            init.resume(),
            Err(ControllerError::Initialised),
            "init_config has the wrong result; this breaks the rule \
             \"after Maybe, init_config checks whose configuration is stored\""
        );
        assert_eq!(fixture.controller.query(), Ok(rival_config));
        fixture.finish();
    });
}
