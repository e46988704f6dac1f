//! The membership at each log index. Overwriting a membership entry restores the previous one.
//!
//! A server needs its membership in almost every step, so it cannot search the log for it. Instead,
//! [`History`] keeps a copy of the membership entries, and is told about every change to the log.

use super::entry::{MAGIC, Member};
use super::set::Members;
use crate::consensus::Config;
use crate::types::{Command, Index};

/// The membership changes that the snapshot and the log record.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::consensus) struct History {
    /// The configured membership, which applies as long as there is no change.
    initial: Members,
    /// The membership after the last of `changes`, kept here so that it is decoded only once.
    latest: Members,
    /// If `true`, every command belongs to the service, and `changes` stays empty.
    is_fixed: bool,
    /// The last change that the snapshot covers and all later ones, in the order of the log.
    changes: Vec<Change>,
}

/// One membership entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Change {
    /// The index of the entry, or the last index of the snapshot that covers it.
    index: Index,
    command: Command,
}

impl History {
    /// The history of an empty log.
    pub(in crate::consensus) fn new(config: &Config) -> History {
        let initial = config.members.unwrap_or_else(|| Members::first(config.servers));
        History {
            initial,
            latest: initial,
            is_fixed: config.members.is_none(),
            changes: Vec::new(),
        }
    }

    /// The current membership, whether or not its entry is committed.
    #[inline]
    pub(in crate::consensus) fn latest(&self) -> Members {
        self.latest
    }

    /// The index of the latest change; 0 if there was none.
    pub(in crate::consensus) fn changed_at(&self) -> Index {
        self.changes.last().map_or(Index::ZERO, |change| change.index)
    }

    /// The last membership entry at or before `index`.
    pub(in crate::consensus) fn entry_at(&self, index: Index) -> Option<&Command> {
        self.changes.iter().rfind(|change| change.index <= index).map(|change| &change.command)
    }

    /// Whether the command starts with the prefix that is reserved for membership entries.
    pub(in crate::consensus) fn reserves(&self, command: &Command) -> bool {
        !self.is_fixed && command.starts_with(&MAGIC)
    }

    /// Records that `command`, which may be a membership entry, was appended at `index`.
    #[inline]
    pub(in crate::consensus) fn appended(&mut self, index: Index, command: &Command) {
        if self.reserves(command) {
            self.changes.push(Change { index, command: command.clone() });
            self.refresh_latest();
        }
    }

    /// Records that the entries at `index` and after it were removed.
    pub(in crate::consensus) fn truncated_from(&mut self, index: Index) {
        if self.changed_at() >= index {
            self.changes.retain(|change| change.index < index);
            self.refresh_latest();
        }
    }

    /// Records that a snapshot has replaced the log up to `last`, and that later entries were kept.
    /// `entry` is the last membership entry that the snapshot covers.
    pub(in crate::consensus) fn rebased(&mut self, last: Index, entry: Option<&Command>) {
        if self.is_fixed {
            return;
        }
        self.changes.retain(|change| change.index > last);
        if let Some(command) = entry {
            self.changes.insert(0, Change { index: last, command: command.clone() });
        }
        self.refresh_latest();
    }

    /// Like [`rebased`](History::rebased), for a snapshot that has replaced the whole log.
    pub(in crate::consensus) fn reset(&mut self, last: Index, entry: Option<&Command>) {
        self.changes.clear();
        self.rebased(last, entry);
    }

    fn refresh_latest(&mut self) {
        let list = self.changes.last().and_then(|change| Member::decode(&change.command));
        self.latest = list.map_or(self.initial, |list| Members::of(&list));
    }
}
