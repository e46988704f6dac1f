//! The state of a learner's Raft at one moment, and its translation for the invariant checker.
//!
//! [`Inside`] is the state exactly as the Raft shows it. It cannot be checked in that form, because
//! a correct Raft may keep its indexes differently from ours: its commit index may decrease
//! (AppendEntries, step 5), or begin at 0 after a restart. So [`Sample`] shows `raftcheck` only
//! what holds for every correct Raft.

use labrt::events::raft::Position;
use raft::{Command, Role, Status};
use raftcheck::{Changes, Log, RaftState};

/// The log and the indexes of a server, as its `Raft::inside` returns them.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Inside {
    /// The last entry of the snapshot. Its term is 0 if it is not known.
    pub(crate) base: Position,
    /// The term and the command of each entry after `base`.
    pub(crate) entries: Vec<(u64, Command)>,
    pub(crate) commit: u64,
    pub(crate) applied: u64,
}

impl Inside {
    pub(super) fn first_index(&self) -> u64 {
        self.base.index.saturating_add(1)
    }

    pub(super) fn last_index(&self) -> u64 {
        self.base.index.saturating_add(self.entries.len() as u64)
    }

    /// The last committed index that the server holds. Its commit index may lie beyond its log, or
    /// lag behind its snapshot, which contains only committed entries.
    pub(super) fn committed_index(&self) -> u64 {
        self.commit.min(self.last_index()).max(self.base.index)
    }

    /// The term and the command at `index`, unless that is in the snapshot or beyond the log.
    pub(super) fn entry(&self, index: u64) -> Option<&(u64, Command)> {
        let position = index.checked_sub(self.base.index)?.checked_sub(1)?;
        self.entries.get(usize::try_from(position).ok()?)
    }

    /// The difference between this log and an earlier one.
    pub(super) fn changes_since(&self, before: &Inside) -> Changes {
        let end = self.last_index().max(before.last_index());
        let differs = |index: &u64| self.entry(*index) != before.entry(*index);
        let log = (self.first_index()..=end).find(differs).map_or(Log::Same, Log::From);
        // A sample does not show whether the state is saved yet.
        Changes { log, snapshot: self.base != before.base, unsaved: true, ..Changes::default() }
    }
}

/// One sampled state of a server, as the invariant checker sees it.
#[derive(Clone, Copy)]
pub(super) struct Sample<'a> {
    pub(super) status: Status,
    pub(super) inside: &'a Inside,
    /// The highest index that the server has ever held as committed, in its log or in its snapshot.
    pub(super) commit: u64,
}

impl RaftState for Sample<'_> {
    fn term(&self) -> u64 {
        self.status.term.get()
    }

    fn role(&self) -> raftcheck::Role {
        match self.status.role {
            Role::Leader => raftcheck::Role::Leader,
            Role::Candidate => raftcheck::Role::Candidate,
            Role::Follower | Role::Stopped => raftcheck::Role::Follower,
        }
    }

    /// A sample does not show the vote.
    fn voted_for(&self) -> Option<usize> {
        None
    }

    fn first_index(&self) -> u64 {
        self.inside.first_index()
    }

    fn last_index(&self) -> u64 {
        self.inside.last_index()
    }

    fn commit_index(&self) -> u64 {
        self.commit
    }

    /// Reports that nothing is applied, because the tests check the apply channel themselves.
    fn last_applied(&self) -> u64 {
        0
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        let base = self.inside.base;
        let is_base_term_known = base.term > 0 || base.index == 0;
        if index == base.index && is_base_term_known {
            return Some(base.term);
        }
        self.inside.entry(index).map(|(term, _)| *term)
    }

    fn command_at(&self, index: u64) -> Option<u64> {
        self.inside.entry(index).map(|(_, command)| raftcheck::hash(command))
    }
}
