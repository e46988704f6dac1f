//! The terms of a server's recent committed entries.
//!
//! Raft notices that a leader lacks a committed entry only if the leader sends that part of the
//! log. If it sends a snapshot instead, the follower discards its log unseen, and with it perhaps
//! the last copy of acknowledged writes. So servers remember which terms their committed entries
//! had, even after compaction, and compare these when they connect.
//!
//! Servers that have forgotten a term can also elect a second leader in it, whose entries then look
//! like those of the first. So servers also tell each other which process has led each term.

use std::collections::BTreeMap;

use raft::Index;
use raft::consensus::Node;
use serde::{Deserialize, Serialize};

/// A server remembers this many terms. Terms in which nothing was committed do not count.
const MAX_TERMS: usize = 32;

/// What a server remembers of its latest terms. It is part of `identity.json`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub(super) struct Terms {
    /// Maps each term to the first and the last index that this server has seen committed in it.
    /// Entries that the server received only as part of a snapshot are not covered.
    committed: BTreeMap<u64, (u64, u64)>,
    /// Maps each term to the random id of the process that committed entries as its leader. The
    /// server's id would not be enough, because a server with a stale directory may win the same
    /// term again.
    leaders: BTreeMap<u64, u64>,
}

/// Keeps only the latest [`MAX_TERMS`] terms.
fn forget_oldest<T>(terms: &mut BTreeMap<u64, T>) {
    while terms.len() > MAX_TERMS {
        terms.pop_first();
    }
}

impl Terms {
    pub(super) fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.leaders.is_empty()
    }

    /// The last index that is recorded, or 0.
    pub(super) fn last_index(&self) -> u64 {
        self.committed.last_key_value().map_or(0, |(_, (_, last))| *last)
    }

    /// The terms of the entries after index `after` that `node` knows to be committed.
    pub(super) fn committed(node: &Node, after: u64) -> Terms {
        let mut terms = Terms::default();
        let first = node.base().index.get().max(after + 1);
        for index in first..=node.commit().get() {
            if let Some(term) = node.term_at(Index::new(index)) {
                terms.add(term.get(), index, index);
            }
        }
        terms
    }

    /// Adds the committed entries of `later`, but not its leaders.
    pub(super) fn extend(&mut self, later: Terms) {
        for (term, (first, last)) in later.committed {
            self.add(term, first, last);
        }
    }

    /// Records that the entries from `first` to `last` are committed and have this term.
    pub(super) fn add(&mut self, term: u64, first: u64, last: u64) {
        let (known_first, known_last) = self.committed.entry(term).or_insert((first, last));
        *known_first = first.min(*known_first);
        *known_last = last.max(*known_last);
        forget_oldest(&mut self.committed);
    }

    /// Records that `process` leads `term`. Returns whether that was not known yet.
    pub(super) fn add_leader(&mut self, term: u64, process: u64) -> bool {
        let is_new = self.leaders.insert(term, process).is_none();
        forget_oldest(&mut self.leaders);
        is_new
    }

    /// Adds the leaders that another server knows.
    pub(super) fn learn_leaders(&mut self, other: &Terms) {
        self.leaders.extend(&other.leaders);
        forget_oldest(&mut self.leaders);
    }

    /// A term for which `other` knows a different leader.
    pub(super) fn led_twice(&self, other: &Terms) -> Option<u64> {
        let (term, _) = self.leaders.iter().find(|&(term, our_leader)| {
            other.leaders.get(term).is_some_and(|their_leader| their_leader != our_leader)
        })?;
        Some(*term)
    }

    /// The first index that is committed here, but that `other` has committed in a later term.
    ///
    /// Terms never decrease along a log, and committed entries are the same everywhere (§5.4.3).
    /// So there is such an index only if disks have lost data. Of the two servers, this is the one
    /// whose entry Raft would overwrite.
    pub(super) fn overwritten_by(&self, other: &Terms) -> Option<u64> {
        self.committed.iter().find_map(|(&term, &(first, last))| {
            let later_start = other.first_index_after(term)?;
            (later_start <= last).then_some(later_start.max(first))
        })
    }

    /// The first index that is recorded with a later term than `term`.
    fn first_index_after(&self, term: u64) -> Option<u64> {
        let (_, (first, _)) = self.committed.iter().find(|(later, _)| **later > term)?;
        Some(*first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each range is a term, with its first and its last committed index.
    fn terms(ranges: &[(u64, u64, u64)]) -> Terms {
        let mut terms = Terms::default();
        for &(term, first, last) in ranges {
            terms.add(term, first, last);
        }
        terms
    }

    #[test]
    fn only_a_later_term_at_a_committed_index_is_a_conflict() {
        let own = terms(&[(1, 1, 4), (3, 5, 9)]);
        let conflict = |other: &[_]| own.overwritten_by(&terms(other));
        assert_eq!(conflict(&[(1, 1, 2)]), None, "the other server lags");
        assert_eq!(conflict(&[(3, 7, 9), (4, 10, 90)]), None, "the other server is ahead");
        assert_eq!(conflict(&[(3, 5, 8), (4, 9, 90)]), Some(9));
        assert_eq!(conflict(&[(2, 3, 90)]), Some(3));
        assert_eq!(
            conflict(&[(1, 1, 4), (2, 5, 90)]),
            None,
            "only the other server would lose entries"
        );
        assert_eq!(terms(&[(1, 1, 4), (2, 5, 90)]).overwritten_by(&own), Some(5));
    }

    #[test]
    fn only_the_latest_terms_are_kept() {
        let all: Vec<_> = (1..=40).map(|term| (term, term, term)).collect();
        assert_eq!(terms(&all), terms(&all[40 - MAX_TERMS..]));
        assert_eq!(terms(&all).committed.len(), MAX_TERMS);
    }

    #[test]
    fn only_the_latest_leaders_are_kept() {
        const PROCESS: u64 = 7;
        let mut own = Terms::default();
        for term in 1..=40 {
            own.add_leader(term, PROCESS);
        }
        assert_eq!(own.leaders.len(), MAX_TERMS);

        let mut other = Terms::default();
        for term in 41..=50 {
            other.add_leader(term, PROCESS);
        }
        own.learn_leaders(&other);
        assert!(own.leaders.into_keys().eq(19..=50));
    }
}
