//! Snapshots: taking and installing them (§7, Figure 13).
//!
//! ```text
//!   log                    1 2 3 4 5 6 7 8 9    the commit index is 7
//!   own snapshot at 5      [   5   ] 6 7 8 9    later entries are kept
//!   the leader's, ending
//!     at 7 or before       1 2 3 4 5 6 7 8 9    nothing new, so it is ignored
//!     at 8, same term      [      8      ] 9    later entries are kept
//!     at 8, another term   [      8      ]      the whole log is discarded
//!     at 12                [        12        ] the whole log is discarded
//! ```
//!
//! The `cover!` lines only record for tests that a rare case was reached, and you can skip them.

use std::sync::Arc;

use super::progress::{Progress, SMALL_BYTES};
use super::{Effects, Node, Role};
use crate::marks::cover;
use crate::messages::InstallSnapshotArgs;
use crate::timing::Rng;
use crate::types::{Index, LogPosition, Snapshot};

impl Node {
    /// Handles a snapshot that the service has taken after the entry at `index`.
    ///
    /// The snapshot is ignored if the service has not received that entry, or if the present
    /// snapshot is at least as new. A newer one may have come from a leader in between.
    pub(super) fn take_snapshot(&mut self, index: Index, data: Arc<Vec<u8>>, checksum: u32) {
        if index <= self.base().index || index > self.applied {
            cover!(self, OwnSnapshotTooLate if index <= self.base().index);
            return;
        }
        let term = self.term_at(index).expect("the snapshot ends at an entry not in the log");
        self.durable.compact(Snapshot::new(LogPosition { index, term }, data, checksum));
    }

    /// Handles a snapshot from the leader of the current term (InstallSnapshot, 5 to 8).
    ///
    /// A snapshot that ends at or before the commit index is ignored, because installing it would
    /// roll the service back or make it apply entries twice.
    pub(super) fn install_snapshot(
        &mut self,
        args: InstallSnapshotArgs,
        effects: &mut Effects,
        rng: &mut dyn Rng,
    ) {
        if !self.hear_leader(args.leader, rng) {
            return;
        }
        let leader_has_entries = true; // a snapshot covers at least one
        self.note_leader(leader_has_entries, effects, rng);

        let index = args.snapshot.last.index;
        if index <= self.commit {
            cover!(self, StaleSnapshot);
            return;
        }

        self.cover_installation(args.snapshot.last);
        self.durable.compact(args.snapshot.clone());
        self.commit = index;
        self.applied = index;
        effects.install = Some(args.snapshot);
    }

    /// Records the coverage point for installing a snapshot that ends at `last`.
    fn cover_installation(&mut self, last: LogPosition) {
        match self.term_at(last.index) {
            None => cover!(self, SnapshotBeyondLog),
            Some(term) if term != last.term => cover!(self, SnapshotOverConflict),
            Some(_) => cover!(self, SnapshotKeepsSuffix),
        }
    }

    /// Frees the entries that the snapshot covers, at the end of each step. A leader retains those
    /// that a follower may still need, usually as long as they are cheaper than the snapshot.
    ///
    /// Without this exception, a leader that takes frequent snapshots would send one to every
    /// follower whose reply happened to be in flight.
    pub(super) fn release_entries(&mut self) {
        if !self.durable.log().retains_entries() {
            return;
        }

        // Entries are needed by responsive followers that have not acknowledged them, and by
        // followers that are catching up from an earlier snapshot.
        let first_unacknowledged = match &self.role {
            Role::Leader(leader) => leader.followers().filter_map(Progress::lacks_from).min(),
            _ => None,
        };
        let first_to_catch_up = self.first_to_catch_up();
        let first_needed = [first_unacknowledged, first_to_catch_up].into_iter().flatten().min();

        // The latter may exceed the usual limit, or they might need one snapshot after another.
        let max_bytes = match first_to_catch_up {
            Some(_) => self.usual_retention_limit().max(self.catch_up_retention_limit()),
            None => self.usual_retention_limit(),
        };

        let after_snapshot = self.base().index.next();
        self.durable.release_entries(first_needed.unwrap_or(after_snapshot), max_bytes);
    }

    /// How many bytes of compacted entries to retain. They are worth sending if they are no larger
    /// than the snapshot, or than one small request.
    fn usual_retention_limit(&self) -> usize {
        let small_request_bytes = self.config.batch_bytes.min(SMALL_BYTES);
        let worth_sending = self.durable.snapshot_bytes().max(small_request_bytes);
        worth_sending.min(self.config.retained_bytes)
    }
}
