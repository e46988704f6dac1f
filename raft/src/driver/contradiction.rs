//! Leaders that contradict a committed entry.
//!
//! Raft rules this out (§5.4), unless a disk has forgotten what it had saved, for example because
//! an operator has put an old copy in its place. The server that notices may have the last copy of
//! acknowledged entries. The core panics there, which suits tests. A real server stops instead, and
//! reports the entry, so that its program can protect the disk.

use log::error;

use super::Raft;
use super::shared::State;
use crate::messages::Request;
use crate::types::{Index, LogPosition};

impl State {
    /// Whether this request of a present leader contradicts a committed entry. Records the entry.
    #[inline]
    pub(super) fn is_contradicted_by(&mut self, request: &Request) -> bool {
        let Some(before) = self.contradictions.committed else { return false };
        let node = &self.node;
        if self.killed || request.term() < node.term() {
            return false;
        }
        let committed = node.commit().max(before);
        let differs = |at: &LogPosition| node.term_at(at.index).is_some_and(|own| own != at.term);
        let found = match request {
            Request::Append(args) => {
                let entries = (1..).zip(&args.entries).map(|(after, entry): (usize, _)| {
                    LogPosition { index: args.prev.index + after, term: entry.term }
                });
                let all = std::iter::once(args.prev).chain(entries);
                all.take_while(|at| at.index <= committed).find(differs)
            }
            Request::Snapshot(args) => {
                Some(args.snapshot.last).filter(|at| at.index <= committed && differs(at))
            }
            Request::Vote(_) | Request::TimeoutNow(_) => None,
        };
        let Some(LogPosition { index, .. }) = found else { return false };
        error!(target: "raft", "this server stops: a leader contradicts committed entry {index}");
        self.contradictions.found = Some(index);
        true
    }
}

impl Raft {
    /// From now on, this server stops if a leader contradicts a committed entry, and leaves its log
    /// as it is. `committed` is the last entry of the saved log that is known to be committed from
    /// an earlier run, or 0. Call this before the server gets requests.
    ///
    /// Not noticed: a leader whose snapshot ends after all entries that are committed here.
    pub fn stop_at_contradictions(&self, committed: Index) {
        self.shared.state.lock().contradictions.committed = Some(committed);
    }

    /// The entry at which this server has [stopped](Raft::stop_at_contradictions). Do not start it
    /// from this disk again: it would forget what is committed, and the leader would replace it.
    pub fn contradiction(&self) -> Option<Index> {
        self.shared.state.lock().contradictions.found
    }
}
