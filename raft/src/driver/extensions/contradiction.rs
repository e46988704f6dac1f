//! Detects a leader that contradicts a committed entry.
//!
//! Raft rules this out (§5.4) unless a disk has lost data that it had saved, for example because an
//! operator restored a stale data directory. The core panics in that case, which suits tests. A
//! real server stops instead and reports the entry, so that its program can protect the disk: it
//! may hold the last copy of acknowledged entries.

use log::error;

use crate::consensus::Node;
use crate::driver::Raft;
use crate::driver::shared::{Shared, State};
use crate::messages::Request;
use crate::types::{Index, LogPosition};

/// The state of the check for leaders that contradict a committed entry.
#[derive(Default)]
pub(in crate::driver) struct ContradictionCheck {
    /// An earlier run knew the entries up to here to be committed. `None` while the check is off.
    known_committed: Option<Index>,
    /// The contradicted entry, once the check has found one.
    found: Option<Index>,
}

impl Shared {
    /// Stops the server if the check is on and a current leader's request contradicts a committed
    /// entry. Call this before the core sees the request.
    #[inline]
    pub(in crate::driver) fn stop_if_contradicted(&self, state: &mut State, request: &Request) {
        let Some(known_committed) = state.contradiction_check.known_committed else { return };
        if self.has_stopped() || request.term() < state.node.term() {
            return;
        }

        let committed = state.node.commit().max(known_committed);
        let Some(index) = first_conflict(&state.node, request, committed) else { return };

        error!(target: "raft", "this server stops: a leader contradicts committed entry {index}");
        state.contradiction_check.found = Some(index);
        self.stop(state);
    }
}

/// The first index up to `committed` for which the request and the node's log have different terms.
fn first_conflict(node: &Node, request: &Request, committed: Index) -> Option<Index> {
    let is_committed = |position: &LogPosition| position.index <= committed;
    let conflicts = |position: &LogPosition| {
        node.term_at(position.index).is_some_and(|own_term| own_term != position.term)
    };

    let conflict = match request {
        Request::Append(args) => {
            let entries = args.entries.iter().enumerate().map(|(offset, entry)| LogPosition {
                index: args.prev.index.next() + offset,
                term: entry.term,
            });
            std::iter::once(args.prev).chain(entries).take_while(is_committed).find(conflicts)
        }
        Request::Snapshot(args) => Some(args.snapshot.last).filter(is_committed).filter(conflicts),
        Request::Vote(_) | Request::TimeoutNow(_) => None,
    };
    conflict.map(|position| position.index)
}

impl Raft {
    /// Makes this server stop, with its log untouched, if a leader ever contradicts a committed
    /// entry. `committed` is the last index of the saved log that an earlier run knew to be
    /// committed, or 0. Call this before the server receives requests. If you call it again, the
    /// higher index counts.
    ///
    /// The check cannot detect a leader whose snapshot ends beyond all the entries committed here.
    pub fn stop_at_contradictions(&self, committed: Index) {
        let mut state = self.shared.state.lock();
        let check = &mut state.contradiction_check;
        check.known_committed = check.known_committed.max(Some(committed));
    }

    /// The index of the contradicted entry, if this server has
    /// [stopped](Raft::stop_at_contradictions) for that reason. Do not restart it from this disk,
    /// because it would forget what was committed and let the leader overwrite it.
    pub fn contradiction(&self) -> Option<Index> {
        self.shared.state.lock().contradiction_check.found
    }
}
