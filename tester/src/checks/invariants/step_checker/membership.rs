//! Checks that each snapshot records the right members of the group (§6, §7).
//!
//! By the time a step is checked, its snapshot has already replaced the entries that it covers. So
//! the check keeps its own copy of the log's membership entries, with which to compare it.

use std::collections::BTreeMap;

use raft::consensus::Node;
use raft::observer::Step;
use raft::{Command, Index};

/// The membership entries in the log of one server.
pub(super) struct MembershipLog {
    /// The snapshot's latest entry is stored under the snapshot's last index.
    entries: BTreeMap<Index, Command>,
}

impl MembershipLog {
    /// Copies the membership entries from the snapshot and the log of `node`.
    pub(super) fn new(node: &Node) -> MembershipLog {
        let mut entries = BTreeMap::new();
        if let Some(entry) = node.snapshot().and_then(|snapshot| snapshot.members.clone()) {
            entries.insert(node.base().index, entry);
        }
        let changes = node.entries().filter(|(index, _)| node.is_change(*index));
        entries.extend(changes.map(|(index, entry)| (index, entry.command.clone())));
        MembershipLog { entries }
    }

    /// Checks the step's snapshot, if any, and then brings the copy up to date. `own_snapshot`
    /// means that the snapshot comes from the server's own service, rather than from the leader.
    pub(super) fn follow(&mut self, step: &Step<'_>, own_snapshot: bool) {
        if step.node.config().members.is_none() {
            return; // the group has fixed members
        }
        if step.effects.save.snapshot {
            self.check_snapshot(step.node, own_snapshot);
        }
        self.update(step);
    }

    /// Checks that a snapshot records the membership that was in force at its last entry (§7),
    /// rather than an earlier or a later one.
    fn check_snapshot(&self, node: &Node, own_snapshot: bool) {
        let end = node.base().index;
        let in_snapshot = node.snapshot().and_then(|snapshot| snapshot.members.as_ref());
        let in_log = self.entries.range(..=end).next_back().map(|(_, entry)| entry);

        // A snapshot from the leader may cover entries that this log has never had.
        let contradicts_log = own_snapshot && in_snapshot != in_log;
        if contradicts_log || in_snapshot != node.members_entry(end) {
            let detail = format!(
                "{}: the snapshot up to {end} lists other members than the log had at that index \
                 (§7)",
                node.id()
            );
            labrt::sim::broken("members of a snapshot", &detail);
        }
    }

    /// Updates `entries` with what this step saves.
    fn update(&mut self, step: &Step<'_>) {
        let node = step.node;
        let save = &step.effects.save;

        // A snapshot replaces the entries that it covers.
        if save.snapshot {
            let end = node.base().index;
            self.entries = self.entries.split_off(&end.next());
            if let Some(entry) = node.snapshot().and_then(|snapshot| snapshot.members.clone()) {
                self.entries.insert(end, entry);
            }
        }

        // A write replaces all entries from its first index on.
        if let Some(write) = save.log {
            self.entries.split_off(&write.append.first);
            for index in write.append.into_iter().filter(|index| node.is_change(*index)) {
                let entry = node.entry(index).expect("it is a change");
                self.entries.insert(index, entry.command.clone());
            }
        }
    }
}
