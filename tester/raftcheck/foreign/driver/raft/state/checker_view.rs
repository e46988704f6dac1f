//! Presents a third-party library's state to `raftcheck`, which checks Raft's invariants after
//! every step. All indexes are the library's own, so they include its no-op entries.

use raftcheck::RaftState;

use super::State;
use crate::raft::library::{Role, View};

/// The state after a step, for the invariant checker.
pub(super) struct CheckerView<'a> {
    pub(super) state: &'a State,
    /// The library's term, role and log bounds. Its `base` is the last entry of the snapshot.
    pub(super) view: View,
}

impl CheckerView<'_> {
    fn is_in_log(&self, index: u64) -> bool {
        self.view.base.index < index && index <= self.view.last
    }
}

impl RaftState for CheckerView<'_> {
    fn term(&self) -> u64 {
        self.view.term
    }

    fn role(&self) -> raftcheck::Role {
        match self.view.role {
            Role::Leader => raftcheck::Role::Leader,
            Role::Candidate => raftcheck::Role::Candidate,
            Role::Follower | Role::Stopped => raftcheck::Role::Follower,
        }
    }

    fn voted_for(&self) -> Option<usize> {
        self.view.vote
    }

    fn first_index(&self) -> u64 {
        self.view.base.index + 1
    }

    fn last_index(&self) -> u64 {
        self.view.last
    }

    fn commit_index(&self) -> u64 {
        self.state.commit_index
    }

    fn last_applied(&self) -> u64 {
        self.state.last_applied
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        if index == self.view.base.index {
            return Some(self.view.base.term);
        }
        self.is_in_log(index).then(|| self.state.library.term_at(index))
    }

    fn command_at(&self, index: u64) -> Option<u64> {
        self.is_in_log(index).then(|| raftcheck::hash(&self.state.data_at(index)))
    }
}
