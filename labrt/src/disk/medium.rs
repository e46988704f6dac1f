//! The interface between a disk and the storage that makes it durable, such as a write-ahead log.
//!
//! Whoever opens the storage reads its [`Content`] once, and passes it to
//! [`Persister::on`](super::Persister::on) together with the [`Medium`] that takes further writes.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{StoredSnapshot, Write, WriteError};

/// A storage medium behind a [`Persister`](super::Persister).
///
/// The persister issues one write at a time, with one exception: a write that contains only a
/// snapshot can run concurrently with another write, so that a large snapshot does not delay the
/// log.
pub trait Medium: Send + Sync {
    /// Executes a write. Returns when the write is durable, or with an error. After a crash, a
    /// write that has not returned must have taken effect completely or not at all.
    ///
    /// # Errors
    /// After an error, the persister starts no further call.
    fn write(&self, write: &Write) -> Result<(), WriteError>;

    /// Whether the medium has enough free space for this many more bytes.
    fn has_room(&self, _bytes: usize) -> bool {
        true
    }

    /// [`has_room`](Medium::has_room) for bytes that are only appended to the log. A medium may
    /// still take those when it has no room for a snapshot.
    #[doc(hidden)]
    fn has_room_in_log(&self, bytes: usize) -> bool {
        self.has_room(bytes)
    }

    /// Whether [`read_snapshot`](Medium::read_snapshot) works. Otherwise the snapshot stays in
    /// memory.
    fn can_read(&self) -> bool {
        false
    }

    /// Reads the snapshot. `None` if there is none, or if it cannot be read any more.
    fn read_snapshot(&self) -> Option<StoredSnapshot> {
        None
    }
}

/// The content of a [`Medium`] when it is opened.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Content {
    pub header: Vec<u8>,
    pub records: VecDeque<Arc<[u8]>>,
    pub snapshot: Option<StoredSnapshot>,
}

/// The medium that holds the bytes of a disk.
pub(super) struct MountedMedium {
    pub(super) medium: Box<dyn Medium>,
    /// A lock that is held during any write that changes the header or the records, so that writes
    /// reach the medium in the same order as they reach memory.
    pub(super) write_order: crate::Mutex<()>,
}
