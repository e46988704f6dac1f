//! Errors of controllers and groups for invalid calls.

use shardkv::{Change, ConfigError, ControllerError, Gid, ShardConfig, ShardId};
use tester::{assert_eq, lab_test};

use crate::harness::{Sharded, group};

/// A first configuration that is set twice, has different shards, or is missing.
#[test]
fn first_configuration_5a() {
    lab_test!(|| {
        let s = Sharded::bare("Test (5A): first configuration ...", true);
        assert_eq!(s.sck.query(), Err(ControllerError::NotInitialised));
        assert_eq!(s.sck.init_controller(), Err(ControllerError::NotInitialised));
        let mut config = ShardConfig::new();
        config.join_balance(group(2)).unwrap();
        let first_shard = ShardId::new(0).unwrap();
        let elsewhere = ControllerError::NotInFirstGroup(first_shard);
        assert_eq!(s.sck.init_config(&config), Err(elsewhere));
        let mut config = ShardConfig::new();
        config.join_balance(group(1)).unwrap();
        assert_eq!(s.sck.init_config(&config), Ok(()));
        assert_eq!(s.sck.init_config(&config), Err(ControllerError::Initialised));
        s.finish();
    });
}

/// A change that is based on an old configuration has no effect. A change that would leave shards
/// without a group is rejected.
#[test]
fn changes_that_cannot_be_made_5a() {
    lab_test!(|| {
        let s = Sharded::new("Test (5A): changes that cannot be made ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let stale = s.sck.query().unwrap();
        assert!(s.join_groups(&s.sck, &[s.new_gid()]));
        let now = s.sck.query().unwrap();
        let mut late = stale.clone();
        late.join_balance(group(9)).unwrap();
        assert_eq!(s.sck.change_config_to(&late), Ok(Change::Superseded));
        assert_eq!(s.sck.change_config_to(&stale), Ok(Change::Superseded));
        assert_eq!(s.sck.change_config_to(&now), Ok(Change::Done), "it is made already");
        let mut empty = now.clone();
        empty.leave_balance(&[Gid::new(1), Gid::new(2)]).unwrap();
        let homeless = ControllerError::Homeless(ShardId::new(0).unwrap());
        assert_eq!(s.sck.change_config_to(&empty), Err(homeless));
        assert_eq!(s.sck.query().unwrap(), now);
        s.check_all(&ck, &spread);
        s.finish();
    });
}

/// The configuration after `current`, as an operator would write it by editing the text.
fn edited(current: &ShardConfig, edit: impl FnOnce(String) -> String) -> ShardConfig {
    let number = |num| format!("\"Num\":{num}");
    let text = current.to_string().replace(&number(current.num()), &number(current.num().next()));
    edit(text).parse().unwrap()
}

/// A shard moves only if the number of its owner changes, so a change is rejected if it gives a
/// group's number to other servers, or its servers another number. The list of servers may change
/// in part.
#[test]
fn a_group_keeps_its_servers_5a() {
    lab_test!(|| {
        let s = Sharded::new("Test (5A): a group keeps its servers ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        assert!(s.join_groups(&s.sck, &[2]));
        s.start_group(3);
        let now = s.sck.query().unwrap();
        let shards = "[2,2,2,2,2,2,1,1,1,1,1,1]";
        let other_servers = |text: String| text.replace("server-1-", "server-3-");
        let swapped = |text| other_servers(text).replace(shards, "[1,1,1,1,1,1,2,2,2,2,2,2]");
        let other_number = |text: String| {
            text.replace(shards, "[2,2,2,2,2,2,3,3,3,3,3,3]").replace("\"1\":", "\"3\":")
        };
        let first = Gid::new(1);
        let taken = ConfigError::NameTaken { name: "server-1-0".to_owned(), gid: first };
        for (new, error) in [
            (edited(&now, other_servers), ConfigError::ServersReplaced(first)),
            (edited(&now, swapped), ConfigError::ServersReplaced(first)),
            (edited(&now, other_number), taken),
        ] {
            assert_eq!(
                s.sck.change_config_to(&new),
                Err(ControllerError::BadConfig(error)),
                "the wrong answer to an edit that assumes the balance {shards}, where the join \
                 has left {:?}",
                now.shards()
            );
            assert_eq!(s.sck.query().unwrap(), now);
        }
        let reordered = edited(&now, |text| {
            text.replace(r#""server-1-0","server-1-1""#, r#""server-1-1","server-1-0""#)
        });
        assert_eq!(s.sck.change_config_to(&reordered), Ok(Change::Done));
        s.check_all(&ck, &spread);
        s.finish();
    });
}

/// Applying both a join and a leave to a configuration raises its number by two, which is an error.
/// If another controller then makes a change, that number becomes the next one, but the
/// configuration must still not be accepted.
#[test]
fn two_edits_are_not_one_change_5a() {
    lab_test!(|| {
        let s = Sharded::new("Test (5A): two edits of one configuration ...", true, None);
        s.start_group(3);
        let mut new = s.sck.query().unwrap();
        let current = new.num();
        new.join_balance(group(3)).unwrap();
        new.leave_balance(&[Gid::new(1)]).unwrap();
        let skips = ConfigError::SkipsNumbers { current, new: new.num() };
        assert_eq!(s.sck.change_config_to(&new), Err(ControllerError::BadConfig(skips)));

        assert!(s.join_groups(&s.sck, &[2]));
        let of_rival = s.sck.query().unwrap();
        assert_eq!(s.sck.change_config_to(&new), Ok(Change::Superseded));
        assert_eq!(s.sck.query().unwrap(), of_rival);

        // The same `ShardConfig` may be edited again and again, if each edit becomes current.
        let mut config = of_rival;
        config.join_balance(group(3)).unwrap();
        assert_eq!(s.sck.change_config_to(&config), Ok(Change::Done));
        config.leave_balance(&[Gid::new(1)]).unwrap();
        assert_eq!(s.sck.change_config_to(&config), Ok(Change::Done));
        s.finish();
    });
}

/// A group that has lost its disks cannot give its shards to another group. The controller reports
/// this.
#[test]
fn a_group_that_lost_its_disks_5a() {
    lab_test!(|| {
        let s = Sharded::new("Test (5A): a group that lost its disks ...", true, None);
        let gid = s.new_gid();
        assert!(s.join_groups(&s.sck, &[gid]));
        s.kv.cluster().exit_group(gid);
        s.start_group(gid);
        let mut config = s.sck.query().unwrap();
        config.leave_balance(&[Gid::new(gid)]).unwrap();
        let answer = s.sck.change_config_to(&config);
        let refused =
            matches!(answer, Err(ControllerError::Refused { gid: at, .. }) if at.get() == gid);
        assert!(
            refused,
            "group {gid} has lost its disks and cannot hand its shards \
             over, so the change must be refused, but it returns {answer:?}"
        );
        // This change does not block others, because it can be withdrawn.
        assert_eq!(s.sck.withdraw(), Ok(()));
        assert_eq!(s.sck.progress(), Ok(None));
        assert_eq!(s.sck.accept_loss(Gid::new(gid)), Ok(false), "no change is under way");
        s.finish();
    });
}
