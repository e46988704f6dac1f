//! Moved data is freed, in memory and on disk.
//!
//! The lab's own tests only require that a later snapshot is smaller. These count the bytes on each
//! server, and expect the disk to shrink without further writes. Group 1 starts with all shards.

use std::time::Duration;

use shardkv::Change;
use tester::{assert_eq, lab_test};

use crate::dataset::KEYS;
use crate::harness::{FIRST_GID, Fixture, SERVERS};

/// A change returns when the leader has executed the last Delete. After this time, so have the
/// followers.
const FOLLOWER_DELAY: Duration = Duration::from_millis(200);

/// Every server of every group has only the data of its own shards. A group that has left has no
/// data.
#[test]
fn moved_data_is_freed_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): moved data is freed ...");
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);

        // Half of the shards move.
        let new_gid = fixture.new_gid();
        fixture.add_groups(&[new_gid]);
        let config = fixture.config();
        for gid in [FIRST_GID, new_gid] {
            assert_eq!(
                fixture.data_bytes(gid),
                [dataset.owned_by(&config, gid).bytes(); SERVERS],
                "bytes of the shards that group {gid} owns"
            );
        }

        // The rest follow, while group 1 keeps running.
        assert_eq!(fixture.controller.leave(FIRST_GID), Change::Done);
        labrt::sleep(FOLLOWER_DELAY);
        assert_eq!(
            fixture.data_bytes(FIRST_GID),
            [0; SERVERS],
            "group 1 has left, and its servers keep these bytes; this breaks the rule \
             \"a former owner deletes the shard\""
        );
        assert_eq!(fixture.data_bytes(new_gid), [dataset.bytes(); SERVERS]);

        fixture.check_dataset(&clerk, &dataset);
        fixture.finish();
    });
}

/// The data also disappears from the old group's snapshot, although no further writes make its log
/// long enough for a new one.
#[test]
fn moved_data_leaves_the_disk_5b() {
    const MAX_RAFT_STATE: usize = 10_000;
    /// With such values, the data is several times as large as `MAX_RAFT_STATE`.
    const VALUE_BYTES: usize = 1000;

    lab_test!(|| {
        let title = "Test (5B): moved data leaves the disk ...";
        let fixture = Fixture::with_snapshots(title, MAX_RAFT_STATE);
        fixture.write_sized_dataset(&fixture.make_clerk(), KEYS, VALUE_BYTES);

        fixture.add_groups(&[fixture.new_gid()]);
        assert_eq!(fixture.controller.leave(FIRST_GID), Change::Done);
        labrt::sleep(FOLLOWER_DELAY);

        let bytes = fixture.group(FIRST_GID).snapshot_size();
        assert!(bytes < MAX_RAFT_STATE, "group 1 has left and keeps a snapshot of {bytes} bytes");
        fixture.finish();
    });
}
