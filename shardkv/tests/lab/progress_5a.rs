//! Part 5A: shards that do not move stay available.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvapi::Version;
use shardkv::Gid;
use tester::lab_test;

use crate::harness::{Sharded, background, group, within};

/// Two of five groups are down. Keys of the other groups are served as usual.
#[test]
fn progress_shutdown_5a() {
    lab_test!(|| {
        let s = Sharded::new("Test (5A): progress ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let gids = s.new_gids(4);
        assert!(s.join_groups(&s.sck, &gids), "a group is no member after its join");
        s.shutdown(gids[0]);
        s.shutdown(gids[1]);
        let config = s.sck.query().unwrap();
        // Any even division of the shards leaves about 25 keys with the groups that are up.
        let load = |gid: &Gid| config.shards().iter().filter(|owner| *owner == gid).count();
        let loads: Vec<usize> = config.groups().keys().map(load).collect();
        let is_even = loads.iter().all(|most| loads.iter().all(|least| *most <= least + 1));
        assert!(is_even, "the shards are divided unevenly: the groups have {loads:?} shards");
        let alive = [Gid::new(gids[2]), Gid::new(gids[3])];
        let served = spread.in_shards(|shard| alive.contains(&config.gid_of(shard)));
        let checks = s.clone();
        let done = background(move || checks.check_all(&ck, &served));
        let in_time = within(Duration::from_secs(2), &done);
        assert!(in_time.is_some(), "the Gets for groups that are up took more than 2 s in all");
        s.finish();
    });
}

/// A group joins and leaves all the time. Keys that do not move stay available, although their
/// groups take part in the changes.
#[test]
fn progress_join_5a() {
    lab_test!(|| {
        const TIME: Duration = Duration::from_secs(4);
        const JOINING: u64 = 7;
        let s = Sharded::new("Test (5A): progress ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        assert!(s.join_groups(&s.sck, &s.new_gids(4)), "a group is no member after its join");
        let mut with = s.sck.query().unwrap();
        with.join_balance(group(JOINING)).unwrap();
        let mut without = with.clone();
        without.leave_balance(&[Gid::new(JOINING)]).unwrap();
        let stays = |shard| with.gid_of(shard) == without.gid_of(shard);
        let takes_part = |gid| {
            shardkv::ShardId::all().any(|shard| !stays(shard) && without.gid_of(shard) == gid)
        };
        let stable = spread.in_shards(|shard| stays(shard) && takes_part(without.gid_of(shard)));

        let stop = Arc::new(AtomicBool::new(false));
        let (changes, stopped) = (s.clone(), Arc::clone(&stop));
        let changing = background(move || {
            while !stopped.load(Ordering::SeqCst) {
                assert!(changes.join_groups(&changes.sck, &[JOINING]), "G{JOINING} has not joined");
                assert!(changes.leave_groups(&changes.sck, &[JOINING]), "G{JOINING} has not left");
            }
        });
        let (gets, kv) = (stable.clone(), s.kv.clone());
        let getting = background(move || {
            let (begin, mut count) = (labrt::now(), 0_u64);
            while begin.elapsed() < TIME {
                for (key, value) in gets.keys.iter().zip(&gets.values) {
                    kv.check_get(&ck, key, value, Version::new(1));
                    count += 1;
                }
            }
            count
        });
        let done = within(2 * TIME, &getting);
        let count = done.expect("a loop of Gets of shards that do not move has not ended in 8 s");
        assert!(count >= 100, "only {count} Gets of shards that do not move in 4 s, not 100");
        stop.store(true, Ordering::SeqCst);
        changing.recv().expect("the changes end");
        s.finish();
    });
}
