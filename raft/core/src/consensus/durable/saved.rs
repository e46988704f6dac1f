//! The state from which a server restarts, and the checks that it is consistent.
//!
//! The *driver*, which does all I/O for the consensus core, has already verified the checksums on
//! the disk. The checks here find parts that are intact, but that contradict each other.

use crate::consensus::recovery::Past;
use crate::types::{Entry, Index, LogPosition, ServerId, Snapshot, Term};

/// The state that a driver has read from the disk to restart a server. The default is a server that
/// has never run.
///
/// The driver writes a snapshot before the trimmed log. After a crash between the two writes, the
/// snapshot is ahead of the log, and [`Node::restore`](crate::consensus::Node::restore) trims the
/// log again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Saved {
    pub term: Term,
    /// The server for which this server voted in `term`.
    pub voted_for: Option<ServerId>,
    /// Whether the server is new, is an established member, or is recovering from a lost disk.
    pub past: Past,
    pub snapshot: Option<Snapshot>,
    /// The position before the first of `entries`, as it was saved with them.
    pub base: LogPosition,
    /// The log after `base`.
    pub entries: Vec<Entry>,
}

impl Saved {
    /// Checks that a correct server can have saved this state.
    pub(super) fn validate(&self) -> Result<(), RestoreError> {
        check_terms(self)?;
        check_snapshot_reaches_log(self.snapshot_end(), self.base)
    }

    /// The last entry that the snapshot includes, or position 0 if there is no snapshot.
    pub(super) fn snapshot_end(&self) -> LogPosition {
        self.snapshot.as_ref().map_or(LogPosition::ZERO, |snapshot| snapshot.last)
    }
}

/// Checks that the terms in a saved log never decrease, and do not exceed the saved term.
fn check_terms(saved: &Saved) -> Result<(), RestoreError> {
    let mut last_term = saved.base.term;
    for (offset, entry) in saved.entries.iter().enumerate() {
        if entry.term < last_term {
            let index = saved.base.index.next() + offset;
            return Err(RestoreError::TermsFall { index, term: entry.term, before: last_term });
        }
        last_term = entry.term;
    }

    if last_term > saved.term {
        return Err(RestoreError::TermBehindLog { term: saved.term, log: last_term });
    }
    Ok(())
}

/// Checks that the snapshot ends exactly at the base of the log, or at a later index.
fn check_snapshot_reaches_log(
    snapshot: LogPosition,
    base: LogPosition,
) -> Result<(), RestoreError> {
    if snapshot.index < base.index {
        return Err(RestoreError::Gap { snapshot: snapshot.index, base: base.index });
    }
    if snapshot.index == base.index && snapshot.term != base.term {
        return Err(RestoreError::BaseMismatch { snapshot, base });
    }
    Ok(())
}

/// Why a server cannot start: its configuration is invalid, or its saved state is one that no
/// correct run can produce. In the latter case, the disk is damaged or another program has written
/// to it. Do not simply fall back to an empty state, because forgetting a vote (§5.2) or an entry
/// (§5.3) breaks promises made to other servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The terms in the saved log decrease.
    #[error("{CORRUPT}: log entry {index} has term {term}, but the entry before it has {before}")]
    TermsFall {
        /// The entry whose term is too small.
        index: Index,
        term: Term,
        /// The term of the entry before it.
        before: Term,
    },
    /// The log has an entry whose term is later than the saved current term.
    #[error("{CORRUPT}: the saved term is {term} but the log reaches {log}")]
    TermBehindLog { term: Term, log: Term },
    /// Entries between the snapshot and the log are missing.
    #[error("{CORRUPT}: the snapshot ends at index {snapshot} but the log begins after {base}")]
    Gap {
        /// The last index the snapshot includes; 0 without a snapshot.
        snapshot: Index,
        /// The index before the first saved entry.
        base: Index,
    },
    /// Snapshot and log meet at one index but differ in its term.
    #[error("{CORRUPT}: the snapshot ends at {snapshot} but the log begins after {base}")]
    BaseMismatch { snapshot: LogPosition, base: LogPosition },
    /// The vote went to a server that is not in the group, so the group used to be larger.
    #[error("the saved vote went to {voted_for}, but the group has {servers}: list all servers")]
    UnknownVote { voted_for: ServerId, servers: u32 },
    /// The configuration is wrong: this server is not in the group.
    #[error("{id} is out of range for a group of {servers} servers: ids start at 0")]
    NotAMember { id: ServerId, servers: u32 },
    /// The configured timeouts are inconsistent.
    #[error(transparent)]
    Timing(crate::timing::TimingError),
}

/// How the messages about a damaged state begin.
const CORRUPT: &str =
    "saved state is corrupt (restart with an empty disk to recover from the leader)";
