//! WATCH, Redis' optimistic locking.
//!
//! WATCH reads the revision at which each key was last changed. EXEC then makes its transaction
//! conditional on those revisions, so the store itself knows nothing about watches.
//!
//! A key is registered in two steps: [`Watched::begin`] before the read, and
//! [`Watched::record_revision`] after it. If the read fails, the second step is missing, and EXEC
//! is aborted rather than executed without its condition. A WATCH that does not even begin has the
//! same effect, through [`Watched::refuse`].

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use super::batch::STEP_BYTES;
use crate::store::{Bytes, Compare, Operand, Relation};

/// The keys that a connection watches. Clones are handles to the same keys.
#[derive(Clone, Default)]
pub(super) struct Watched {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// Comparisons with the revisions that the keys had at WATCH.
    compares: Vec<Compare>,
    /// The keys whose WATCH is in progress or has failed, so that their revisions are unknown.
    unread: BTreeSet<Bytes>,
    /// The memory that both use, in bytes.
    bytes: usize,
    /// A WATCH was refused before its keys were registered.
    is_refused: bool,
}

impl Watched {
    /// The memory that a watched key uses, in bytes.
    fn bytes_for_key(key: &[u8]) -> usize {
        key.len() + STEP_BYTES
    }

    /// The memory that all watched keys use.
    pub(super) fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// Whether a WATCH, successful or not, concerns the next EXEC.
    pub(super) fn is_pending(&self) -> bool {
        let state = self.state.lock();
        state.bytes > 0 || state.is_refused
    }

    /// The memory that would be used with these keys too.
    pub(super) fn bytes_with(&self, keys: &[Bytes]) -> usize {
        let state = self.state.lock();
        let new = keys.iter().filter(|key| !state.unread.contains(*key));
        state.bytes + new.map(|key| Watched::bytes_for_key(key.as_slice())).sum::<usize>()
    }

    /// Records that a WATCH of these keys begins. Repeating this changes nothing.
    pub(super) fn begin(&self, keys: &[Bytes]) {
        let state = &mut *self.state.lock();
        for key in keys {
            if state.unread.insert(key.clone()) {
                state.bytes += Watched::bytes_for_key(key.as_slice());
            }
        }
    }

    /// Records that a WATCH was answered with an error instead of beginning.
    pub(super) fn refuse(&self) {
        self.state.lock().is_refused = true;
    }

    /// Records the revision that WATCH has read for a key, which is 0 if the key is absent.
    pub(super) fn record_revision(&self, key: Bytes, revision: u64) {
        let state = &mut *self.state.lock();
        // `begin` has already counted the key, unless one WATCH names it twice.
        if !state.unread.remove(&key) {
            state.bytes += Watched::bytes_for_key(key.as_slice());
        }
        let to = Operand::ModRevision(revision);
        state.compares.push(Compare { key, is: Relation::Equal, to });
    }

    /// Stops watching the keys, and returns their comparisons. `None` if a WATCH has failed.
    pub(super) fn take(&self) -> Option<Vec<Compare>> {
        let State { compares, unread, is_refused, .. } = std::mem::take(&mut *self.state.lock());
        if unread.is_empty() && !is_refused { Some(compares) } else { None }
    }
}
