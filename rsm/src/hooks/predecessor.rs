//! A start on a disk on which another server still runs, as in `servers[i] = start(..)`.
//!
//! rsm restores its machine before it starts Raft, because a start that the machine refuses must
//! leave that server alone. So the predecessor can still replace the snapshot in between. Raft's
//! first message is the snapshot from which it has really started. That is nearly always the same
//! one, and restoring a large state a second time would make every start take twice as long.

use std::sync::Arc;

use labrt::channel::Receiver;
use raft::{ApplyMsg, Index, Raft};

use super::Hooks;
use crate::reader::guarded_restore;
use crate::{Error, StateMachine};

impl<M: StateMachine> Hooks<M> {
    /// Takes the saved snapshot out of the apply channel of a Raft that has just started, and
    /// installs it unless it is the one that was already `restored`. Returns its last index, or
    /// `None` if there is no snapshot.
    ///
    /// The predecessor has stopped by then. So a machine that can restore its older snapshot but
    /// not this one leaves no server running, just as if it had started a moment earlier and had
    /// then been sent this snapshot. The disk stays intact.
    pub(crate) fn receive_saved_snapshot(
        &self,
        raft: &Raft,
        applied: &Receiver<ApplyMsg>,
        machine: &mut M,
        restored: Option<Arc<Vec<u8>>>,
    ) -> Result<Option<Index>, Error> {
        if raft.inspect(|node| node.snapshot().is_none()) {
            return Ok(None);
        }

        // The channel is empty only if yet another start has already stopped this server.
        let Ok(ApplyMsg::Snapshot { index, data, .. }) = applied.try_recv() else {
            return Ok(None);
        };
        if restored.as_ref() != Some(&data) {
            guarded_restore(|| self.restore(machine, &data))?;
        }
        Ok(Some(index))
    }
}
