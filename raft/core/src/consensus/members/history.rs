//! The membership at each log index. Overwriting a membership entry restores the previous one.

use super::entry::{MARK, Member};
use super::set::Members;
use crate::consensus::Config;
use crate::types::{Command, Index};

/// The membership changes that the snapshot and the log record.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::consensus) struct History {
    first: Members,
    latest: Members,
    /// The membership entries with their indexes: the last one that the snapshot covers, listed
    /// under the snapshot's last index, and all later ones. `None` if the membership is fixed.
    changes: Option<Vec<(Index, Command)>>,
}

impl History {
    pub(in crate::consensus) fn new(config: &Config) -> History {
        let first = config.members.unwrap_or_else(|| Members::first(config.servers));
        History { first, latest: first, changes: config.members.map(|_| Vec::new()) }
    }

    #[inline]
    pub(in crate::consensus) fn latest(&self) -> Members {
        self.latest
    }

    /// The index of the latest change; 0 if there was none.
    pub(in crate::consensus) fn changed_at(&self) -> Index {
        self.changes.iter().flatten().next_back().map_or(Index::ZERO, |(at, _)| *at)
    }

    /// The last membership entry at or before `index`.
    pub(in crate::consensus) fn entry_at(&self, index: Index) -> Option<&Command> {
        let mut changes = self.changes.iter().flatten().rev();
        changes.find(|(at, _)| *at <= index).map(|(_, command)| command)
    }

    /// Whether the command starts with the prefix that is reserved for membership entries.
    pub(in crate::consensus) fn reserves(&self, command: &Command) -> bool {
        self.changes.is_some() && command.starts_with(&MARK)
    }

    #[inline]
    pub(in crate::consensus) fn appended(&mut self, index: Index, command: &Command) {
        if self.reserves(command) {
            self.update(|changes| changes.push((index, command.clone())));
        }
    }

    pub(in crate::consensus) fn truncated_from(&mut self, index: Index) {
        if self.changed_at() >= index {
            self.update(|changes| changes.retain(|(at, _)| *at < index));
        }
    }

    /// Records that a snapshot has replaced the log up to `last`. `entry` is the last membership
    /// entry that it covers, and `connected` says whether the entries after it were kept.
    pub(in crate::consensus) fn rebased(
        &mut self,
        last: Index,
        entry: Option<&Command>,
        connected: bool,
    ) {
        self.update(|changes| {
            changes.retain(|(at, _)| connected && *at > last);
            changes.splice(..0, entry.map(|entry| (last, entry.clone())));
        });
    }

    fn update(&mut self, change: impl FnOnce(&mut Vec<(Index, Command)>)) {
        let Some(changes) = &mut self.changes else { return };
        change(changes);
        let list = changes.last().and_then(|(_, command)| Member::decode(command));
        self.latest = list.map_or(self.first, |list| Members::of(&list));
    }
}
