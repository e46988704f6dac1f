//! Changes whose controller stops partway, after which a group goes down or loses its disks, or
//! another controller tries to replace the change.

use std::time::Duration;

use kvapi::{Clerk as _, Error};
use labrt::oneshot::Receiver;
use labrt::sleep;
use shardkv::group::GroupClerk;
use shardkv::messages::{CopyArgs, InstallArgs};
use shardkv::{Change, ControllerError, Gid, Groups, ShardConfig, ShardId};
use tester::{assert_eq, lab_test};

use crate::harness::{Sharded, Spread, background, group};
use crate::line::{Line, STORE_SERVER};
use crate::witness::Controller;

// The number of calls to the store after which `change_config_to` has reached each point, if all
// groups answer promptly. A controller that is held at its next call gets no further.
/// The controller has read its record in the store once. If another change is in progress, it has
/// also checked whether that change's groups answer.
const READ: usize = 1;
const RECORDED: usize = 3;
/// The first shard is frozen.
const FROZEN: usize = 7;
/// The record allows installs, but none has been sent.
const INSTALLING: usize = 9;
/// All shards are installed, but the configuration is not published.
const INSTALLED: usize = 10;
/// The configuration is current, but no Delete has been sent.
const PUBLISHED: usize = 12;

/// Long enough for a group to elect a leader, and for its followers to apply the log.
const SETTLE: Duration = Duration::from_secs(2);
/// More than the number of changes for which the controller keeps waiting for a group that has
/// left.
const MANY_CHANGES: usize = 6;

/// A call of a controller whose requests the test holds back.
struct Held<T> {
    line: Line,
    result: Receiver<Result<T, ControllerError>>,
}

impl<T: Send + 'static> Held<T> {
    /// Runs `call` on a new controller until it has made `calls` calls to the store.
    fn after(
        s: &Sharded,
        calls: usize,
        call: impl FnOnce(&Controller) -> Result<T, ControllerError> + Send + 'static,
    ) -> Held<T> {
        sleep(SETTLE);
        let sck = s.controller().0;
        let line = sck.line.clone();
        line.count(vec![STORE_SERVER], Some(calls));
        let result = background(move || call(&sck));
        let deadline = labrt::now() + 5 * SETTLE;
        while !line.is_closed() {
            assert!(labrt::now() < deadline, "the controller made at most {calls} store calls");
            sleep(Duration::from_millis(10));
        }
        Held { line, result }
    }

    fn resume(self) -> Result<T, ControllerError> {
        self.line.open();
        self.result.recv().expect("the controller returns")
    }
}

fn hold_change(s: &Sharded, calls: usize, config: &ShardConfig) -> Held<Change> {
    let config = config.clone();
    Held::after(s, calls, move |sck| sck.change_config_to(&config))
}

fn joining(s: &Sharded, groups: Groups) -> ShardConfig {
    let mut config = s.sck.query().unwrap();
    config.join_balance(groups).unwrap();
    config
}

fn leaving(s: &Sharded, gids: &[u64]) -> ShardConfig {
    let mut config = s.sck.query().unwrap();
    config.leave_balance(&gids.iter().copied().map(Gid::new).collect::<Vec<_>>()).unwrap();
    config
}

/// Groups `1..=groups`, with keys in every shard.
fn start(title: &str, groups: u64) -> (Sharded, Spread) {
    let s = Sharded::new(title, true, None);
    let spread = s.spread_puts(&s.kv.make_clerk());
    assert!(s.join_groups(&s.sck, &Vec::from_iter(2..=groups)));
    (s, spread)
}

fn lose_disks(s: &Sharded, gid: u64) {
    s.kv.cluster().exit_group(gid);
    s.start_group(gid);
    s.witness.forget_keys();
}

/// Makes changes that move no shard: a spare group joins and leaves without rebalancing.
fn make_idle_changes(s: &Sharded) {
    const SPARE: u64 = 8;
    s.start_group(SPARE);
    for _ in 0..MANY_CHANGES {
        let mut config = s.sck.query().unwrap();
        if config.groups().contains_key(&Gid::new(SPARE)) {
            config.leave(&[Gid::new(SPARE)]).unwrap();
        } else {
            config.join(group(SPARE)).unwrap();
        }
        assert_eq!(s.sck.change_config_to(&config), Ok(Change::Done));
    }
}

/// The servers `server-<names>-<i>` store the shards of group `gid` and no others.
#[track_caller]
fn assert_stores_only_its_shards(s: &Sharded, names: u64, gid: u64, spread: &Spread) {
    sleep(SETTLE);
    let config = s.sck.query().unwrap();
    let owned = spread.in_shards(|shard| config.gid_of(shard).get() == gid);
    let bytes: usize = owned.keys.iter().chain(&owned.values).map(String::len).sum();
    assert_eq!(
        s.data_bytes(names),
        [bytes; 3],
        "group {gid} does not store just the bytes of its shards; this breaks the rule \
         \"a former owner deletes the shard\""
    );
}

#[track_caller]
fn assert_refused_by(s: &Sharded, lost: u64) {
    let result = s.sck.init_controller();
    assert!(
        matches!(result, Err(ControllerError::Refused { gid, .. }) if gid.get() == lost),
        "init_controller returns {result:?} although group {lost} has lost its data; this breaks \
         the rule \"no data is given up until its loss is accepted\""
    );
}

// ---- replacing a change ----

/// A rival sees that a change waits for a silent group, and decides to replace it. Before the rival
/// writes the record, the group comes up and the change gets as far as `point`.
fn replace_too_late(point: usize) {
    let (s, spread) = start("Test (5B): a change moves on before it is replaced ...", 1);
    let (change, other) = (joining(&s, group(2)), joining(&s, group(3)));
    s.start_group(3);
    let first = hold_change(&s, RECORDED, &change);
    let rival = hold_change(&s, READ, &other);
    s.start_group(2);
    // `init_controller` skips the two calls that record a change.
    let successor = Held::after(&s, point - 2, Controller::init_controller);
    let progress = s.sck.progress().unwrap().expect("the change is in progress");
    assert_eq!(progress.can_be_withdrawn, point == FROZEN);

    let message = "another change is not superseded; this breaks the rule \
                   \"a change that has touched a shard is not replaced\"";
    assert_eq!(rival.resume(), Ok(Change::Superseded), "{message}");
    s.shutdown(2);
    assert_eq!(s.sck.change_config_to(&other), Ok(Change::Superseded), "{message}");
    s.start_servers(2);
    assert_eq!(successor.resume(), Ok(()));
    assert_eq!(first.resume(), Ok(Change::Done));
    s.check_all(&s.kv.make_clerk(), &spread);
    s.finish();
}

#[test]
fn a_change_that_has_frozen_a_shard_is_not_replaced_5b() {
    lab_test!(|| replace_too_late(FROZEN));
}

#[test]
fn a_change_that_has_installed_shards_is_not_replaced_5b() {
    lab_test!(|| replace_too_late(INSTALLED));
}

// ---- accepting a loss ----

/// The operator gives up on a group that is only down.
#[test]
fn a_group_that_was_given_up_hands_over_its_data_5b() {
    lab_test!(|| {
        let (s, spread) = start("Test (5B): a group that was given up comes back ...", 2);
        let change = hold_change(&s, RECORDED, &leaving(&s, &[2]));
        s.shutdown(2);
        assert_eq!(s.sck.accept_loss(Gid::new(2)), Ok(true));
        s.start_servers(2);
        assert_eq!(change.resume(), Ok(Change::Done));
        s.check_all(&s.kv.make_clerk(), &spread);
        s.finish();
    });
}

/// A group loses its disks during a move. By then, the new owner has received one of its shards
/// completely, and only the first key of another.
#[test]
fn data_that_has_arrived_survives_an_accepted_loss_5b() {
    lab_test!(|| {
        let (s, spread) = start("Test (5B): a group loses its disks during a move ...", 2);
        let (old, new) = (s.sck.query().unwrap(), leaving(&s, &[2]));
        let change = hold_change(&s, INSTALLING, &new);
        let client = s.kv.cluster().make_client();
        let [to, from] = [1, 2]
            .map(|gid| GroupClerk::new(client.ends_to(&s.kv.cluster().group(gid).server_names())));
        let mut surviving = spread.in_shards(|shard| old.gid_of(shard) == Gid::FIRST).keys;
        let has_keys = |shard: &ShardId| spread.in_shards(|it| it == *shard).keys.len() > 1;
        let moving = ShardId::all().filter(|shard| old.gid_of(*shard) != Gid::FIRST);
        let moving: Vec<ShardId> = moving.filter(has_keys).collect();
        for (shard, is_whole) in [(moving[0], true), (moving[1], false)] {
            let num = new.num();
            assert_eq!(from.freeze_shard(SETTLE, shard, num), Ok(Ok(())));
            let args = CopyArgs { shard, num, number: 0, after: None };
            let mut chunk = from.copy_shard(SETTLE, &args).unwrap().unwrap();
            if !is_whole {
                chunk.entries.truncate(1);
                chunk.is_last = false;
            }
            surviving.extend(chunk.entries.iter().map(|(key, ..)| key.clone()));
            assert_eq!(to.install_shard(SETTLE, &InstallArgs { shard, chunk, num }), Ok(Ok(())));
        }

        lose_disks(&s, 2);
        assert_refused_by(&s, 2);
        assert_eq!(s.sck.accept_loss(Gid::new(2)), Ok(true));
        assert_eq!(change.resume(), Ok(Change::Done));
        let ck = s.kv.make_clerk();
        for (key, value) in spread.keys.iter().zip(&spread.values) {
            let expected =
                if surviving.contains(key) { Ok(value.clone()) } else { Err(Error::NoKey) };
            let got = ck.get_until(labrt::now() + 2 * SETTLE, key).map(|(value, _)| value);
            assert_eq!(
                got, expected,
                "Get({key}) has the wrong result; this breaks the rule \
                 \"after a loss, a shard serves what has arrived\""
            );
        }
        s.finish();
    });
}

#[test]
fn each_loss_has_to_be_accepted_5b() {
    lab_test!(|| {
        let (s, spread) = start("Test (5B): two groups lose their disks ...", 3);
        let old = s.sck.query().unwrap();
        let change = hold_change(&s, RECORDED, &leaving(&s, &[2, 3]));
        let mut owners = old.shards().iter().map(|gid| gid.get());
        let first = owners.find(|gid| *gid != 1).expect("the other groups have shards");
        let lost = [first, if first == 2 { 3 } else { 2 }]; // in the order of their shards
        lost.into_iter().for_each(|gid| lose_disks(&s, gid));
        for gid in lost {
            assert_refused_by(&s, gid);
            assert_eq!(s.sck.accept_loss(Gid::new(gid)), Ok(true));
        }
        assert_eq!(change.resume(), Ok(Change::Done));
        s.check_all(&s.kv.make_clerk(), &spread.in_shards(|it| old.gid_of(it) == Gid::FIRST));
        s.finish();
    });
}

// ---- deleting moved shards ----

/// A controller stops before its first Delete, and the old group is down while the next controller
/// takes over. A third one must delete the data.
#[test]
fn deletion_is_made_up_for_5b() {
    lab_test!(|| {
        let (s, spread) = start("Test (5B): deletion is made up for ...", 1);
        let all = s.data_bytes(1).into_iter().max().expect("the group has servers");
        s.start_group(2);
        let change = hold_change(&s, PUBLISHED, &joining(&s, group(2)));
        assert!(s.is_member(&s.sck, 2), "the controller was stopped before it published");
        s.shutdown(1);
        assert_eq!(s.controller().0.init_controller(), Ok(()));
        s.start_servers(1);
        // After a restart, this also makes the group apply its log again.
        s.check_all(&s.kv.make_clerk(), &spread);
        sleep(SETTLE);
        assert_eq!(
            s.data_bytes(1),
            [all; 3],
            "the data bytes of group 1 have changed before any Delete was due to reach it"
        );

        assert_eq!(s.controller().0.init_controller(), Ok(()));
        assert_stores_only_its_shards(&s, 1, 1, &spread);
        assert_eq!(change.resume(), Ok(Change::Done));
        s.check_all(&s.kv.make_clerk(), &spread);
        s.finish();
    });
}

/// The controller gives up on a silent group only if that group has left.
#[test]
fn a_member_that_was_silent_for_many_changes_deletes_its_shards_5b() {
    lab_test!(|| {
        let (s, spread) = start("Test (5B): a member is silent for many changes ...", 1);
        s.start_group(2);
        let change = hold_change(&s, PUBLISHED, &joining(&s, group(2)));
        s.shutdown(1);
        assert_eq!(change.resume(), Ok(Change::Done));
        make_idle_changes(&s);
        s.start_servers(1);
        // After a restart, this also makes the group apply its log again.
        s.check_all(&s.kv.make_clerk(), &spread);
        assert_eq!(s.sck.init_controller(), Ok(()));
        assert_stores_only_its_shards(&s, 1, 1, &spread);
        s.finish();
    });
}

/// Group 2 leaves and is shut down before its Delete. Then other servers join under its gid.
#[test]
fn a_reused_gid_does_not_wait_for_its_former_servers_5b() {
    lab_test!(|| {
        const NEW_NAMES: u64 = 7;
        let (s, spread) = start("Test (5B): a gid joins again with other servers ...", 2);
        let change = hold_change(&s, PUBLISHED, &leaving(&s, &[2]));
        s.kv.cluster().exit_group(2);
        assert_eq!(change.resume(), Ok(Change::Done));
        s.start_group_as(NEW_NAMES, Gid::new(2));
        let renamed = group(NEW_NAMES).into_values().map(|servers| (Gid::new(2), servers));
        assert_eq!(s.sck.change_config_to(&joining(&s, renamed.collect())), Ok(Change::Done));
        assert!(s.join_groups(&s.sck, &[3]));
        assert_stores_only_its_shards(&s, NEW_NAMES, 2, &spread);

        make_idle_changes(&s);
        let store = kvsrv::Clerk::new(s.kv.cluster().make_client().end_to(STORE_SERVER));
        let (text, _) = store.get("shard-configuration").unwrap();
        let record: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(
            record["garbage"].to_string(),
            "[]",
            "the record still lists shards to delete; this breaks the rule \
             \"the controller stops asking servers that have left\""
        );
        s.check_all(&s.kv.make_clerk(), &spread);
        s.finish();
    });
}

// ---- the first configuration ----

/// Holds the Put with which `init_config` stores a configuration with group 1.
fn hold_first_configuration(title: &str) -> (Sharded, Held<()>) {
    let s = Sharded::bare(title, true);
    s.start_group(1);
    let mut config = ShardConfig::new();
    config.join_balance(group(1)).unwrap();
    let init = Held::after(&s, 0, move |sck| sck.init_config(&config));
    (s, init)
}

/// The repeated Put returns `Maybe`, and the store has this controller's configuration.
#[test]
fn the_first_configuration_survives_a_lost_reply_5b() {
    lab_test!(|| {
        let (s, init) = hold_first_configuration("Test (5B): init_config loses a reply ...");
        init.line.lose_replies();
        sleep(SETTLE);
        assert_eq!(init.resume(), Ok(()), "init_config fails after Maybe from the store");
        let ck = s.kv.make_clerk();
        s.check_all(&ck, &s.spread_puts(&ck));
        s.finish();
    });
}

/// As in the previous test, the repeated Put returns `Maybe`, but this time another controller has
/// stored its configuration first.
#[test]
fn a_lost_reply_does_not_hide_another_first_configuration_5b() {
    lab_test!(|| {
        let (s, init) = hold_first_configuration("Test (5B): init_config loses a race ...");
        assert_eq!(s.sck.init_config(&ShardConfig::new()), Ok(()));
        init.line.lose_replies();
        sleep(SETTLE);
        assert_eq!(
            init.resume(),
            Err(ControllerError::Initialised),
            "init_config has the wrong result; this breaks the rule \
             \"after Maybe, init_config checks whose configuration is stored\""
        );
        assert_eq!(s.sck.query(), Ok(ShardConfig::new()));
        s.finish();
    });
}
