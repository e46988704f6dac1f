//! The files that the next start will need, although the running server never opens them again.
//!
//! If somebody deletes an old log file or the snapshot, every write still succeeds, and only the
//! next start fails. Until then the server has all data in memory, and a new snapshot repairs the
//! directory. So the log publishes which files it relies on, and the server polls for them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use labrt::files::Folder;

use crate::replay::log_name;
use crate::snapshots::snapshot_name;

/// A handle to the numbers of these files. Reading them never waits for the disk.
#[derive(Clone, Debug, Default)]
pub struct NeededFiles(Arc<Numbers>);

#[derive(Debug, Default)]
struct Numbers {
    oldest_log: AtomicU64,
    /// The file that is being written. Each write checks that it still exists.
    current_log: AtomicU64,
    /// 0 without a snapshot.
    snapshot: AtomicU64,
}

impl NeededFiles {
    /// Call this after a write, and before removing the files that it has made unnecessary.
    pub(crate) fn set(&self, oldest_log: u64, current_log: u64, snapshot: u64) {
        self.0.oldest_log.store(oldest_log, Ordering::SeqCst);
        self.0.current_log.store(current_log, Ordering::SeqCst);
        self.0.snapshot.store(snapshot, Ordering::SeqCst);
    }

    fn names(&self) -> Vec<String> {
        let current = self.0.current_log.load(Ordering::SeqCst);
        let logs = (self.0.oldest_log.load(Ordering::SeqCst)..current).map(log_name);
        let snapshot = Some(self.0.snapshot.load(Ordering::SeqCst)).filter(|number| *number > 0);
        logs.chain(snapshot.map(snapshot_name)).collect()
    }

    /// The names of the needed files that are no longer in `folder`.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn missing_in(&self, folder: &dyn Folder) -> io::Result<Vec<String>> {
        // The log keeps creating and removing files, so count only those that it needs both before
        // and after the listing.
        let (mut missing, present, after) = (self.names(), folder.list()?, self.names());
        missing.retain(|name| after.contains(name) && !present.contains(name));
        Ok(missing)
    }
}
