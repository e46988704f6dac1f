//! The disk of a [`CoreServer`](crate::CoreServer), and what a crash can leave on it.
//!
//! A [`Saved`] is the content of a disk. Each step of a node returns a [`Save`], which names the
//! parts of its state that must be written. Only those parts are copied here, so a node that
//! forgets to save something is noticed when it sends a message or restarts.

use raft_core::consensus::{Node, Save, Saved};
use raft_core::types::ServerId;

/// The content of the disk if everything in memory is saved.
pub(crate) fn in_memory(node: &Node) -> Saved {
    Saved {
        term: node.term(),
        voted_for: node.voted_for(),
        past: node.past(),
        snapshot: node.snapshot().cloned(),
        base: node.base(),
        entries: node.entries().map(|(_, entry)| entry.clone()).collect(),
    }
}

/// The content of the disk after a save (see [`Save`]).
pub(crate) fn after_save(mut disk: Saved, save: Save, node: &Node) -> Saved {
    if save.snapshot {
        disk.snapshot = node.snapshot().cloned();
    }
    if save.header {
        disk.term = node.term();
        disk.voted_for = node.voted_for();
        disk.past = node.past();
        disk.base = node.base();
    }
    if let Some(log) = save.log {
        disk.entries.truncate(log.keep);
        disk.entries.drain(..log.drop_front.min(disk.entries.len()));
        disk.entries.extend(log.append.into_iter().filter_map(|index| node.entry(index).cloned()));
    }
    disk
}

/// The contents that a crash can leave on the disk during a save, other than those `before` and
/// `after` it. The snapshot is written first. The second write may then lose any number of entries
/// from its end, and keep the rest, as `labrt::TornWrite` does.
pub(crate) fn torn_saves(before: Saved, save: Save, after: &Saved) -> Vec<Saved> {
    let mut disks = vec![Saved { snapshot: after.snapshot.clone(), ..before.clone() }];
    for lost in 1..=save.log.map_or(0, |log| log.append.len()) {
        let entries = after.entries[..after.entries.len().saturating_sub(lost)].to_vec();
        disks.push(Saved { entries, ..after.clone() });
    }
    disks.retain(|disk| *disk != before && disk != after);
    disks
}

/// Panics if a message leaves before the state that it reveals is on the disk.
pub(crate) fn assert_saved(disk: &Saved, memory: &Saved, id: ServerId) {
    assert!(
        disk == memory,
        "saved before shown: a message of {id} leaves with {}, but the disk has {}",
        describe(memory),
        describe(disk)
    );
}

fn describe(saved: &Saved) -> String {
    let vote = match saved.voted_for {
        Some(candidate) => format!("a vote for {candidate}"),
        None => "no vote".to_owned(),
    };
    format!("{}, {vote}, and {} entries after {}", saved.term, saved.entries.len(), saved.base)
}
