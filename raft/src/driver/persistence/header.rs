//! The header on a Raft server's disk: its term, its vote, and where its log begins.
//!
//! ```text
//!   checksum │ SavedHeader │ DiskOwner (only in a group with fixed members)
//! ```
//! Both values are encoded with labgob, and the checksum covers both. The header is always replaced
//! as a whole, in one atomic write.

use labgob::NO_LIMIT;
use serde::{Deserialize, Serialize};

use super::CorruptState;
use super::checksummed::{decode_checked, encode_with_checksum};
use crate::consensus::Past;
use crate::types::{Index, LogPosition, ServerId, Term};

/// The persistent state other than the log and the snapshot, which is rewritten whenever it
/// changes. The default is the header of a server that has never run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SavedHeader {
    /// The latest term that the server has seen (`currentTerm` in Figure 2).
    pub term: Term,
    /// The candidate that it voted for in that term (`votedFor`).
    pub voted_for: Option<ServerId>,
    /// What the server knows about its own history in the group.
    pub past: Past,
    /// The position before the first record of the log.
    pub base: LogPosition,
    /// The checksum of all entries up to `base`, which that of the first log record continues.
    pub(super) checksum: u32,
    /// An index that the log on disk had reached when this header was written. A shorter log is
    /// corrupt.
    pub(super) promised: Index,
    /// `None` if the members can change, and on disks of releases up to 0.1.8. It is encoded after
    /// the other fields, so that a header without it is one of those releases.
    #[serde(skip)]
    pub(in crate::driver) owner: Option<DiskOwner>,
}

/// The server to which a disk belongs. Under another id, its vote and its log would count twice. In
/// a group of another size, majorities would no longer overlap with the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::driver) struct DiskOwner {
    pub(in crate::driver) id: ServerId,
    pub(in crate::driver) servers: u32,
}

impl SavedHeader {
    /// Decodes the header bytes that a [`Persister`](labrt::Persister) holds.
    ///
    /// # Errors
    /// [`CorruptState`] if the header is damaged.
    pub fn read(bytes: &[u8]) -> Result<SavedHeader, CorruptState> {
        if bytes.is_empty() {
            return Ok(SavedHeader::default());
        }
        decode_checked("the header", bytes, |value| {
            let mut decoder = labgob::Decoder::new(value);
            let header = decoder.decode()?;
            let rest = &value[decoder.position()..];
            let owner = if rest.is_empty() { None } else { Some(labgob::decode(rest)?) };
            Ok(SavedHeader { owner, ..header })
        })
    }

    /// Encodes the header as [`read`](SavedHeader::read) expects it.
    pub(in crate::driver) fn to_bytes(self) -> Vec<u8> {
        encode_with_checksum(|bytes| {
            labgob::encode_into(&self, NO_LIMIT, bytes)?;
            if let Some(owner) = &self.owner {
                labgob::encode_into(owner, NO_LIMIT, bytes)?;
            }
            Ok(())
        })
    }
}
