//! One server of a scenario: its consensus core, its disk and its clock.
//!
//! A save has up to two writes: first the snapshot, if there is a new one, and then term, vote and
//! log together. A script can arrange for a crash before or during the second.

use raft_core::consensus::{Config, Node, RestoreError, Save, Saved};
use raft_core::timing::{Rng, Time};
use raft_core::types::Index;

use crate::show;

/// Replaces randomness: every election timeout that a server draws has this many ticks.
pub fn fixed_timeout(ticks: u64) -> impl Rng {
    move |_low, _high| ticks
}

/// How a crash interrupts a save.
#[derive(Clone, Copy, PartialEq)]
pub enum SaveCrash {
    /// Only the snapshot, if any, reaches the disk.
    BeforeLastWrite,
    /// The last write stores the new term and vote, but leaves only this many entries in the log.
    TornWrite { entries: usize },
}

/// A server across all its crashes and restarts.
pub struct Server {
    pub config: Config,
    /// Whether the core follows the rules for slow disks. Saves take no time either way.
    tolerates_slow_disks: bool,
    /// `None` while the server is down.
    pub node: Option<Node>,
    /// What survives a crash.
    pub disk: Saved,
    /// The server's own clock, which moves only on command.
    pub now: Time,
    /// The election timeout that it will draw next, in ticks. At first it is the shortest one.
    pub election_timeout: u64,
    /// The number of times that the server has started.
    pub starts: u32,
    /// The crash that will interrupt its next save, if any.
    pub planned_crash: Option<SaveCrash>,
    /// The highest index that the service has received since the server started.
    pub applied: Index,
}

impl Server {
    /// A server that has not been started yet.
    pub fn new(config: Config, disk: Saved, tolerates_slow_disks: bool) -> Server {
        Server {
            config,
            tolerates_slow_disks,
            node: None,
            disk,
            now: Time::ZERO,
            election_timeout: config.timing.election_min,
            starts: 0,
            planned_crash: None,
            applied: Index::ZERO,
        }
    }

    /// Starts the core from the disk, and the service from the snapshot.
    pub fn start(&mut self) -> Result<&Node, RestoreError> {
        let node = self.node_from_disk()?;
        self.starts += 1;
        self.applied = node.base().index;
        Ok(self.node.insert(node))
    }

    /// The core as it would be if the server started now.
    pub fn node_from_disk(&self) -> Result<Node, RestoreError> {
        let mut rng = fixed_timeout(self.election_timeout);
        let mut node = Node::restore(self.config, self.disk.clone(), self.now, &mut rng)?;
        if self.tolerates_slow_disks {
            node.tolerate_slow_disks();
        }
        Ok(node)
    }

    /// Executes a save of `node`'s state as far as `crash` allows. Returns a description of each
    /// thing that was saved, for the script's output.
    pub fn save(&mut self, node: &Node, save: Save, crash: Option<SaveCrash>) -> Vec<String> {
        let mut descriptions = Vec::new();

        if save.snapshot {
            let snapshot = node.snapshot().cloned().expect("there is a snapshot to save");
            descriptions.push(format!("the snapshot up to {}", snapshot.last));
            self.disk.snapshot = Some(snapshot);
        }
        if crash == Some(SaveCrash::BeforeLastWrite) {
            return descriptions;
        }

        if save.header {
            let vote = show::vote(node.voted_for());
            let past = show::past_change(self.disk.past, node.past());
            descriptions.push(format!("{}, {vote}{past}", node.term()));
        }
        self.write_header_and_log(node);

        if let Some(SaveCrash::TornWrite { entries }) = crash {
            self.disk.entries.truncate(entries);
            descriptions.push(format!("only {entries} entries of log {}", show::log(node)));
        } else if save.log.is_some() {
            descriptions.push(format!("log {}", show::log(node)));
        }
        descriptions
    }

    /// The second write of a save. For simplicity it copies everything, whatever has changed.
    fn write_header_and_log(&mut self, node: &Node) {
        self.disk.term = node.term();
        self.disk.voted_for = node.voted_for();
        self.disk.past = node.past();
        self.disk.base = node.base();
        self.disk.entries = node.entries().map(|(_, entry)| entry.clone()).collect();
    }
}
