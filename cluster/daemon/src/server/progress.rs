//! The progress of a server's state machine, for its readiness and its metrics.
//!
//! A machine that replays its log is far behind Raft. A busy one is behind too, but by a bounded
//! time, so a readiness check waits that long to tell the two apart.

mod stuck;

use std::sync::Weak;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raft::Index;

use super::running::Executing;
use stuck::StuckWatch;

/// Follows the machine of one server. One that is gone counts as having executed nothing.
pub(super) struct MachineProgress {
    /// Weak, because the server owns the group that owns this.
    server: Weak<dyn Executing>,
    /// The last index for which a check has waited in vain. Until the machine gets there, checks
    /// fail immediately, so that they do not pile up during a long replay.
    overdue: AtomicU64,
    stuck_watch: StuckWatch,
}

/// Whether the machine has executed an entry.
pub(super) enum Execution {
    Done,
    Awaited,
    Overdue,
}

impl MachineProgress {
    pub(super) fn new(server: Weak<dyn Executing>) -> MachineProgress {
        let stuck_watch = StuckWatch::start(server.clone());
        MachineProgress { server, overdue: AtomicU64::new(0), stuck_watch }
    }

    pub(super) fn is_stuck(&self) -> bool {
        self.server.upgrade().is_some_and(|server| self.stuck_watch.is_stuck(&*server))
    }

    pub(super) fn has_withdrawn(&self) -> bool {
        self.server.upgrade().is_some_and(|server| server.has_withdrawn())
    }

    pub(super) fn executed_index(&self) -> Index {
        self.server.upgrade().map_or(Index::ZERO, |server| server.executed_index())
    }

    /// Checks on the committed entry `index`, for which the caller has already `waited`.
    pub(super) fn poll(&self, index: Index, waited: Duration) -> Execution {
        let Some(server) = self.server.upgrade() else { return Execution::Overdue };
        let executed = server.executed_index();
        if executed >= index {
            return Execution::Done;
        }

        if waited >= server.longest_backlog() {
            self.overdue.fetch_max(index.get(), Ordering::Relaxed);
        }
        let is_overdue = executed.get() < self.overdue.load(Ordering::Relaxed);
        if is_overdue { Execution::Overdue } else { Execution::Awaited }
    }
}
