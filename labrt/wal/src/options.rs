//! How a directory is used.

use std::sync::Arc;
use std::time::Duration;

use crate::NeededFiles;

/// The options for a directory. They may differ at each start.
#[derive(Clone, Debug)]
pub struct Options {
    /// The size in bytes at which a new log file begins. A file is removed once a snapshot covers
    /// all its entries.
    pub file_bytes: u64,
    /// Whether to sync. Without syncs, a power cut can lose or mix up everything. Only for tests.
    pub sync: bool,
    /// Whether writes wait while the disk is full, however long. Otherwise they fail.
    pub waits_for_room: bool,
    pub after_sync: AfterSync,
    /// A list that the log keeps up to date. If the caller verifies that list, a write to a log
    /// file that was moved or deleted succeeds while another log file is left, and the caller must
    /// then save a snapshot.
    #[doc(hidden)] // for the server framework
    pub needed_files: Option<NeededFiles>,
}

impl Default for Options {
    /// Files of 64 MiB, with syncs.
    fn default() -> Options {
        Options {
            file_bytes: 64 << 20,
            sync: true,
            waits_for_room: false,
            after_sync: AfterSync::default(),
            needed_files: None,
        }
    }
}

/// A function that is called after each sync of the log, with the duration of the sync.
#[derive(Clone, Default)]
pub struct AfterSync(Option<Arc<dyn Fn(Duration) + Send + Sync>>);

impl AfterSync {
    /// Calls `callback` on the task that writes. `callback` must not block.
    pub fn new(callback: impl Fn(Duration) + Send + Sync + 'static) -> AfterSync {
        AfterSync(Some(Arc::new(callback)))
    }

    pub(crate) fn call(&self, took: Duration) {
        if let Some(callback) = &self.0 {
            callback(took);
        }
    }
}

impl std::fmt::Debug for AfterSync {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AfterSync({})", if self.0.is_some() { "…" } else { "nothing" })
    }
}
