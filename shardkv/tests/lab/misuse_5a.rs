//! Errors of controllers and groups for invalid calls.

use shardkv::{Change, ControllerError, Gid, ShardConfig, ShardId};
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
            "a shard arrives whole: group {gid} has lost its disks and cannot hand its shards \
             over, so the change must be refused, but it returns {answer:?}"
        );
        // This change does not block others, because it can be withdrawn.
        assert_eq!(s.sck.withdraw(), Ok(()));
        assert_eq!(s.sck.progress(), Ok(None));
        assert_eq!(s.sck.accept_loss(Gid::new(gid)), Ok(false), "no change is under way");
        s.finish();
    });
}
