//! One server of a third-party Raft [`Library`], and the I/O that the library leaves to its user.
//!
//! A *step* is one input to the library: a tick, a message, a proposal or a snapshot. After each,
//! the driver calls [`State::finish_step`], which keeps this order so that nothing unsaved becomes
//! visible:
//!
//! ```text
//! save to disk ─▶ check invariants ─▶ deliver to the service ─▶ return the messages to send
//! ```
//!
//! Entries are counted in two ways. An *index* is a position in the library's log, which may
//! contain no-op entries. A *number* counts only commands, and is what the service takes for an
//! index. Each command and snapshot carries its number in its data ([`Numbered`]).
//!
//! ```text
//! index    1       2   3   4       5
//! entry    no-op   a   b   no-op   c
//! number           1   2           3
//! ```

mod checker_view;

use std::collections::BTreeMap;
use std::sync::Arc;

use labrt::channel::Sender;
use labrt::{Persister, WriteError};
use raftcheck::{Changes, Log};

use self::checker_view::CheckerView;
use super::contents::Contents;
use super::library::{Envelope, Library, Outbox, Payload, Position, View};
use super::numbering::Numbered;
use super::parcel::Outgoing;
use super::storage;
use crate::apply_msg::ApplyMsg;
use crate::inside::Inside;
use crate::types::{Command, Index, Term};

/// One server of a library, and what the driver has saved and delivered for it.
pub(super) struct State {
    pub(super) library: Box<dyn Library>,
    /// The data of commands and snapshots, for a library that does not store it.
    contents: Arc<Contents>,
    /// The data of the entry that this step has proposed.
    proposed: Option<Command>,
    /// The channel to the service; `None` once the server has stopped.
    apply: Option<Sender<ApplyMsg>>,
    checker: raftcheck::Server,
    on_disk: Fingerprint,
    /// The highest commit index so far. A library's commit index may decrease (Figure 2,
    /// AppendEntries, rule 5), which is harmless.
    commit_index: u64,
    last_applied: u64,
    /// The index of each delivered command since the last snapshot, by its number.
    index_by_number: BTreeMap<u64, u64>,
}

impl State {
    /// Wraps a library that was just started from its disk, and shows that state to the checker.
    pub(super) fn new(
        library: Box<dyn Library>,
        contents: Arc<Contents>,
        apply: Sender<ApplyMsg>,
        checker: raftcheck::Server,
    ) -> State {
        let on_disk = Fingerprint::of(&*library);
        let base = library.view().base.index;
        let state = State {
            library,
            contents,
            proposed: None,
            apply: Some(apply),
            checker,
            on_disk,
            commit_index: base,
            last_applied: base,
            index_by_number: BTreeMap::new(),
        };
        state.checker.observe(&CheckerView { state: &state, view: state.library.view() });
        state
    }

    /// Stops the server, which closes the service's channel.
    pub(super) fn stop(&mut self) {
        self.apply = None;
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.apply.is_none()
    }

    /// Proposes `command` under this number. Returns whether the library has accepted it.
    pub(super) fn propose(&mut self, number: u64, command: &[u8]) -> bool {
        let data = Numbered { number, bytes: command }.encode();
        let copy = Command::from(&data[..]);
        let is_accepted = self.library.propose(data);
        self.proposed = is_accepted.then_some(copy);
        is_accepted
    }

    /// Passes the service's snapshot up to `number` to the library, unless it has a newer one.
    pub(super) fn compact(&mut self, number: u64, snapshot: &[u8]) {
        let Some(&index) = self.index_by_number.get(&number) else { return };
        self.index_by_number = self.index_by_number.split_off(&number); // forgets earlier commands

        if index > self.library.view().base.index {
            let last = position(&*self.library, index);
            let data = Numbered { number, bytes: snapshot }.encode();
            self.contents.add_snapshot(index, Command::from(&data[..]));
            self.library.compact(last, data);
        }
    }

    /// Completes a step of the library: saves, checks and delivers. Returns the messages to send.
    pub(super) fn finish_step(&mut self, disk: &Persister) -> Result<Vec<Outgoing>, WriteError> {
        let mut outbox = Outbox::default();
        self.library.flush(&mut outbox);
        let view = self.library.view();

        // An accepted proposal is now the last entry of the log.
        if let Some(data) = self.proposed.take() {
            self.contents.add_command(position(&*self.library, view.last), data);
        }

        let log = self.save_if_changed(view, disk)?;
        self.commit_index = self.commit_index.max(view.commit).max(view.base.index);
        let changes = Changes { log, ..Changes::default() };
        self.checker.observe_changes(&CheckerView { state: self, view }, changes);

        self.deliver_snapshot(view.base);
        self.deliver_commands();
        Ok(outbox.envelopes.into_iter().map(|envelope| self.with_size(envelope, view)).collect())
    }

    /// Saves the state if it has changed. Returns what the checker may assume about the log.
    fn save_if_changed(&mut self, view: View, disk: &Persister) -> Result<Log, WriteError> {
        let current = Fingerprint::of(&*self.library);
        if current == self.on_disk {
            return Ok(Log::Same);
        }
        storage::save(disk, view, self.snapshot(), self.entries(view))?;
        self.on_disk = current;
        Ok(Log::Unknown)
    }

    /// Delivers the snapshot, which ends at `base`, if the service has not got that far.
    fn deliver_snapshot(&mut self, base: Position) {
        if self.last_applied >= base.index {
            return;
        }
        let data = self.snapshot();
        let snapshot = data
            .as_deref()
            .and_then(Numbered::decode)
            .expect("a snapshot has the data that it got");
        self.send_to_service(ApplyMsg::Snapshot {
            index: Index::new(snapshot.number),
            term: Term::new(base.term),
            data: Arc::new(snapshot.bytes.to_vec()),
        });
        self.last_applied = base.index;
    }

    /// Delivers the newly committed entries, except for no-ops.
    fn deliver_commands(&mut self) {
        while self.last_applied < self.commit_index {
            self.last_applied += 1;
            let term = Term::new(self.library.term_at(self.last_applied));
            let data = self.data_at(self.last_applied);
            let Some(Numbered { number, bytes }) = Numbered::decode(&data) else { continue };

            self.index_by_number.insert(number, self.last_applied);
            self.send_to_service(ApplyMsg::Command {
                index: Index::new(number),
                term,
                command: bytes.into(),
            });
        }
    }

    /// Never waits, because the channel has no bound.
    fn send_to_service(&self, message: ApplyMsg) {
        if let Some(apply) = &self.apply {
            let _ = apply.send(message); // the service may have stopped
        }
    }

    /// Adds to a message the size of the data that it carries, for the tests that count bytes.
    fn with_size(&self, envelope: Envelope, view: View) -> Outgoing {
        let bytes = match envelope.payload {
            Payload::Entries(indexes) => {
                let in_log = indexes.start.max(view.base.index + 1)..indexes.end.min(view.last + 1);
                in_log.map(|index| self.data_at(index).len()).sum()
            }
            Payload::Snapshot => self.snapshot().map_or(0, |data| data.len()),
        };
        Outgoing { to: envelope.to, bytes, message: envelope.message }
    }
}

/// Reading the log.
impl State {
    /// The number of the last command in the log or the snapshot.
    pub(super) fn last_number(&self) -> u64 {
        let View { base, last, .. } = self.library.view();
        let entries = (base.index + 1..=last).rev().map(|index| self.data_at(index));
        let mut newest_first = entries.chain(self.snapshot());
        newest_first.find_map(|data| Some(Numbered::decode(&data)?.number)).unwrap_or(0)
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

    /// The term and the data of each entry after the snapshot.
    fn entries(&self, view: View) -> Vec<(u64, Command)> {
        let indexes = view.base.index + 1..=view.last;
        indexes.map(|index| (self.library.term_at(index), self.data_at(index))).collect()
    }

    /// The log and the library's own indexes, for the report of a failed run.
    pub(super) fn inside(&self) -> Inside {
        let view = self.library.view();
        Inside {
            entries: self.entries(view),
            commit_index: view.commit,
            last_applied: self.last_applied,
            snapshot_index: view.base.index,
            snapshot_term: view.base.term,
        }
    }
}

fn position(library: &dyn Library, index: u64) -> Position {
    Position { index, term: library.term_at(index) }
}

/// A few values that change whenever the persistent state does. The end of the snapshot (`base`)
/// and of the log (`last`) stand for all entries, because logs that end at the same position are
/// equal (Log Matching, §5.3).
#[derive(Clone, Copy, PartialEq, Eq)]
struct Fingerprint {
    term: u64,
    vote: Option<usize>,
    base: Position,
    last: Position,
}

impl Fingerprint {
    fn of(library: &dyn Library) -> Fingerprint {
        let View { term, vote, base, last: last_index, .. } = library.view();
        let last = if last_index > base.index { position(library, last_index) } else { base };
        Fingerprint { term, vote, base, last }
    }
}
