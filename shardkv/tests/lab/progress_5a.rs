//! Part 5A: shards that do not move stay available.
//!
//! Each test spreads a dataset over five groups, disturbs some of the shards, and reads the keys of
//! the others under a time limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use shardkv::{Gid, ShardConfig, ShardId};
use tester::kv::TestClerk;
use tester::lab_test;

use crate::dataset::Dataset;
use crate::harness::Fixture;

/// How many groups join group 1 before the disturbance. They get the numbers 2 to 5.
const ADDED_GROUPS: usize = 4;

/// Two of five groups are down. Keys of the other groups are served as usual.
#[test]
fn progress_shutdown_5a() {
    /// Enough for the 25 or so keys that any even division of the shards leaves with two groups.
    const TIME_LIMIT: Duration = Duration::from_secs(2);

    lab_test!(|| {
        let fixture = Fixture::new("Test (5A): progress ...");
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);
        let gids = fixture.new_gids(ADDED_GROUPS);
        fixture.add_groups(&gids);

        let (down_gids, running_gids) = gids.split_at(ADDED_GROUPS / 2);
        for &gid in down_gids {
            fixture.group(gid).shutdown();
        }

        // The time limit is fair only if the running groups have their usual share of the keys.
        let config = fixture.config();
        check_is_balanced(&config);
        let served = dataset.in_shards(|shard| running_gids.contains(&config.gid_of(shard).get()));
        let gets = fixture.spawn(move |fixture| fixture.check_dataset(&clerk, &served));
        assert!(
            gets.recv_timeout(TIME_LIMIT).is_ok(),
            "the Gets for groups that are up took more than {} s in all",
            TIME_LIMIT.as_secs()
        );
        fixture.finish();
    });
}

/// Checks that no group owns two shards more than another.
fn check_is_balanced(config: &ShardConfig) {
    let shard_count = |gid: &Gid| config.shards().iter().filter(|owner| *owner == gid).count();
    let counts: Vec<usize> = config.groups().keys().map(shard_count).collect();
    let fewest = counts.iter().copied().min().unwrap_or_default();
    assert!(
        counts.iter().all(|&count| count <= fewest + 1),
        "the shards are divided unevenly: the groups have {counts:?} shards"
    );
}

/// A group joins and leaves all the time. Keys that do not move stay available, although their
/// groups take part in the changes.
#[test]
fn progress_join_5a() {
    /// A number that none of the other groups has.
    const JOINING_GID: u64 = 7;
    const READ_TIME: Duration = Duration::from_secs(4);
    /// This allows 40 ms for each Get.
    const MIN_GETS: usize = 100;

    lab_test!(|| {
        let fixture = Fixture::new("Test (5A): progress ...");
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);
        fixture.add_groups(&fixture.new_gids(ADDED_GROUPS));
        let staying = staying_data_of_involved_groups(&fixture, &dataset, JOINING_GID);

        // One task makes the changes, while another counts how many Gets succeed.
        let should_stop = Arc::new(AtomicBool::new(false));
        let changes = fixture.spawn({
            let should_stop = Arc::clone(&should_stop);
            move |fixture| join_and_leave_repeatedly(fixture, JOINING_GID, &should_stop)
        });
        let reader = fixture.spawn(move |fixture| read_for(fixture, &clerk, &staying, READ_TIME));

        let Ok(gets) = reader.recv_timeout(2 * READ_TIME) else {
            let seconds = 2 * READ_TIME.as_secs();
            panic!("a loop of Gets of shards that do not move has not ended in {seconds} s");
        };
        assert!(
            gets >= MIN_GETS,
            "only {gets} Gets of shards that do not move in {} s, not {MIN_GETS}",
            READ_TIME.as_secs()
        );

        should_stop.store(true, Ordering::SeqCst);
        changes.recv().expect("the changes end");
        fixture.finish();
    });
}

/// Selects the keys that a careless solution would block while group `gid` joins and leaves. Their
/// shards stay in place, but belong to groups that exchange other shards with `gid`.
fn staying_data_of_involved_groups(fixture: &Fixture, dataset: &Dataset, gid: u64) -> Dataset {
    let after_join = fixture.controller.config_after_join(gid);
    let mut after_leave = after_join.clone();
    after_leave.leave_balance(&[Gid::new(gid)]).unwrap();

    let is_moving = |shard| after_join.gid_of(shard) != after_leave.gid_of(shard);
    let involved_groups: Vec<Gid> = ShardId::all()
        .filter(|&shard| is_moving(shard))
        .map(|shard| after_leave.gid_of(shard))
        .collect();
    dataset.in_shards(|shard| {
        !is_moving(shard) && involved_groups.contains(&after_leave.gid_of(shard))
    })
}

/// Adds and removes the group, each time with new servers, until `should_stop` is set.
fn join_and_leave_repeatedly(fixture: &Fixture, gid: u64, should_stop: &AtomicBool) {
    while !should_stop.load(Ordering::SeqCst) {
        assert!(fixture.try_add_group(&fixture.controller, gid), "G{gid} has not joined");
        assert!(fixture.try_remove_group(&fixture.controller, gid), "G{gid} has not left");
    }
}

/// Checks the whole dataset again and again for at least `time`. Returns the number of Gets.
fn read_for(fixture: &Fixture, clerk: &TestClerk, dataset: &Dataset, time: Duration) -> usize {
    let start = labrt::now();
    let mut gets = 0;
    while start.elapsed() < time {
        fixture.check_dataset(clerk, dataset);
        gets += dataset.keys.len();
    }
    gets
}
