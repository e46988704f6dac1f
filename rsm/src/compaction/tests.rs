//! The thresholds at which a snapshot is due.

use super::Compaction;

/// Whether a snapshot is due after commands of `executed` bytes, with a limit of 1,000 bytes.
fn is_due(executed: usize, raft_state: usize) -> bool {
    let mut compaction = Compaction::new(Some(1000));
    compaction.record_execution(executed);
    compaction.is_due(|| raft_state)
}

#[test]
fn a_snapshot_is_due_near_the_limit_if_it_frees_a_quarter_of_it() {
    // The saved state must have reached nine tenths of the limit.
    assert!(!is_due(300, 899));
    assert!(is_due(300, 900));

    // The executed commands must amount to a quarter of the limit.
    assert!(!is_due(249, 950));
    assert!(is_due(250, 950));
}

/// While a thousand clients are waiting, their entries cannot be discarded yet.
#[test]
fn a_long_uncommitted_log_does_not_cause_a_snapshot_after_every_few_commands() {
    // The executed commands must amount to an eighth of the saved state.
    assert!(!is_due(999, 8000));
    assert!(is_due(1000, 8000));
}
