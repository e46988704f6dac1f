//! The thresholds at which a snapshot is due.

use super::*;

/// Whether a snapshot is due after commands of `executed` bytes, with a limit of 1,000 bytes.
fn is_due(executed: usize, raft_state: usize) -> bool {
    let mut compaction = Compaction::new(Some(1000));
    compaction.executed(executed, 0);
    compaction.is_due(|| raft_state)
}

#[test]
fn a_snapshot_is_due_near_the_limit_if_it_frees_a_quarter_of_it() {
    assert!(!is_due(300, 899) && is_due(300, 900));
    assert!(!is_due(249, 950) && is_due(250, 950));
}

/// While a thousand clients are waiting, their entries cannot be discarded yet.
#[test]
fn a_long_uncommitted_log_does_not_cause_a_snapshot_after_every_few_commands() {
    assert!(!is_due(999, 8000) && is_due(1000, 8000));
}
