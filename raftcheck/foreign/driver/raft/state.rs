//! A library's state: its saves, its checks, and its deliveries to the service.
//!
//! Most libraries add a no-op entry after an election (§8), and the labs' services expect commands
//! at all indexes. So the data of each entry, and of each snapshot, begins with its *number*: its
//! index in a log without no-ops. The service sees only numbers.

use std::collections::BTreeMap;
use std::sync::Arc;

use labrt::channel::Sender;
use labrt::{Persister, WriteError};
use raftcheck::{Changes, Log, RaftState};
use serde::{Deserialize, Serialize};

use super::library::{Library, Position, Role, Start, View};
use crate::apply_msg::ApplyMsg;
use crate::inside::Inside;
use crate::options::Error;
use crate::types::{Command, Index, Term};

/// `bytes` with their number in front.
pub(super) fn numbered(number: u64, bytes: &[u8]) -> Vec<u8> {
    [&number.to_le_bytes()[..], bytes].concat()
}

/// The number and the bytes; `None` for a no-op.
fn split(data: &[u8]) -> Option<(u64, &[u8])> {
    data.split_first_chunk().map(|(number, bytes)| (u64::from_le_bytes(*number), bytes))
}

/// The content of the disk, besides the service's snapshot.
#[derive(Default, Serialize, Deserialize)]
struct Saved {
    term: u64,
    vote: Option<usize>,
    base: Position,
    /// The number of the snapshot.
    number: u64,
    entries: Vec<(u64, Command)>,
}

/// Reads the state from which a server starts.
pub(super) fn read(disk: &Persister, me: usize, servers: usize) -> Result<Start, Error> {
    let bytes = disk.read_raft_state();
    let Saved { term, vote, base, number, entries } = match bytes.is_empty() {
        true => Saved::default(),
        false => labgob::decode_with_limit(&bytes, labgob::NO_LIMIT)
            .map_err(|error| Error::Corrupt(error.to_string()))?,
    };
    let snapshot = numbered(number, &disk.read_snapshot());
    let entries = entries.into_iter().map(|(term, data)| (term, data.to_vec())).collect();
    Ok(Start { me, servers, term, vote, base, snapshot, entries })
}

/// Term, vote, the end of the snapshot and the end of the log. By Log Matching (§5.3), they change
/// whenever the persistent state does.
type Summary = (u64, Option<usize>, Position, Position);

pub(super) struct State {
    pub(super) library: Box<dyn Library>,
    /// `None` once the server has stopped.
    pub(super) apply: Option<Sender<ApplyMsg>>,
    check: raftcheck::Server,
    saved: Summary,
    /// The highest commit index so far. A library's may fall (AppendEntries, 5), which is harmless.
    commit: u64,
    applied: u64,
    /// The index of each delivered command since the last snapshot, by its number.
    indexes: BTreeMap<u64, u64>,
}

impl State {
    pub(super) fn new(
        library: Box<dyn Library>,
        apply: Sender<ApplyMsg>,
        check: raftcheck::Server,
    ) -> State {
        let (saved, base) = (summary(&*library), library.view().base.index);
        let (apply, indexes) = (Some(apply), BTreeMap::new());
        let state = State { library, apply, check, saved, commit: base, applied: base, indexes };
        state.check.observe(&Checked { state: &state, view: state.library.view() });
        state
    }

    /// The number of the last command in the log or the snapshot.
    pub(super) fn last_number(&self) -> u64 {
        let View { base, last, .. } = self.library.view();
        let mut entries = (base.index + 1..=last).rev().map(|index| self.library.entry(index).1);
        entries.find_map(split).or_else(|| self.snapshot()).map_or(0, |(number, _)| number)
    }

    fn snapshot(&self) -> Option<(u64, &[u8])> {
        (self.library.view().base.index > 0).then(|| split(self.library.snapshot()))?
    }

    /// Passes the service's snapshot up to `number` to the library, unless it has a newer one.
    pub(super) fn compact(&mut self, number: u64, data: &[u8]) {
        let Some(&index) = self.indexes.get(&number) else { return };
        self.indexes = self.indexes.split_off(&number);
        if index > self.library.view().base.index {
            self.library.compact(index, numbered(number, data));
        }
    }

    /// Completes a step of the library: saves, checks and delivers.
    pub(super) fn finish_step(&mut self, disk: &Persister) -> Result<(), WriteError> {
        let (view, now) = (self.library.view(), summary(&*self.library));
        let has_changed = now != self.saved;
        if has_changed {
            self.save(view, disk)?;
            self.saved = now;
        }
        self.commit = self.commit.max(view.commit).max(view.base.index);
        let log = if has_changed { Log::Unknown } else { Log::Same };
        let changes = Changes { log, ..Changes::default() };
        self.check.observe_changes(&Checked { state: self, view }, changes);
        self.deliver(view);
        Ok(())
    }

    fn entries(&self, view: View) -> Vec<(u64, Command)> {
        let entries = (view.base.index + 1..=view.last).map(|index| self.library.entry(index));
        entries.map(|(term, data)| (term, Command::from(data))).collect()
    }

    fn save(&self, view: View, disk: &Persister) -> Result<(), WriteError> {
        let (View { term, vote, base, .. }, snapshot) = (view, self.snapshot());
        let number = snapshot.map_or(0, |(number, _)| number);
        let saved = Saved { term, vote, base, number, entries: self.entries(view) };
        let bytes = labgob::encode_with_limit(&saved, labgob::NO_LIMIT).expect("plain values");
        disk.save(bytes, snapshot.map(|(_, bytes)| bytes.to_vec()))
    }

    /// Sends to the service what is committed. The channel has no bound, so this does not wait.
    fn deliver(&mut self, view: View) {
        let Some(apply) = self.apply.clone() else { return };
        if self.applied < view.base.index {
            let (number, bytes) = self.snapshot().expect("a snapshot has the data that it got");
            let (index, term) = (Index::new(number), Term::new(view.base.term));
            let _ = apply.send(ApplyMsg::Snapshot { index, term, data: Arc::new(bytes.to_vec()) });
            self.applied = view.base.index;
        }
        while self.applied < self.commit {
            self.applied += 1;
            let (term, data) = self.library.entry(self.applied);
            let Some((number, bytes)) = split(data) else { continue };
            self.indexes.insert(number, self.applied);
            let (index, term) = (Index::new(number), Term::new(term));
            let _ = apply.send(ApplyMsg::Command { index, term, command: bytes.into() });
        }
    }

    /// The library's own indexes, for the page of a failed run.
    pub(super) fn inside(&self) -> Inside {
        let view = self.library.view();
        Inside {
            entries: self.entries(view),
            commit_index: view.commit,
            last_applied: self.applied,
            snapshot_index: view.base.index,
            snapshot_term: view.base.term,
        }
    }
}

fn summary(library: &dyn Library) -> Summary {
    let View { term, vote, base, last: index, .. } = library.view();
    let last = (index > base.index).then(|| Position { index, term: library.entry(index).0 });
    (term, vote, base, last.unwrap_or(base))
}

/// The state after a step, for the invariant checker.
struct Checked<'a> {
    state: &'a State,
    view: View,
}

impl Checked<'_> {
    fn entry(&self, index: u64) -> Option<(u64, &[u8])> {
        let is_in_log = self.view.base.index < index && index <= self.view.last;
        is_in_log.then(|| self.state.library.entry(index))
    }
}

impl RaftState for Checked<'_> {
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
        self.state.commit
    }

    fn last_applied(&self) -> u64 {
        self.state.applied
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        let of_base = (index == self.view.base.index).then_some(self.view.base.term);
        of_base.or_else(|| Some(self.entry(index)?.0))
    }

    fn command_at(&self, index: u64) -> Option<u64> {
        Some(raftcheck::hash(self.entry(index)?.1))
    }
}
