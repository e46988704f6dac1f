//! Checks that a thread syncs each change of the disk before it goes on to something else.
//!
//! This is stricter than durability requires. But a server syncs its directory for many reasons, so
//! if any later sync counted, a missing one would usually go unnoticed.

use std::path::Path;

use crate::strace::{Action, Call, Trace};

/// Checks all changes of files and directories below `root`.
pub fn assert_all_synced(trace: &Trace, root: &Path) {
    for change in trace.calls.iter().filter(|call| call.path.starts_with(root)) {
        if let Some(path) = path_to_sync(change) {
            assert_synced_next(trace, change, path);
        }
    }
}

/// The file or directory whose sync makes `change` durable, or `None` if a power cut may undo it.
fn path_to_sync(change: &Call) -> Option<&Path> {
    let name = change.name();
    let is_temporary = name == "lock" || name.ends_with(".tmp") || name.ends_with(".part");
    match change.action {
        Action::Write => Some(&change.path),
        Action::Create if !is_temporary => change.path.parent(),
        Action::Rename { .. } => change.path.parent(),
        // A server would not start if this marker came back. It just removes obsolete files again.
        Action::Remove if name == "restoring" => change.path.parent(),
        _ => None,
    }
}

/// Checks that the thread which made `change` syncs `path` before it renames the changed file,
/// changes another one, sends anything, or exits.
pub fn assert_synced_next(trace: &Trace, change: &Call, path: &Path) {
    let name = path.display();
    for call in trace.after(change).filter(|call| call.thread == change.thread) {
        if call.syncs(path) {
            return;
        }
        let may_come_first = call.action == Action::Open || call.path == change.path;
        assert!(may_come_first, "{name} is not synced between {change} and {call}");
    }
    assert!(trace.was_killed, "{name} is never synced after {change}");
}
