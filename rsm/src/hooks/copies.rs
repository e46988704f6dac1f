//! Snapshots that are written in the background from a copy of the machine
//! ([`StateMachine::copy_to_save`]), and snapshots on demand.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::channel::{Receiver, RecvTimeoutError};
use log::{debug, error};
use raft::{ApplyMsg, Index, Raft};

use crate::reader::guarded;
use crate::shared::Shared;
use crate::{Rsm, StateMachine};

/// How often an idle reader checks whether a delayed snapshot can begin.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(crate) struct Copies {
    /// See [`Rsm::take_snapshot`].
    is_demanded: AtomicBool,
    /// Whether the machine has ever made a copy.
    are_used: AtomicBool,
    /// Whether a copy is being written.
    is_writing: AtomicBool,
    /// Whether a snapshot is waiting for the previous one. Only the reader uses this.
    is_delayed: AtomicBool,
    /// Whether the reader is retrying that snapshot. A new demand must still wait for an entry.
    is_retrying: AtomicBool,
}

impl Copies {
    /// Whether to take a snapshot now, given whether the size of the log makes one due. A new copy
    /// waits until the previous one is on disk, so that at most one occupies memory.
    pub(crate) fn schedule(&self, is_due: bool, raft: &Raft) -> bool {
        let is_demanded =
            self.is_demanded.load(Ordering::Acquire) && !self.is_retrying.load(Ordering::Relaxed);
        if is_demanded {
            self.is_demanded.store(false, Ordering::Release);
        } else if !is_due && !self.is_delayed.load(Ordering::Relaxed) {
            return false;
        }
        let is_busy = self.is_writing.load(Ordering::Acquire)
            || (self.are_used.load(Ordering::Relaxed) && raft.saves_snapshot());
        self.is_delayed.store(is_busy, Ordering::Relaxed);
        !is_busy
    }

    /// Waits for the next message, and meanwhile retries a delayed snapshot with `compact`, because
    /// no further entry may come. The reader has to do this, since only it knows the index that the
    /// machine has reached.
    pub(crate) fn next_message(
        &self,
        applied: &Receiver<ApplyMsg>,
        compact: &mut dyn FnMut(),
    ) -> Option<ApplyMsg> {
        while self.is_delayed.load(Ordering::Relaxed) {
            match applied.recv_timeout(RETRY_INTERVAL) {
                Err(RecvTimeoutError::Timeout) => {}
                received => return received.ok(),
            }
            self.is_retrying.store(true, Ordering::Relaxed);
            let retried = guarded(&mut *compact);
            self.is_retrying.store(false, Ordering::Relaxed);
            if let Err(problem) = retried {
                error!(target: "rsm", "stopping after a failed snapshot: {problem}");
                return None;
            }
        }
        applied.recv().ok()
    }
}

/// Writes a copy of the machine as the snapshot up to `index`, on a task of its own.
pub(crate) fn save<M: StateMachine>(shared: &Arc<Shared<M>>, index: Index, copy: M) {
    shared.hooks.copies.are_used.store(true, Ordering::Relaxed);
    shared.hooks.copies.is_writing.store(true, Ordering::Release);
    let write = shared.hooks.format.snapshot_later();
    let to_raft = Arc::clone(shared);
    shared.node.spawn_detached("rsm-snapshot", move || {
        let read_back = &to_raft.hooks.read_back;
        match guarded(move || read_back.checked_snapshot(&copy, true, write)) {
            Ok(None) => {}
            Ok(Some(snapshot)) => {
                debug!(target: "rsm", "snapshot of {} bytes up to {index}", snapshot.len());
                to_raft.raft.snapshot(index, snapshot);
            }
            Err(problem) => {
                error!(target: "rsm", "stopping after a failed snapshot: {problem}");
                to_raft.stop();
            }
        }
        to_raft.hooks.copies.is_writing.store(false, Ordering::Release);
    });
}

impl<M: StateMachine> Rsm<M> {
    /// Takes a snapshot after the next entry, whatever the size of the log, or as soon after it as
    /// the previous snapshot has been written. Data that the machine has deleted since the last
    /// snapshot then disappears from the disk too.
    pub fn take_snapshot(&self) {
        self.shared.hooks.copies.is_demanded.store(true, Ordering::Release);
    }
}
