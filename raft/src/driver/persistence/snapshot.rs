//! The snapshot on a Raft server's disk (§7), which is stored in two parts:
//!
//! ```text
//!   meta   checksum of the rest │ last entry │ checksum of the data │ members, if ever changed
//!   data   the service's bytes, as it passed them to Raft
//! ```
//! The data's checksum is computed once, when the service takes the snapshot. It then travels with
//! the data to disks and to other servers, so it detects damage anywhere on the way.

use std::sync::Arc;

use labgob::NO_LIMIT;
use labrt::{Persister, StoredSnapshot, Write};
use serde::{Deserialize, Serialize};

use super::CorruptState;
use super::checksummed::{decode_checked, encode_with_checksum};
use crate::types::{Command, LogPosition, Snapshot};

/// The metadata of a snapshot: its last entry, and the checksum of its data.
#[derive(Serialize, Deserialize)]
struct SnapshotMeta {
    last: LogPosition,
    checksum: u32,
}

/// The metadata of a snapshot that covers a membership change. Builds that do not support such
/// changes reject it.
#[derive(Serialize, Deserialize)]
struct SnapshotMetaWithMembers {
    last: LogPosition,
    checksum: u32,
    members: Command,
}

/// The checksum of a snapshot's data.
pub(in crate::driver) fn checksum(data: &[u8]) -> u32 {
    crc32fast::hash(data)
}

/// Whether a snapshot still has the bytes that the service passed to Raft.
pub(in crate::driver) fn is_intact(snapshot: &Snapshot) -> bool {
    checksum(&snapshot.data) == snapshot.checksum
}

/// The write that replaces the snapshot on the disk with this one.
pub(in crate::driver) fn snapshot_write(snapshot: &Snapshot) -> Write {
    let &Snapshot { last, ref data, checksum, ref members } = snapshot;
    let meta = encode_with_checksum(|bytes| match members.clone() {
        None => labgob::encode_into(&SnapshotMeta { last, checksum }, NO_LIMIT, bytes),
        Some(members) => {
            let meta = SnapshotMetaWithMembers { last, checksum, members };
            labgob::encode_into(&meta, NO_LIMIT, bytes)
        }
    });
    let stored = StoredSnapshot { meta, data: Arc::clone(data) };
    Write { snapshot: Some(stored), ..Write::default() }
}

/// Reads the snapshot, if there is one, and verifies its metadata and its data.
pub(in crate::driver) fn load_snapshot(
    persister: &Persister,
) -> Result<Option<Snapshot>, CorruptState> {
    let Some(StoredSnapshot { meta, data }) = persister.stored_snapshot() else { return Ok(None) };
    let snapshot =
        decode_checked("the snapshot's metadata", &meta, |meta| decode_snapshot(meta, data))?;
    if !is_intact(&snapshot) {
        return Err(CorruptState::Damaged {
            part: format!("the snapshot up to {}", snapshot.last),
            problem: "its checksum does not match".into(),
        });
    }
    Ok(Some(snapshot))
}

/// Builds a snapshot from either kind of metadata. If `meta` is of neither kind, the error is the
/// one for the usual kind, without members.
fn decode_snapshot(meta: &[u8], data: Arc<Vec<u8>>) -> Result<Snapshot, labgob::Error> {
    match labgob::decode_with_limit(meta, NO_LIMIT) {
        Ok(SnapshotMeta { last, checksum }) => Ok(Snapshot::new(last, data, checksum)),
        Err(first_error) => {
            let SnapshotMetaWithMembers { last, checksum, members } =
                labgob::decode_with_limit(meta, NO_LIMIT).map_err(|_| first_error)?;
            Ok(Snapshot { last, data, checksum, members: Some(members) })
        }
    }
}
