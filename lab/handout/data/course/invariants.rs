//! Groups of servers whose invariants can be checked: see the crate `raftcheck`.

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
    let base = Position { index: shown.snapshot_index, term: shown.snapshot_term };
    let (commit, applied) = (shown.commit_index, shown.last_applied);
    Some(Inside { base, entries: shown.entries, commit, applied })
}

/// A new life of server `me` begins on `node`.
pub(crate) fn assign(node: &labrt::Node, group: GroupId, me: usize, _disk: &labrt::Persister) {
    if let Some(checker) = Checker::of_run() {
        checker.assign(node, group, me);
    }
}

/// A group that the checker knows. `None` on threads.
pub(crate) fn add_group(gid: u64, servers: usize) -> Option<GroupId> {
    Some(Checker::of_run()?.add_group(format!("group {gid}"), servers))
}
