//! Changes whose controller stops partway, after which a group goes down or loses its disks, or
//! another controller tries to replace the change.
//!
//! A test stops a controller at a [`Milestone`] by holding back its next call to the store, does
//! something in the meantime, and then lets the controller resume.

use std::time::Duration;

use kvapi::{Clerk as _, Error};
use labrt::oneshot::Receiver;
use labrt::sleep;
use shardkv::group::GroupClerk;
use shardkv::messages::{Chunk, CopyArgs, InstallArgs};
use shardkv::{Change, ConfigNum, ControllerError, Gid, ShardConfig, ShardId};
use tester::{assert_eq, lab_test};

use crate::dataset::Dataset;
use crate::harness::{
    Fixture, SERVERS, Setup, first_config, group_entry, group_entry_as, in_background,
};
use crate::library::internals::{ACCEPTED, StoredRecord, first_shard_of};
use crate::proxy::{Proxy, STORE_SERVER};
use crate::witness::Controller;

/// Long enough for a group to elect a leader, and for its followers to apply the log.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// The calls to the store with which a controller reads its record: one Get.
const READ_CALLS: usize = 1;
/// The calls with which it updates the record: a Get and a Put.
const UPDATE_CALLS: usize = 2;
/// In each phase of a change, it reads the record, calls the groups, and updates the record.
const PHASE_CALLS: usize = READ_CALLS + UPDATE_CALLS;

/// How far a controller has got with a change, in order.
#[derive(Clone, Copy, PartialEq)]
enum Milestone {
    /// The controller has read the record. If another change is in progress, it has also checked
    /// whether that change's groups answer.
    Read,
    /// The change is in the record, but no group has been called.
    Recorded,
    /// The first shard is frozen.
    Frozen,
    /// The record allows installs, but none has been sent.
    Installing,
    /// All shards are installed, but the configuration is not published.
    Installed,
    /// The configuration is current, but no Delete has been sent.
    Published,
}

use Milestone::{Frozen, Installed, Installing, Published, Read, Recorded};

impl Milestone {
    /// How many calls to the store `change_config_to` needs to get here, if all groups answer
    /// promptly. The three phases probe the groups, freeze the first shard, and install all shards.
    fn store_calls(self) -> usize {
        match self {
            Read => READ_CALLS,
            Recorded => Read.store_calls() + UPDATE_CALLS,
            Frozen => Recorded.store_calls() + PHASE_CALLS + READ_CALLS,
            Installing => Frozen.store_calls() + UPDATE_CALLS,
            Installed => Installing.store_calls() + READ_CALLS,
            Published => Installed.store_calls() + UPDATE_CALLS,
        }
    }
}

/// A function of a controller whose requests the test holds back.
struct Held<T> {
    proxy: Proxy,
    result: Receiver<Result<T, ControllerError>>,
}

impl<T: Send + 'static> Held<T> {
    /// Runs `function` on a new controller, and holds the call that follows its first `calls` calls
    /// to the store.
    fn after_store_calls(
        fixture: &Fixture,
        calls: usize,
        function: impl FnOnce(&Controller) -> Result<T, ControllerError> + Send + 'static,
    ) -> Held<T> {
        const TIME_LIMIT: Duration = Duration::from_secs(10);
        const POLL_INTERVAL: Duration = Duration::from_millis(10);

        // A group without a leader would cause additional reads of the record.
        sleep(SETTLE_TIME);
        let controller = fixture.make_controller();
        let proxy = controller.proxy.clone();
        proxy.close_after(calls, vec![STORE_SERVER]);
        let result = in_background(move || function(&controller));

        let deadline = labrt::now() + TIME_LIMIT;
        while !proxy.is_closed() {
            assert!(labrt::now() < deadline, "the controller made at most {calls} store calls");
            sleep(POLL_INTERVAL);
        }
        Held { proxy, result }
    }

    /// Lets the function continue, and waits for its result.
    fn resume(self) -> Result<T, ControllerError> {
        self.proxy.open();
        self.result.recv().expect("the controller returns")
    }
}

/// Runs the change to `config` up to a milestone.
fn hold_change(fixture: &Fixture, milestone: Milestone, config: &ShardConfig) -> Held<Change> {
    let config = config.clone();
    let change = move |controller: &Controller| controller.change_config_to(&config);
    Held::after_store_calls(fixture, milestone.store_calls(), change)
}

/// Lets `init_controller` continue a recorded change up to a milestone. It makes the same calls as
/// `change_config_to`, except for the update that records the change.
fn hold_takeover(fixture: &Fixture, milestone: Milestone) -> Held<()> {
    let calls = milestone.store_calls() - UPDATE_CALLS;
    Held::after_store_calls(fixture, calls, Controller::init_controller)
}

// ---- replacing a change ----

#[test]
fn a_change_that_has_frozen_a_shard_is_not_replaced_5b() {
    lab_test!(|| replace_too_late(Frozen));
}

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
    let config = operator.config_after_join(2);
    let rival_config = operator.config_after_join(3);

    // Group 2 is not running yet, so the rival finds its join stuck.
    fixture.start_group(3);
    let change = hold_change(&fixture, Recorded, &config);
    let rival = hold_change(&fixture, Read, &rival_config);

    fixture.start_group(2);
    let takeover = hold_takeover(&fixture, milestone);
    let progress = operator.progress().unwrap().expect("the change is in progress");
    assert_eq!(progress.can_be_withdrawn, milestone == Frozen);

    // Neither that rival may replace the change, nor a new one that finds the group silent again.
    assert_eq!(rival.resume(), Ok(Change::Superseded), "{FAILURE}");
    fixture.group(2).shutdown();
    assert_eq!(operator.change_config_to(&rival_config), Ok(Change::Superseded), "{FAILURE}");
    fixture.group(2).start_servers();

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
        fixture.add_groups(&[2]);

        let change = hold_change(&fixture, Recorded, &fixture.controller.config_after_leave(2));
        fixture.group(2).shutdown();
        assert_eq!(fixture.controller.accept_loss(Gid::new(2)), Ok(true));
        fixture.group(2).start_servers();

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
        fixture.add_groups(&[2]);
        let old_config = fixture.config();
        let new_config = fixture.controller.config_after_leave(2);
        let change = hold_change(&fixture, Installing, &new_config);

        // The test moves a part of the data in the controller's place.
        let shards_with_several_keys: Vec<ShardId> = ShardId::all()
            .filter(|&shard| old_config.gid_of(shard) == Gid::new(2))
            .filter(|&shard| dataset.in_shards(|other| other == shard).keys.len() > 1)
            .collect();
        let whole_shard = shards_with_several_keys[0];
        let partial_shard = shards_with_several_keys[1];
        let manual = ManualMove::new(&fixture, new_config.num());
        let mut surviving_keys = dataset.owned_by(&old_config, 1).keys;

        let chunk = manual.freeze_and_copy(whole_shard);
        surviving_keys.extend(manual.install(whole_shard, chunk));

        let mut chunk = manual.freeze_and_copy(partial_shard);
        chunk.entries.truncate(1);
        chunk.is_last = false;
        surviving_keys.extend(manual.install(partial_shard, chunk));

        // The rest is lost.
        lose_disks(&fixture, 2);
        accept_loss_after_refusal(&fixture, 2);
        assert_eq!(change.resume(), Ok(Change::Done));
        assert_serves_only(&fixture, &dataset, &surviving_keys);
        fixture.finish();
    });
}

/// Sends the requests that move a shard from group 2 to group 1 in configuration `num`.
struct ManualMove {
    new_owner: GroupClerk,
    old_owner: GroupClerk,
    num: ConfigNum,
}

impl ManualMove {
    fn new(fixture: &Fixture, num: ConfigNum) -> ManualMove {
        let client = fixture.cluster().make_client();
        let new_owner = fixture.group_clerk_on(&client, 1);
        let old_owner = fixture.group_clerk_on(&client, 2);
        ManualMove { new_owner, old_owner, num }
    }

    /// Returns the first chunk of the shard, which in these tests is all of it.
    fn freeze_and_copy(&self, shard: ShardId) -> Chunk {
        assert_eq!(self.old_owner.freeze_shard(SETTLE_TIME, shard, self.num), ACCEPTED);
        let args = CopyArgs { shard, num: self.num, number: 0, after: None };
        self.old_owner.copy_shard(SETTLE_TIME, &args).unwrap().unwrap()
    }

    /// Installs a chunk, and returns its keys.
    fn install(&self, shard: ShardId, chunk: Chunk) -> Vec<String> {
        let args = InstallArgs { shard, chunk, num: self.num };
        assert_eq!(self.new_owner.install_shard(SETTLE_TIME, &args), ACCEPTED);
        args.chunk.entries.into_iter().map(|(key, ..)| key).collect()
    }
}

/// Checks that these keys of the dataset have their values, and that all others are absent.
fn assert_serves_only(fixture: &Fixture, dataset: &Dataset, surviving_keys: &[String]) {
    let clerk = fixture.make_clerk();
    for (key, value) in dataset.entries() {
        let expected =
            if surviving_keys.contains(key) { Ok(value.clone()) } else { Err(Error::NoKey) };
        let result = clerk.get_until(labrt::now() + 2 * SETTLE_TIME, key).map(|(value, _)| value);
        assert_eq!(
            result, expected,
            "Get({key}) has the wrong result; this breaks the rule \
             \"after a loss, a shard serves what has arrived\""
        );
    }
}

/// Two groups of one change lose their disks. Accepting one loss does not cover the other.
#[test]
fn each_loss_has_to_be_accepted_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): two groups lose their disks ...");
        let dataset = fixture.write_dataset(&fixture.make_clerk());
        let mut lost_gids = [2, 3];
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
        fixture.check_dataset(&fixture.make_clerk(), &dataset.owned_by(&old_config, 1));
        fixture.finish();
    });
}

/// Restarts a group with empty disks, and tells the fixture's checks that keys may now be missing.
fn lose_disks(fixture: &Fixture, gid: u64) {
    fixture.wipe_group(gid);
    fixture.witness.forget_keys();
}

/// Checks that the recorded change cannot get past this group, and then accepts the group's loss.
#[track_caller]
fn accept_loss_after_refusal(fixture: &Fixture, lost_gid: u64) {
    let result = fixture.controller.init_controller();
    assert!(
        matches!(result, Err(ControllerError::Refused { gid, .. }) if gid.get() == lost_gid),
        "init_controller returns {result:?} although group {lost_gid} has lost its data; this \
         breaks the rule \"no data is given up until its loss is accepted\""
    );
    assert_eq!(fixture.controller.accept_loss(Gid::new(lost_gid)), Ok(true));
}

// ---- deleting moved shards ----

/// A controller stops before its first Delete, and the old group is down while the next controller
/// takes over. A third one must delete the data.
#[test]
fn deletion_is_made_up_for_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): deletion is made up for ...");
        let dataset = fixture.write_dataset(&fixture.make_clerk());
        let bytes_before = fixture.data_bytes(1).into_iter().max().expect("the group has servers");

        fixture.start_group(2);
        let change = hold_change(&fixture, Published, &fixture.controller.config_after_join(2));
        assert!(fixture.controller.is_member(2), "the controller was stopped before it published");

        // The second controller cannot delete anything either.
        fixture.group(1).shutdown();
        assert_eq!(fixture.make_controller().init_controller(), Ok(()));
        restart_and_replay_log(&fixture, 1, &dataset);
        sleep(SETTLE_TIME);
        assert_eq!(
            fixture.data_bytes(1),
            [bytes_before; SERVERS],
            "the data bytes of group 1 have changed before any Delete was due to reach it"
        );

        // The third one can, and the first one does no harm when it resumes.
        assert_eq!(fixture.make_controller().init_controller(), Ok(()));
        assert_stores_only_its_shards(&fixture, 1, Gid::FIRST, &dataset);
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
        fixture.start_group(2);
        let change = hold_change(&fixture, Published, &fixture.controller.config_after_join(2));
        fixture.group(1).shutdown();
        assert_eq!(change.resume(), Ok(Change::Done));
        make_many_idle_changes(&fixture);

        restart_and_replay_log(&fixture, 1, &dataset);
        assert_eq!(fixture.controller.init_controller(), Ok(()));
        assert_stores_only_its_shards(&fixture, 1, Gid::FIRST, &dataset);
        fixture.finish();
    });
}

/// Group 2 leaves and is shut down before its Delete. Then other servers join under its gid.
#[test]
fn a_reused_gid_does_not_wait_for_its_former_servers_5b() {
    /// The number in the names of the new servers.
    const NEW_SERVER_GROUP: u64 = 7;
    const REUSED_GID: Gid = Gid::new(2);

    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): a gid joins again with other servers ...");
        let dataset = fixture.write_dataset(&fixture.make_clerk());
        fixture.add_groups(&[2]);

        let change = hold_change(&fixture, Published, &fixture.controller.config_after_leave(2));
        fixture.cluster().exit_group(2);
        assert_eq!(change.resume(), Ok(Change::Done));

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

/// Restarts a group and reads the dataset, whose Gets make the group apply its log again.
fn restart_and_replay_log(fixture: &Fixture, gid: u64, dataset: &Dataset) {
    fixture.group(gid).start_servers();
    fixture.check_dataset(&fixture.make_clerk(), dataset);
}

/// Makes changes that move no shard: a spare group joins and leaves without rebalancing.
fn make_many_idle_changes(fixture: &Fixture) {
    /// More than the number of changes for which a controller keeps asking a group that has left.
    const CHANGES: usize = 6;
    const SPARE_GID: u64 = 8;

    fixture.start_group(SPARE_GID);
    for _ in 0..CHANGES {
        let mut config = fixture.config();
        if config.groups().contains_key(&Gid::new(SPARE_GID)) {
            config.leave(&[Gid::new(SPARE_GID)]).unwrap();
        } else {
            config.join(group_entry(SPARE_GID)).unwrap();
        }
        assert_eq!(fixture.controller.change_config_to(&config), Ok(Change::Done));
    }
}

/// Checks that the servers `server-<server_group>-<i>` store the shards of `gid` and no others.
#[track_caller]
fn assert_stores_only_its_shards(
    fixture: &Fixture,
    server_group: u64,
    gid: Gid,
    dataset: &Dataset,
) {
    sleep(SETTLE_TIME);
    let owned_bytes = dataset.owned_by(&fixture.config(), gid.get()).bytes();
    assert_eq!(
        fixture.data_bytes(server_group),
        [owned_bytes; SERVERS],
        "group {gid} does not store just the bytes of its shards; this breaks the rule \
         \"a former owner deletes the shard\""
    );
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

/// Starts group 1, and holds the Put with which `init_config` would store its configuration.
fn hold_init_config(fixture: &Fixture) -> Held<()> {
    fixture.start_group(1);
    Held::after_store_calls(fixture, 0, |controller| controller.init_config(&first_config()))
}
