//! The store's size and revision, for callers that must not wait for the store.
//!
//! The store is locked while it executes an entry or installs a snapshot, which can take seconds.
//! If the event loop waited for that, so would `/livez` and every client. It gets the last known
//! [`Summary`] instead, which the server's periodic work keeps fresh.

use parking_lot::Mutex;

use super::Router;
use crate::store::Store;

/// The numbers that describe a store.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Summary {
    pub(crate) keys: usize,
    pub(crate) bytes: u64,
    pub(crate) revision: u64,
}

/// The last known [`Summary`]. Its lock is never held while waiting for anything.
#[derive(Debug, Default)]
pub(super) struct LastSummary(Mutex<Summary>);

impl LastSummary {
    fn update(&self, store: &Store) -> Summary {
        let summary =
            Summary { keys: store.len(), bytes: store.bytes(), revision: store.revision() };
        *self.0.lock() = summary;
        summary
    }

    /// Records the revision of a write, so that its client never sees an older one afterwards.
    pub(super) fn advance_to(&self, revision: u64) {
        let mut summary = self.0.lock();
        summary.revision = summary.revision.max(revision);
    }
}

impl Router {
    /// The summary of this server's store, or the last known one if the store is in use.
    pub(crate) fn summary(&self) -> Summary {
        let current = self.rsm.try_with_machine(|store| self.last_summary.update(store));
        current.unwrap_or_else(|| *self.last_summary.0.lock())
    }

    /// Waits for the store, and returns its summary. Never call this on the event loop.
    pub(crate) fn await_summary(&self) -> Summary {
        let current = self.rsm.read_machine(|store| self.last_summary.update(store));
        current.unwrap_or_else(|| *self.last_summary.0.lock())
    }
}
