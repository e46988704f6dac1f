//! A start on a disk on which another server still runs, as in `servers[i] = start(..)`.
//!
//! rsm restores its machine before it starts Raft, because a start that the machine refuses must
//! leave that server alone. So the predecessor can still replace the snapshot in between. Raft then
//! begins after the newer snapshot, and a machine that kept the older one would silently lack the
//! requests between the two.

use labrt::Persister;

use super::Hooks;
use crate::reader::guarded_restore;
use crate::{Error, StateMachine};

/// Notices that the snapshot on a disk is replaced.
pub(crate) struct SnapshotWatch {
    disk: Persister,
    writes_before: u64,
}

impl SnapshotWatch {
    /// Call this before you read the snapshot.
    pub(crate) fn new(disk: &Persister) -> SnapshotWatch {
        SnapshotWatch { disk: disk.clone(), writes_before: disk.snapshot_write_count() }
    }

    /// Installs the snapshot that has been saved since [`new`](SnapshotWatch::new), as if the
    /// leader had sent it, and returns whether there is one. Call this once Raft owns the disk.
    ///
    /// The predecessor has stopped by then. So a machine that can restore its older snapshot but
    /// not this one leaves no server running, just as if it had started a moment earlier and had
    /// then been sent this snapshot. The disk stays intact.
    pub(crate) fn install_newer<M: StateMachine>(
        self,
        hooks: &Hooks<M>,
        machine: &mut M,
    ) -> Result<bool, Error> {
        if self.disk.snapshot_write_count() == self.writes_before {
            return Ok(false);
        }

        let snapshot = raft::read_snapshot(&self.disk).map_err(raft::Error::from)?;
        let Some(snapshot) = snapshot else { return Ok(false) };
        guarded_restore(|| hooks.restore(machine, &snapshot))?;
        Ok(true)
    }
}
