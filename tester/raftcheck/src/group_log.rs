//! Checks the three properties of the Raft paper's Figure 3 that compare the logs of different
//! servers: Log Matching, Leader Completeness and State Machine Safety.
//!
//! For each index, a [`Slot`] remembers what any server of the group has first stored, committed
//! and applied there. Every later observation must agree with it. Entries of several terms may
//! compete for an index, but only one of them may be committed:
//!
//! ```text
//! index         1     2        3
//! stored        T1    T1, T2   T2      (T2 is an entry of term 2)
//! committed     T1    T2               committing T1 at index 2 would now be a violation
//! ```
//!
//! Commands are represented by their hashes. The caller prefixes each report with the name of the
//! server.

use std::collections::VecDeque;

use crate::breach::{Checked, breach_at};

/// The number of indexes that a group remembers. Older ones are no longer checked.
const MAX_SLOTS: usize = 20_000;

/// Everything that has been observed about the log entries of one group.
#[derive(Default)]
pub(crate) struct GroupLog {
    window: Window,
    /// The highest index that any server has committed.
    commit_index: u64,
}

/// What is known about one log index.
#[derive(Default)]
struct Slot {
    /// The first entry seen at this index. It is kept apart, so that most slots do not allocate.
    first_entry: Option<SeenEntry>,
    /// The entries of other terms that were seen at this index.
    other_entries: Vec<SeenEntry>,
    /// The term of the committed entry.
    committed_term: Option<u64>,
    /// The earliest term in which a server is known to have committed the entry. Only the leaders
    /// of later terms must have it.
    committed_in: Option<u64>,
    applied: Option<Applied>,
}

/// An entry as it was seen in a log or in a message.
#[derive(Clone, Copy)]
pub(crate) struct SeenEntry {
    pub(crate) term: u64,
    /// The term of the previous entry, if it is known.
    pub(crate) prev_term: Option<u64>,
    pub(crate) command: u64,
}

/// The first command that a service has applied at an index, and the server of that service.
#[derive(Clone, Copy)]
struct Applied {
    command: u64,
    server: usize,
}

impl GroupLog {
    pub(crate) fn commit_index(&self) -> u64 {
        self.commit_index
    }

    /// Checks that the new leader of `term` has all entries, from `first` on, that leaders of
    /// earlier terms have committed. The votes for an earlier term may arrive so late that a newer
    /// leader has already committed entries; these may be missing.
    pub(crate) fn check_leader_completeness(
        &mut self,
        term: u64,
        first: u64,
        term_at: impl Fn(u64) -> Option<u64>,
    ) -> Checked {
        for index in first..=self.commit_index {
            let Some(slot) = self.window.slot(index) else { continue };
            let Some(committed) = slot.committed_term else { continue };
            if slot.committed_in.unwrap_or(committed) >= term {
                continue;
            }

            let found = term_at(index);
            if found != Some(committed) {
                return incomplete_leader(term, index, committed, found);
            }
        }
        Ok(())
    }

    /// Records an entry that was seen in a log or in a message, and checks the Log Matching
    /// Property.
    pub(crate) fn record_entry(&mut self, index: u64, entry: SeenEntry) -> Checked {
        let Some(slot) = self.window.slot(index) else { return Ok(()) };
        let SeenEntry { term, prev_term, command } = entry;
        let mut entries = slot.first_entry.iter_mut().chain(&mut slot.other_entries);
        let Some(known) = entries.find(|known| known.term == term) else {
            match slot.first_entry {
                None => slot.first_entry = Some(entry),
                Some(_) => slot.other_entries.push(entry),
            }
            return Ok(());
        };

        // Comparing the previous entries is enough: by induction, the whole prefixes are equal.
        if let (Some(here), Some(there)) = (prev_term, known.prev_term)
            && here != there
        {
            let detail = format!(
                "entry {index} of T{term} follows T{here} in this log and T{there} in another{}",
                if known.command == command { "" } else { ", which has another command" }
            );
            return breach_at("log matching", index, detail);
        }
        if known.command != command {
            let detail =
                format!("entry {index} of T{term} has different commands in this log and another");
            return breach_at("log matching", index, detail);
        }

        known.prev_term = known.prev_term.or(prev_term);
        Ok(())
    }

    /// Records that a server in `current_term` has committed the entry of `term` at `index`.
    pub(crate) fn record_commit(&mut self, index: u64, term: u64, current_term: u64) -> Checked {
        self.record_commit_as("commits an entry", index, term, current_term)
    }

    /// Like [`Self::record_commit`], for the last entry of the server's snapshot.
    pub(crate) fn record_snapshot_end(
        &mut self,
        index: u64,
        term: u64,
        current_term: u64,
    ) -> Checked {
        let action = "has a snapshot that claims to end with an entry";
        self.record_commit_as(action, index, term, current_term)
    }

    /// Records a committed entry. If it conflicts with another, the report begins with `action`.
    fn record_commit_as(
        &mut self,
        action: &str,
        index: u64,
        term: u64,
        current_term: u64,
    ) -> Checked {
        let Some(slot) = self.window.slot(index) else { return Ok(()) };
        slot.committed_in = Some(slot.committed_in.unwrap_or(current_term).min(current_term));

        let known = *slot.committed_term.get_or_insert(term);
        if known != term {
            let detail =
                format!("{action} of T{term} at {index}, where one of T{known} is committed");
            return breach_at("state machine safety", index, detail);
        }
        Ok(())
    }

    /// Records that the leader of `term` has an entry of `entry_term` at `index`, and has
    /// committed its log up to `leader_commit`.
    pub(crate) fn record_leader_entry(
        &mut self,
        term: u64,
        index: u64,
        entry_term: u64,
        leader_commit: u64,
    ) -> Checked {
        let Some(slot) = self.window.slot(index) else { return Ok(()) };
        if let (Some(committed_term), Some(committed_in)) = (slot.committed_term, slot.committed_in)
            && committed_term != entry_term
            && term > committed_in
        {
            return incomplete_leader(term, index, committed_term, Some(entry_term));
        }

        if index <= leader_commit {
            self.record_commit(index, entry_term, term)?;
            self.record_commit_index(index);
        }
        Ok(())
    }

    /// Records a server's commit index.
    pub(crate) fn record_commit_index(&mut self, index: u64) {
        self.commit_index = self.commit_index.max(index);
    }

    /// Records that the service of `server` has received `command` at `index`.
    pub(crate) fn record_applied(&mut self, server: usize, index: u64, command: u64) -> Checked {
        let Some(slot) = self.window.slot(index) else { return Ok(()) };
        let first = *slot.applied.get_or_insert(Applied { command, server });
        if first.command != command {
            let other = if first.server == server {
                "before".to_owned()
            } else {
                format!("S{} did", first.server)
            };
            let detail = format!(
                "applies another command at {index} than {other}\nhint: a committed entry was \
                 replaced, or an entry is delivered that is not committed, or at a wrong index"
            );
            return breach_at("state machine safety", index, detail);
        }
        Ok(())
    }
}

/// The leader of `term` has `found` at `index`, instead of the entry of the term `committed`.
#[cold]
fn incomplete_leader(term: u64, index: u64, committed: u64, found: Option<u64>) -> Checked {
    let found = term_or_none(found);
    let detail = format!(
        "leads T{term} without the entry committed at {index} in T{committed}; has {found} there"
    );
    breach_at("leader completeness", index, detail)
}

fn term_or_none(term: Option<u64>) -> String {
    term.map_or_else(|| "none".to_owned(), |term| format!("T{term}"))
}

/// The slots of the latest [`MAX_SLOTS`] indexes.
#[derive(Default)]
struct Window {
    /// The first slot belongs to index `forgotten + 1`.
    slots: VecDeque<Slot>,
    /// The highest index whose slot has been dropped, or 0.
    forgotten: u64,
}

impl Window {
    /// The slot of `index`, which is created if necessary. `None` if it has been forgotten.
    #[inline]
    fn slot(&mut self, index: u64) -> Option<&mut Slot> {
        let position = index.checked_sub(self.forgotten + 1)? as usize;
        if position >= self.slots.len() {
            return self.extend_slots(index, position);
        }
        self.slots.get_mut(position)
    }

    /// Adds slots up to that of `index`, which belongs at `position`, and forgets the oldest.
    fn extend_slots(&mut self, index: u64, mut position: usize) -> Option<&mut Slot> {
        // A faulty server may name any index, so do not fill a large gap.
        if position > self.slots.len() + MAX_SLOTS {
            self.slots.clear();
            self.forgotten = index - 1;
            position = 0;
        }

        self.slots.resize_with(position + 1, Slot::default);
        while self.slots.len() > MAX_SLOTS {
            self.slots.pop_front();
            self.forgotten += 1;
        }
        self.slots.back_mut()
    }
}

#[cfg(test)]
mod tests {
    use super::GroupLog;

    /// The last vote for a candidate of term 7 arrives after the leader of term 8 has committed.
    #[test]
    fn a_late_leader_of_an_earlier_term_may_lack_newer_commits() {
        let mut log = GroupLog::default();
        let leader_commit = 2;
        for (index, entry_term) in [(1, 1), (2, 8)] {
            log.record_leader_entry(8, index, entry_term, leader_commit)
                .expect("the leader of term 8 commits");
        }

        log.check_leader_completeness(7, 1, |_| None).expect("elected late");
        assert!(
            log.check_leader_completeness(9, 1, |_| None).is_err(),
            "a later leader has all of them"
        );
        assert!(log.check_leader_completeness(9, 1, |index| (index == 1).then_some(1)).is_err());
    }
}
