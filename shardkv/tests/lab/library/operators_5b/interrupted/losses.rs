//! Helpers for tests in which a group loses its disks during a change.
//!
//! Such a group cannot hand its shards over, so the change fails with `Refused` until the operator
//! accepts the loss. Each shard then continues with whatever keys had reached its new owner.

use std::assert_matches;
use std::time::Duration;

use kvapi::{Clerk as _, Error};
use shardkv::group::GroupClerk;
use shardkv::messages::{Chunk, CopyArgs, InstallArgs};
use shardkv::{ConfigNum, ControllerError, Gid, ShardConfig, ShardId};
use tester::assert_eq;

use super::SECOND_GID;
use crate::dataset::Dataset;
use crate::harness::{FIRST_GID, Fixture};
use crate::library::internals::ACCEPTED;

/// Ample time for a group that is up to answer a request.
const CALL_LIMIT: Duration = Duration::from_secs(2);

/// Restarts a group with empty disks, and tells the fixture's checks that keys may now be missing.
pub fn lose_disks(fixture: &Fixture, gid: u64) {
    fixture.wipe_group(gid);
    fixture.witness.forget_keys();
}

/// Checks that the recorded change cannot get past this group, and then accepts the group's loss.
#[track_caller]
pub fn accept_loss_after_refusal(fixture: &Fixture, lost_gid: u64) {
    let result = fixture.controller.init_controller();
    assert_matches!(
        result,
        Err(ControllerError::Refused { gid, .. }) if gid.get() == lost_gid,
        "init_controller returns {result:?} although group {lost_gid} has lost its data; this \
         breaks the rule \"no data is given up until its loss is accepted\""
    );
    assert_eq!(fixture.controller.accept_loss(Gid::new(lost_gid)), Ok(true));
}

/// Checks that these keys of the dataset have their values, and that all others are absent.
pub fn assert_serves_only(fixture: &Fixture, dataset: &Dataset, surviving_keys: &[String]) {
    let clerk = fixture.make_clerk();
    for (key, value) in dataset.entries() {
        let expected =
            if surviving_keys.contains(key) { Ok(value.clone()) } else { Err(Error::NoKey) };
        let result = clerk.get_until(labrt::now() + 2 * CALL_LIMIT, key).map(|(value, _)| value);
        assert_eq!(
            result, expected,
            "Get({key}) has the wrong result; this breaks the rule \
             \"after a loss, a shard serves what has arrived\""
        );
    }
}

/// Begins the moves from group 2 to group 1 in configuration `num`: one shard arrives completely,
/// and only the first key of another. Returns the keys that have arrived.
pub fn move_part_of_data(
    fixture: &Fixture,
    dataset: &Dataset,
    old_config: &ShardConfig,
    num: ConfigNum,
) -> Vec<String> {
    let shards_with_several_keys: Vec<ShardId> = ShardId::all()
        .filter(|&shard| old_config.gid_of(shard) == Gid::new(SECOND_GID))
        .filter(|&shard| dataset.in_shards(|other| other == shard).keys.len() > 1)
        .collect();
    let whole_shard = shards_with_several_keys[0];
    let partial_shard = shards_with_several_keys[1];
    let manual = ManualMove::new(fixture, num);

    let whole_chunk = manual.freeze_and_copy(whole_shard);
    let mut arrived_keys = manual.install(whole_shard, whole_chunk);

    let mut partial_chunk = manual.freeze_and_copy(partial_shard);
    partial_chunk.entries.truncate(1);
    partial_chunk.is_last = false;
    arrived_keys.extend(manual.install(partial_shard, partial_chunk));
    arrived_keys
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
        let new_owner = fixture.group_clerk_on(&client, FIRST_GID);
        let old_owner = fixture.group_clerk_on(&client, SECOND_GID);
        ManualMove { new_owner, old_owner, num }
    }

    /// Returns the first chunk of the shard, which in these tests is all of it.
    fn freeze_and_copy(&self, shard: ShardId) -> Chunk {
        assert_eq!(self.old_owner.freeze_shard(CALL_LIMIT, shard, self.num), ACCEPTED);
        let args = CopyArgs { shard, num: self.num, number: 0, after: None };
        self.old_owner.copy_shard(CALL_LIMIT, &args).unwrap().unwrap()
    }

    /// Installs a chunk, and returns its keys.
    fn install(&self, shard: ShardId, chunk: Chunk) -> Vec<String> {
        let args = InstallArgs { shard, chunk, num: self.num };
        assert_eq!(self.new_owner.install_shard(CALL_LIMIT, &args), ACCEPTED);
        args.chunk.entries.into_iter().map(|(key, ..)| key).collect()
    }
}
