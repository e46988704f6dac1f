//! Helpers for tests in which a former owner misses its Deletes. Later controllers must repeat
//! them, and may give up only on a group that has left.

use labrt::sleep;
use shardkv::{Change, Gid};
use tester::assert_eq;

use super::SETTLE_TIME;
use crate::dataset::Dataset;
use crate::harness::{Fixture, SERVERS, group_entry};

/// Restarts a group and reads the dataset, whose Gets make the group apply its log again.
pub fn restart_and_replay_log(fixture: &Fixture, gid: u64, dataset: &Dataset) {
    fixture.group(gid).start_servers();
    fixture.check_dataset(&fixture.make_clerk(), dataset);
}

/// Makes changes that move no shard: a spare group joins and leaves without rebalancing.
pub fn make_many_idle_changes(fixture: &Fixture) {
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
pub fn assert_stores_only_its_shards(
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
