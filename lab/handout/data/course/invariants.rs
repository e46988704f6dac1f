//! Connects the servers of a cluster to the invariant checker, which is the crate `raftcheck`.
//!
//! The checker compares the servers of a group, to detect two leaders in one term, for example. So
//! it must know which server runs on which *node*, the simulated machine. It sees your Raft only
//! from outside, and exists only in the simulator.

use labrt::events::raft::Position;
#[allow(unused_imports, reason = "it serves only a Raft without the method `inside`")]
use raft::WithoutInside as _;
use raftcheck::{Checker, GroupId};

use crate::checks::inside::Inside;
use crate::checks::storms::Storms;

/// Registers only an observer of the network, because the tests judge your Raft from outside.
pub(crate) fn check_run() {
    if let Some(storms) = labrt::sim::local::<Storms>() {
        labrpc::observer::register(storms);
    }
}

/// The log and the indexes of your Raft, if it shows them. Only reports and pages use them.
pub(crate) fn inside(raft: &raft::Raft) -> Option<Inside> {
    let shown = raft.inside()?;
    Some(Inside {
        base: Position { index: shown.snapshot_index, term: shown.snapshot_term },
        entries: shown.entries,
        commit: shown.commit_index,
        applied: shown.last_applied,
    })
}

/// Records that server `me` of `group` starts, or restarts, on `node`.
pub(crate) fn assign(node: &labrt::Node, group: GroupId, me: usize, _disk: &labrt::Persister) {
    if let Some(checker) = Checker::of_run() {
        checker.assign(node, group, me);
    }
}

/// Adds a group with this number of servers to the checker. Returns `None` on threads.
pub(crate) fn add_group(gid: u64, servers: usize) -> Option<GroupId> {
    Some(Checker::of_run()?.add_group(format!("group {gid}"), servers))
}
