//! Repairs a data directory in which log files or the snapshot were deleted or damaged.
//!
//! The server could not start from such a directory again. But it still has all data in memory, so
//! exiting would give up what may be the last copy. It takes a snapshot instead, after which the
//! affected files are no longer needed.

use std::time::Duration;

use labrt::Instant;
use log::{info, warn};

use crate::server::group::Group;
use crate::server::running::Running;
use crate::server::snapshot;

/// The pause between two attempts. One fails if the cluster has no leader, or if the disk is full.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The state of the repair between two polls.
#[derive(Default)]
pub(crate) struct Repair {
    /// The time of the last attempt. `None` while all files are intact.
    last_attempt: Option<Instant>,
}

impl Repair {
    /// Checks some of the files, and requests a snapshot if any is unusable. Call this several
    /// times a second.
    pub(crate) fn poll(&mut self, running: &impl Running, group: &Group) {
        group.verify_files();
        let missing = group.missing_files();
        if missing.is_empty() {
            if self.last_attempt.take().is_some() {
                info!(target: "server", "a new snapshot has replaced the affected files");
            }
            return;
        }

        if self.last_attempt.is_none() {
            warn!(
                target: "server",
                "somebody has deleted or damaged {} in the data directory. Do not stop this server \
                 until it is ready again: it is saving its data in a new snapshot",
                missing.join(", ")
            );
        }

        let is_due = self.last_attempt.is_none_or(|time| time.elapsed() >= RETRY_INTERVAL);
        if is_due {
            self.last_attempt = Some(labrt::now());
            snapshot::take_own(running);
        }
    }
}
