//! Saves a library's state, checks it, and delivers committed entries to the service.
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

use super::contents::Contents;
use super::library::{Library, Load, Outbox, Position, Role, Start, View};
use super::parcel::Outgoing;
use crate::apply_msg::ApplyMsg;
use crate::inside::Inside;
use crate::options::Error;
use crate::types::{Command, Index, Term};

/// `bytes` with their number in front.
pub(super) fn numbered(number: u64, bytes: &[u8]) -> Vec<u8> {
    [&number.to_le_bytes()[..], bytes].concat()
}

/// The number and the bytes; `None` for a no-op.
fn split_number(data: &[u8]) -> Option<(u64, &[u8])> {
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
    let Saved { term, vote, base, number, entries } = if bytes.is_empty() {
        Saved::default()
    } else {
        labgob::decode_with_limit(&bytes, labgob::NO_LIMIT)
            .map_err(|error| Error::Corrupt(error.to_string()))?
    };
    let snapshot = numbered(number, &disk.read_snapshot());
    let entries = (base.index + 1..).zip(entries);
    let entries = entries.map(|(index, (term, data))| (Position { index, term }, data.to_vec()));
    Ok(Start { me, servers, term, vote, base, snapshot, entries: entries.collect() })
}

/// Term, vote, the end of the snapshot and the end of the log. By Log Matching (§5.3), they change
/// whenever the persistent state does.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Summary {
    term: u64,
    vote: Option<usize>,
    base: Position,
    last: Position,
}

/// One server of a library, and what the driver has saved and delivered for it.
pub(super) struct State {
    pub(super) library: Box<dyn Library>,
    contents: Arc<Contents>,
    /// The data of the entry that this step has proposed.
    proposed: Option<Command>,
    /// `None` once the server has stopped.
    apply: Option<Sender<ApplyMsg>>,
    check: raftcheck::Server,
    /// What is on the disk.
    saved: Summary,
    /// The highest commit index so far. A library's commit index may decrease (Figure 2,
    /// AppendEntries, rule 5), which is harmless.
    commit: u64,
    applied: u64,
    /// The index of each delivered command since the last snapshot, by its number.
    indexes: BTreeMap<u64, u64>,
}

impl State {
    pub(super) fn new(
        library: Box<dyn Library>,
        contents: Arc<Contents>,
        apply: Sender<ApplyMsg>,
        check: raftcheck::Server,
    ) -> State {
        let saved = summary(&*library);
        let base = library.view().base.index;
        let state = State {
            library,
            contents,
            proposed: None,
            apply: Some(apply),
            check,
            saved,
            commit: base,
            applied: base,
            indexes: BTreeMap::new(),
        };
        state.check.observe(&CheckerView { state: &state, view: state.library.view() });
        state
    }

    /// Stops the server, which closes the service's channel.
    pub(super) fn stop(&mut self) {
        self.apply = None;
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.apply.is_none()
    }

    /// The number of the last command in the log or the snapshot.
    pub(super) fn last_number(&self) -> u64 {
        let View { base, last, .. } = self.library.view();
        let entries = (base.index + 1..=last).rev().map(|index| self.data_at(index));
        entries.chain(self.snapshot()).find_map(|data| Some(split_number(&data)?.0)).unwrap_or(0)
    }

    /// The data of an entry, from the library if it keeps data, and otherwise as it was proposed.
    fn data_at(&self, index: u64) -> Command {
        let proposed = || self.contents.command(position(&*self.library, index));
        self.library.data_at(index).map_or_else(proposed, Command::from)
    }

    /// The data of the snapshot, if there is one.
    fn snapshot(&self) -> Option<Command> {
        let index = self.library.view().base.index;
        if index == 0 {
            return None;
        }
        Some(self.library.snapshot().map_or_else(|| self.contents.snapshot(index), Command::from))
    }

    /// Returns whether the library has accepted the entry.
    pub(super) fn propose(&mut self, data: Vec<u8>) -> bool {
        let copy = Command::from(&data[..]);
        self.proposed = self.library.propose(data).then_some(copy);
        self.proposed.is_some()
    }

    /// Passes the service's snapshot up to `number` to the library, unless it has a newer one.
    pub(super) fn compact(&mut self, number: u64, data: &[u8]) {
        let Some(&index) = self.indexes.get(&number) else { return };
        self.indexes = self.indexes.split_off(&number);
        if index > self.library.view().base.index {
            let last = position(&*self.library, index);
            let data = numbered(number, data);
            self.contents.add_snapshot(index, Command::from(&data[..]));
            self.library.compact(last, data);
        }
    }

    /// Completes a step of the library: saves, checks and delivers. Returns the messages to send.
    pub(super) fn finish_step(&mut self, disk: &Persister) -> Result<Vec<Outgoing>, WriteError> {
        let mut out = Outbox::default();
        self.library.flush(&mut out);
        let view = self.library.view();
        let current = summary(&*self.library);
        if let Some(data) = self.proposed.take() {
            self.contents.add_command(position(&*self.library, view.last), data);
        }

        let has_changed = current != self.saved;
        if has_changed {
            self.save(view, disk)?;
            self.saved = current;
        }

        self.commit = self.commit.max(view.commit).max(view.base.index);
        let log = if has_changed { Log::Unknown } else { Log::Same };
        let changes = Changes { log, ..Changes::default() };
        self.check.observe_changes(&CheckerView { state: self, view }, changes);

        self.deliver(view);
        let outgoing =
            |(to, load, message)| Outgoing { to, bytes: self.bytes(load, view), message };
        Ok(out.0.into_iter().map(outgoing).collect())
    }

    /// The size of the entries or the snapshot that a message carries.
    fn bytes(&self, load: Load, view: View) -> usize {
        match load {
            Load::Entries(indexes) => {
                let in_log = indexes.start.max(view.base.index + 1)..indexes.end.min(view.last + 1);
                in_log.map(|index| self.data_at(index).len()).sum()
            }
            Load::Snapshot => self.snapshot().map_or(0, |data| data.len()),
        }
    }

    /// The term and the data of each entry after the snapshot.
    fn entries(&self, view: View) -> Vec<(u64, Command)> {
        let indexes = view.base.index + 1..=view.last;
        indexes.map(|index| (self.library.term_at(index), self.data_at(index))).collect()
    }

    fn save(&self, view: View, disk: &Persister) -> Result<(), WriteError> {
        let View { term, vote, base, .. } = view;
        let data = self.snapshot();
        let snapshot = data.as_deref().and_then(split_number);
        let number = snapshot.map_or(0, |(number, _)| number);
        let saved = Saved { term, vote, base, number, entries: self.entries(view) };
        let bytes = labgob::encode_with_limit(&saved, labgob::NO_LIMIT).expect("plain values");
        disk.save(bytes, snapshot.map(|(_, bytes)| bytes.to_vec()))
    }

    /// Sends to the service what is committed. The channel has no bound, so this does not wait.
    fn deliver(&mut self, view: View) {
        let Some(apply) = self.apply.clone() else { return };
        if self.applied < view.base.index {
            let data = self.snapshot();
            let (number, bytes) = data
                .as_deref()
                .and_then(split_number)
                .expect("a snapshot has the data that it got");
            let index = Index::new(number);
            let term = Term::new(view.base.term);
            let _ = apply.send(ApplyMsg::Snapshot { index, term, data: Arc::new(bytes.to_vec()) });
            self.applied = view.base.index;
        }

        while self.applied < self.commit {
            self.applied += 1;
            let term = Term::new(self.library.term_at(self.applied));
            let data = self.data_at(self.applied);
            let Some((number, bytes)) = split_number(&data) else { continue };
            self.indexes.insert(number, self.applied);
            let index = Index::new(number);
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

fn position(library: &dyn Library, index: u64) -> Position {
    Position { index, term: library.term_at(index) }
}

fn summary(library: &dyn Library) -> Summary {
    let View { term, vote, base, last: index, .. } = library.view();
    let last = if index > base.index { position(library, index) } else { base };
    Summary { term, vote, base, last }
}

/// The state after a step, for the invariant checker.
struct CheckerView<'a> {
    state: &'a State,
    view: View,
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
        self.state.commit
    }

    fn last_applied(&self) -> u64 {
        self.state.applied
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
