//! Mistakes of operators, and the ways to correct them: groups that do not exist, changes that must
//! be withdrawn, groups that have lost their disks.

mod interrupted;

use std::time::Duration;

use kvapi::{Clerk as _, Version};
use shardkv::{Change, ConfigNum, ControllerError, Gid, ShardId};
use tester::{assert_eq, lab_test};

use crate::harness::{Sharded, background, group, within};
use crate::line::STORE_SERVER;

/// A group that is never started, for example because of a typing error.
const NOBODY: u64 = 9;

/// The operator joins a group that does not exist. All keys stay available. The operator can see
/// the group for which the change waits, and withdraws the change. The next change succeeds.
#[test]
fn a_group_that_does_not_exist_takes_nothing_down_5b() {
    lab_test!(|| {
        let s = Sharded::new("Test (5B): a group that does not exist ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let (joins, sck) = (s.clone(), s.controller().0);
        let joined = background(move || joins.join(&sck, NOBODY));
        labrt::sleep(Duration::from_secs(10));
        s.check_all(&ck, &spread);
        let progress = s.sck.progress().unwrap().expect("a change is under way");
        assert_eq!(progress.waits_for, [Gid::new(NOBODY)]);
        assert!(progress.can_be_withdrawn && progress.config.is_member(Gid::new(NOBODY)));
        assert_eq!(s.sck.withdraw(), Ok(()));
        assert_eq!(s.sck.progress(), Ok(None));
        assert_eq!(joined.recv(), Ok(Change::Superseded));
        let gid = s.new_gid();
        assert!(s.join_groups(&s.sck, &[gid]));
        s.check_all(&ck, &spread);
        s.finish();
    });
}

/// The same mistake, but the operator does not withdraw the change. A later change replaces it,
/// because its group does not exist. A change whose groups all exist is not replaced.
#[test]
fn a_change_that_waits_for_nobody_is_replaced_5b() {
    lab_test!(|| {
        let s = Sharded::new("Test (5B): a change that waits for nobody ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let (joins, sck) = (s.clone(), s.controller().0);
        let stuck = background(move || joins.join(&sck, NOBODY));
        labrt::sleep(Duration::from_secs(5));
        let gid = s.new_gid();
        s.start_group(gid);
        assert_eq!(s.join(&s.sck, gid), Change::Done);
        assert_eq!(stuck.recv(), Ok(Change::Superseded));
        assert!(s.is_member(&s.sck, gid) && !s.is_member(&s.sck, NOBODY));
        s.check_all(&ck, &spread);
        s.finish();
    });
}

/// A change has frozen its first shard, and its controller has disappeared. After the change is
/// withdrawn, every shard is served by its old group again. The shards have a new number, so late
/// requests of the change are rejected.
#[test]
fn a_withdrawn_change_gives_shards_back_5b() {
    lab_test!(|| {
        let s = Sharded::new("Test (5B): a change is taken back ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let before = s.sck.query().unwrap();
        let gid = s.new_gid();
        s.start_group(gid);
        let mut change = before.clone();
        change.join_balance(group(gid)).unwrap();
        let moved = ShardId::all().find(|shard| change.gid_of(*shard) != Gid::FIRST).unwrap();
        // The record of a controller that exited in the middle of the change.
        let client = s.kv.cluster().make_client();
        let store = kvsrv::Clerk::new(client.end_to(STORE_SERVER));
        let (text, version) = store.get("shard-configuration").unwrap();
        let mut record: serde_json::Value = serde_json::from_str(&text).unwrap();
        record["next"] = serde_json::json!({ "config": change, "phase": "Freezing" });
        store.put("shard-configuration", &record.to_string(), version).unwrap();
        let servers = client.ends_to(&s.kv.cluster().group(1).server_names());
        let clerk = shardkv::group::GroupClerk::new(servers);
        let second = Duration::from_secs(1);
        assert_eq!(clerk.freeze_shard(second, moved, change.num()), Ok(Ok(())));
        let frozen = spread.in_shards(|shard| shard == moved);
        let (reader, key) = (s.kv.make_clerk(), frozen.keys[0].clone());
        let early = background(move || reader.get(&key));
        assert!(within(second, &early).is_none(), "not linearizable: a frozen shard is served");

        assert!(s.sck.progress().unwrap().is_some_and(|progress| progress.can_be_withdrawn));
        assert_eq!(s.sck.withdraw(), Ok(()));
        s.check_all(&ck, &spread);
        let now = s.sck.query().unwrap();
        assert_eq!((now.num(), now.shards()), (ConfigNum::new(3), before.shards()));
        let refused = Ok(Err(kvapi::Error::WrongGroup));
        let late = clerk.freeze_shard(second, moved, change.num());
        assert_eq!(late, refused, "a Freeze of an old configuration is not refused");
        // The next change begins. Then the Thaw request of the withdrawal arrives again. If it were
        // executed, two groups would serve the shard.
        assert_eq!(clerk.freeze_shard(second, moved, now.num().next()), Ok(Ok(())));
        let late = clerk.thaw_shard(second, moved, now.num());
        assert_eq!(late, refused, "a Thaw of an old configuration is not refused");
        assert_eq!(s.join(&s.sck, gid), Change::Done);
        assert_eq!(s.sck.withdraw(), Ok(()), "there is nothing to take back");
        s.check_all(&ck, &spread);
        s.finish();
    });
}

/// The operator withdraws changes while their controller is executing them. Both write the same
/// record, and only one of two Puts for the same version succeeds. Either the change is withdrawn,
/// and no part of it remains in progress, or it is too late, and the change is made.
#[test]
fn a_change_is_withdrawn_while_it_goes_on_5b() {
    lab_test!(|| {
        let s = Sharded::new("Test (5B): withdrawals race with changes ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let gid = s.new_gid();
        s.start_group(gid);
        let operator = s.controller().0;
        let store = kvsrv::Clerk::new(s.kv.cluster().make_client().end_to(STORE_SERVER));
        let is_under_way = || {
            let (text, _) = store.get("shard-configuration").unwrap();
            !serde_json::from_str::<serde_json::Value>(&text).unwrap()["next"].is_null()
        };
        for _ in 0..20 {
            let (changes, sck) = (s.clone(), s.controller().0);
            let was_member = s.is_member(&s.sck, gid);
            let changing = tester::spawn(move || {
                if was_member { changes.leave(&sck, gid) } else { changes.join(&sck, gid) }
            });
            while !is_under_way() && !changing.is_finished() {}
            labrt::sleep(Duration::from_micros(labrt::random_range(0..20_000)));
            let withdrawn = operator.withdraw();
            let goes_on = is_under_way();
            assert!(
                withdrawn.is_err() || !goes_on,
                "a change of the configuration goes on, though it was withdrawn"
            );
            let outcome = changing.join().unwrap();
            let is_done = s.is_member(&s.sck, gid) != was_member;
            assert_eq!(is_done, outcome == Change::Done);
            assert!(is_done || withdrawn.is_ok(), "{withdrawn:?}, and the change is gone");
        }
        s.check_all(&ck, &spread);
        s.finish();
    });
}

/// Once shards may have been installed, a change can only be finished.
#[test]
fn a_change_that_installs_is_not_withdrawn_5b() {
    lab_test!(|| {
        let s = Sharded::new("Test (5B): too late to take a change back ...", true, None);
        let gid = s.new_gid();
        s.start_group(gid);
        let mut change = s.sck.query().unwrap();
        change.join_balance(group(gid)).unwrap();
        let store = kvsrv::Clerk::new(s.kv.cluster().make_client().end_to(STORE_SERVER));
        let (text, version) = store.get("shard-configuration").unwrap();
        let mut record: serde_json::Value = serde_json::from_str(&text).unwrap();
        record["next"] = serde_json::json!({ "config": change, "phase": "Installing" });
        store.put("shard-configuration", &record.to_string(), version).unwrap();
        assert_eq!(s.sck.withdraw(), Err(ControllerError::TooLate(change.num())));
        assert_eq!(s.sck.init_controller(), Ok(()));
        assert_eq!(
            s.sck.query(),
            Ok(change),
            "a new controller has not finished the change of shards"
        );
        s.finish();
    });
}

/// The first group leaves, loses its disks, and starts again with the same number. A clerk that was
/// idle still has the first configuration. The group has received no shard, so it must not serve
/// this clerk. It can join again.
#[test]
fn a_group_that_comes_back_empty_serves_nothing_5b() {
    lab_test!(|| {
        let s = Sharded::new("Test (5B): a group comes back with empty disks ...", true, None);
        let old = s.kv.make_clerk();
        assert_eq!(s.kv.put(&old, "x", "first", Version::ZERO), Ok(()));
        let gid = s.new_gid();
        assert!(s.join_groups(&s.sck, &[gid]));
        assert!(s.leave_groups(&s.sck, &[1]));
        let new = s.kv.make_clerk();
        assert_eq!(s.kv.put(&new, "x", "second", Version::new(1)), Ok(()));
        s.start_group(1);
        labrt::sleep(Duration::from_secs(2));
        s.kv.check_get(&old, "x", "second", Version::new(2));
        assert_eq!(s.kv.put(&old, "x", "third", Version::new(2)), Ok(()));
        assert_eq!(s.join(&s.sck, 1), Change::Done);
        assert!(s.leave_groups(&s.sck, &[gid]));
        s.kv.check_get(&new, "x", "third", Version::new(3));
        s.finish();
    });
}

/// A member group loses all its disks. Its shards are not served, and no change can move them until
/// the operator accepts the loss. Then these shards start empty, and the group joins again. No
/// other data is lost.
#[test]
fn the_loss_of_a_group_can_be_accepted_5b() {
    lab_test!(|| {
        let s = Sharded::new("Test (5B): the loss of a group is accepted ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let gid = s.new_gid();
        assert!(s.join_groups(&s.sck, &[gid]));
        let config = s.sck.query().unwrap();
        let was_lost = |shard| config.gid_of(shard) == Gid::new(gid);
        s.kv.cluster().exit_group(gid);
        s.start_group(gid);
        let mut without = config.clone();
        without.leave_balance(&[Gid::new(gid)]).unwrap();
        let refused = s.sck.change_config_to(&without);
        assert!(matches!(refused, Err(ControllerError::Refused { .. })), "{refused:?}");
        assert_eq!(s.sck.accept_loss(Gid::FIRST), Ok(false), "no shard moves away from it");
        assert_eq!(s.sck.accept_loss(Gid::new(gid)), Ok(true));
        s.witness.forget_keys();
        assert_eq!(s.sck.change_config_to(&without), Ok(Change::Done));
        s.check_all(&ck, &spread.in_shards(|shard| !was_lost(shard)));
        let lost = spread.in_shards(was_lost);
        assert!(!lost.keys.is_empty());
        for key in &lost.keys {
            assert_eq!(ck.get(key), Err(kvapi::Error::NoKey));
            assert_eq!(ck.put(key, "again", Version::ZERO), Ok(()));
        }
        assert_eq!(s.join(&s.sck, gid), Change::Done);
        for key in &lost.keys {
            assert_eq!(ck.get(key), Ok(("again".into(), Version::new(1))));
        }
        s.finish();
    });
}

/// A large shard moves once, in chunks. The change sends only a small multiple of the data.
#[test]
fn a_large_shard_moves_once_5b() {
    lab_test!(|| {
        const VALUES: usize = 16;
        const VALUE: usize = 1 << 20;
        let s = Sharded::new("Test (5B): a large shard moves once ...", true, None);
        let ck = s.kv.make_clerk();
        let (shard, value) = (ShardId::of_key("k"), "v".repeat(VALUE));
        let keys: Vec<String> = (0..)
            .map(|i| format!("k{i}"))
            .filter(|key| ShardId::of_key(key) == shard)
            .take(VALUES)
            .collect();
        for key in &keys {
            ck.put(key, &value, Version::ZERO).unwrap();
        }
        let gid = s.new_gid();
        s.start_group(gid);
        labrt::sleep(Duration::from_secs(1));
        let before = s.kv.cluster().bytes_total();
        let its = s.clone();
        let changes = background(move || [its.join(&its.sck, gid), its.leave(&its.sck, 1)]);
        // Measure during the move, because copying chunks until the time limit takes a CPU minute.
        let results = loop {
            let results = within(Duration::from_millis(10), &changes);
            let (sent, data) = ((s.kv.cluster().bytes_total() - before) as usize, VALUES * VALUE);
            // The data is copied to the controller, installed on the leader, and sent to its two
            // followers.
            assert!(sent < 6 * data, "{sent} bytes were sent to move a shard of {data}");
            if let Some(results) = results {
                break results;
            }
        };
        assert_eq!(results, [Change::Done; 2]);
        for key in &keys {
            let got = ck.get(key);
            let is_there = got == Ok((value.clone(), Version::new(1)));
            assert!(is_there, "after its shard has moved, Get({key}) does not return what was put");
        }
        s.finish();
    });
}
