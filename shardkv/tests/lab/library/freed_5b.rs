//! Moved data is freed, in memory and on disk.

use std::time::Duration;

use shardkv::Change;
use tester::{assert_eq, lab_test};

use crate::harness::{KEYS, Sharded, Spread};

/// Bytes of all keys and values.
fn size(spread: &Spread) -> usize {
    spread.keys.iter().chain(&spread.values).map(String::len).sum()
}

/// Every server of every group has only the data of its own shards. A group that has left has no
/// data.
#[test]
fn moved_data_is_freed_5b() {
    lab_test!(|| {
        let s = Sharded::new("Test (5B): moved data is freed ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let gid = s.new_gid();
        assert!(s.join_groups(&s.sck, &[gid]));
        let config = s.sck.query().unwrap();
        for group in [1, gid] {
            let owned = spread.in_shards(|shard| config.gid_of(shard).get() == group);
            let bytes = s.data_bytes(group);
            assert_eq!(bytes, [size(&owned); 3], "bytes of the shards that group {group} owns");
        }
        assert_eq!(s.leave(&s.sck, 1), Change::Done);
        labrt::sleep(Duration::from_millis(200)); // the followers, too
        assert_eq!(
            s.data_bytes(1),
            [0; 3],
            "group 1 has left, and its servers keep these bytes; this breaks the rule \
             \"a former owner deletes the shard\""
        );
        assert_eq!(s.data_bytes(gid), [size(&spread); 3]);
        s.check_all(&ck, &spread);
        s.finish();
    });
}

/// The data also disappears from the disk, although there are no more writes: it is not in the old
/// group's snapshot.
#[test]
fn moved_data_leaves_the_disk_5b() {
    lab_test!(|| {
        const MAX_RAFT_STATE: usize = 10_000;
        const VALUE: usize = 1000;
        let s =
            Sharded::new("Test (5B): moved data leaves the disk ...", true, Some(MAX_RAFT_STATE));
        let ck = s.kv.make_clerk();
        s.kv.spread_puts_size(&ck, KEYS, VALUE);
        let gid = s.new_gid();
        assert!(s.join_groups(&s.sck, &[gid]));
        assert_eq!(s.leave(&s.sck, 1), Change::Done);
        labrt::sleep(Duration::from_millis(200)); // the followers, too
        let disk = s.kv.cluster().group(1).snapshot_size();
        assert!(disk < MAX_RAFT_STATE, "group 1 has left and keeps a snapshot of {disk} bytes");
        s.finish();
    });
}
