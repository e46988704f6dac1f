//! WATCH, Redis' optimistic locking.
//!
//! WATCH reads the revision at which each key was last changed. EXEC then makes its transaction
//! conditional on those revisions, so the store itself knows nothing about watches.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use super::batch::STEP_BYTES;
use crate::store::{Bytes, Compare, Operand, Relation};

/// The keys that a connection watches. Clones are handles to the same keys.
#[derive(Clone, Default)]
pub(super) struct Watched {
    state: Arc<Mutex<Watches>>,
}

#[derive(Default)]
struct Watches {
    /// Comparisons with the revisions that the keys had at WATCH.
    compares: Vec<Compare>,
    /// The keys whose WATCH is in progress or has failed, so that their revisions are unknown.
    unread: BTreeSet<Bytes>,
    /// The memory that both use, in bytes.
    bytes: usize,
}

impl Watched {
    /// The memory that a watched key uses, in bytes.
    fn bytes_of(key: &[u8]) -> usize {
        key.len() + STEP_BYTES
    }

    /// The memory that all watched keys use.
    pub(super) fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// The memory that would be used with these keys too.
    pub(super) fn bytes_with(&self, keys: &[Bytes]) -> usize {
        let watches = self.state.lock();
        let new = keys.iter().filter(|key| !watches.unread.contains(*key));
        watches.bytes + new.map(|key| Watched::bytes_of(key.as_slice())).sum::<usize>()
    }

    /// Records that a WATCH of these keys begins. Repeating this changes nothing.
    pub(super) fn begin(&self, keys: &[Bytes]) {
        let watches = &mut *self.state.lock();
        for key in keys {
            if watches.unread.insert(key.clone()) {
                watches.bytes += Watched::bytes_of(key.as_slice());
            }
        }
    }

    /// Records the revision that WATCH has read for a key, which is 0 if the key is absent.
    pub(super) fn add(&self, key: Bytes, revision: u64) {
        let watches = &mut *self.state.lock();
        if !watches.unread.remove(&key) {
            watches.bytes += Watched::bytes_of(key.as_slice());
        }
        let to = Operand::ModRevision(revision);
        watches.compares.push(Compare { key, is: Relation::Equal, to });
    }

    /// Stops watching the keys, and returns their comparisons. `None` if a WATCH has failed.
    pub(super) fn take(&self) -> Option<Vec<Compare>> {
        let Watches { compares, unread, .. } = std::mem::take(&mut *self.state.lock());
        unread.is_empty().then_some(compares)
    }
}
