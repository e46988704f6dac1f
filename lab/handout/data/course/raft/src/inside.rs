//! The log and the indexes of a server, for the report and the timeline of a failed test.

use crate::raft::Raft;
use crate::types::Command;

/// A copy of a server's log and indexes: the result of `Raft::inside`.
///
/// When a test has failed, it repeats the run and calls `inside` between the steps of each server.
/// The timeline then shows these numbers, and the report names the first property of Figure 3 that
/// the logs violate. No verdict or grade depends on them.
///
/// End the value with `..Inside::default()`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Inside {
    /// The term and the command of each entry from index `snapshot_index + 1` on. A placeholder
    /// before the first entry does not belong here.
    pub entries: Vec<(u64, Command)>,
    /// commitIndex of Figure 2.
    pub commit_index: u64,
    /// lastApplied of Figure 2.
    pub last_applied: u64,
    /// The last index that the snapshot includes; 0 without a snapshot (§7).
    pub snapshot_index: u64,
    /// The term of that entry; 0 without a snapshot.
    pub snapshot_term: u64,
}

/// Gives `inside` to a Raft without a method of this name.
pub trait WithoutInside {
    /// Shows nothing.
    fn inside(&self) -> Option<Inside> {
        None
    }
}

impl WithoutInside for Raft {}
