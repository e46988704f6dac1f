//! Part 5A: groups join and leave.

use std::collections::BTreeMap;
use std::time::Duration;

use shardkv::{Change, Gid, ShardId};
use tester::{assert_eq, fatal, lab_test};

use crate::harness::{GROUPS, KEYS, Sharded, Spread, background, group, within};
use crate::line::Line;

/// Half of the keys move to a second group, and no more.
#[test]
fn join_basic_5a() {
    lab_test!(|| {
        let s = Sharded::new("Test (5A): a group joins...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let before = s.sck.query().unwrap();
        let gid = s.new_gid();
        assert!(s.join_groups(&s.sck, &[gid]), "a group is no member after its join");
        let after = s.sck.query().unwrap();
        assert_eq!(after.num(), before.num().next());
        assert!(after.is_member(Gid::new(gid)));
        s.check_shutdown_sharding(1, &spread);
        s.check_all(&ck, &spread);
        s.check_shutdown_sharding(gid, &spread);
        s.check_all(&ck, &spread);
        s.finish();
    });
}

/// Moved data disappears from the snapshots of its old group.
#[test]
fn delete_basic_5a() {
    lab_test!(|| {
        const MAX_RAFT_STATE: usize = 10_000;
        const VALUE: usize = 1000;
        let s = Sharded::new("Test (5A): delete ...", true, Some(MAX_RAFT_STATE));
        let ck = s.kv.make_clerk();
        let (keys, values) = s.kv.spread_puts_size(&ck, KEYS, VALUE);
        let size = |gid| {
            let config = s.sck.query().unwrap();
            let owned = config.shards().iter().position(|owner| *owner == Gid::new(gid));
            s.force_snapshots(&ck, &[owned.expect("each of two groups has shards")]);
            s.kv.cluster().group(gid).snapshot_size()
        };
        let before = size(1);
        let gid = s.new_gid();
        assert!(s.join_groups(&s.sck, &[gid]), "a group is no member after its join");
        labrt::sleep(Duration::from_secs(1)); // a controller may delete in the background
        let (old, new) = (size(1), size(gid));
        if old + new > before + MAX_RAFT_STATE {
            let config = s.sck.query().unwrap();
            let has_moved = |key: &&String| config.gid_of(ShardId::of_key(key)) != Gid::FIRST;
            fatal!(
                "the snapshots of G1 and G{gid} have {old} and {new} bytes after {} of {KEYS} keys \
                 moved to G{gid}, and that of G1 had {before} before; this breaks the rule \
                 \"a former owner deletes the shard\"",
                keys.iter().filter(has_moved).count()
            );
        }
        s.check_all(&ck, &Spread { keys, values });
        s.finish();
    });
}

/// The first group leaves, is shut down, and joins again with its old disks.
#[test]
fn join_leave_basic_5a() {
    lab_test!(|| {
        let s = Sharded::new("Test (5A): basic groups join/leave ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let gid = s.new_gid();
        assert!(s.join_groups(&s.sck, &[gid]), "a group is no member after its join");
        s.check_shutdown_sharding(1, &spread);
        s.check_all(&ck, &spread);
        assert_eq!(s.leave(&s.sck, 1), Change::Done);
        assert!(!s.is_member(&s.sck, 1), "group 1 is a member after it left");
        s.shutdown(1);
        s.check_all(&ck, &spread);
        s.start_servers(1);
        assert_eq!(s.join(&s.sck, 1), Change::Done);
        s.check_all(&ck, &spread);
        s.check_shutdown_sharding(gid, &spread);
        s.finish();
    });
}

/// A group leaves, and joins again with other servers. Clerks that know its old servers must find
/// the new ones. Catches: a clerk that caches a group's servers for ever.
#[test]
fn a_group_returns_with_other_servers_5a() {
    lab_test!(|| {
        let s = Sharded::new("Test (5A): a group returns with other servers ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let gid = s.new_gid();
        for servers in [gid, s.new_gid()] {
            s.start_group_as(servers, Gid::new(gid));
            let names = group(servers).into_values().next().unwrap();
            let mut config = s.sck.query().unwrap();
            config.join_balance(BTreeMap::from([(Gid::new(gid), names)])).unwrap();
            assert_eq!(s.sck.change_config_to(&config), Ok(Change::Done));
            let (s2, ck, spread) = (s.clone(), ck.clone(), spread.clone());
            let reads = background(move || s2.check_all(&ck, &spread));
            if within(Duration::from_secs(20), &reads).is_none() {
                s.witness.check_waits(Duration::from_secs(10), Duration::ZERO, Line::is_free);
                fatal!(
                    "the Gets have not finished 20 s after group {gid} has joined\n\
                     hint: if the group has returned with new servers, does the clerk still call \
                     the old ones?"
                );
            }
            assert_eq!(s.leave(&s.sck, gid), Change::Done);
        }
        s.finish();
    });
}

fn many_join_leave(reliable: bool) {
    let s = Sharded::new("Test (5A): many groups join/leave ...", reliable, None);
    let ck = s.kv.make_clerk();
    let spread = s.spread_puts(&ck);
    let gids = s.new_gids(GROUPS);
    assert!(s.join_groups(&s.sck, &gids), "a group is no member after its join");
    s.check_shutdown_sharding(gids[0], &spread);
    s.check_all(&ck, &spread);
    assert!(
        s.leave_groups(&s.sck, &gids),
        "a group is still a member after the change that removes it has returned\n\
         hint: has it returned Superseded without a rival, perhaps after ErrMaybe from the store?"
    );
    s.check_all(&ck, &spread);
    s.finish();
}

/// Eight groups join and leave.
#[test]
fn many_join_leave_reliable_5a() {
    lab_test!(|| many_join_leave(true));
}

/// The same test on an unreliable network.
#[test]
fn many_join_leave_unreliable_5a() {
    lab_test!(|| many_join_leave(false));
}

/// All groups restart from their disks.
#[test]
fn shutdown_5a() {
    lab_test!(|| {
        let s = Sharded::new("Test (5A): shutdown ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let gids = s.new_gids(2);
        assert!(s.join_groups(&s.sck, &gids), "a group is no member after its join");
        s.check_shutdown_sharding(gids[0], &spread);
        s.check_all(&ck, &spread);
        let all = [1, gids[0], gids[1]];
        all.iter().for_each(|gid| s.shutdown(*gid));
        all.iter().for_each(|gid| s.start_servers(*gid));
        s.check_all(&ck, &spread);
        s.finish();
    });
}
