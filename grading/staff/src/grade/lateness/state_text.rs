//! Reads and writes the time in a report's `state`, the text that says what was graded.
//!
//! ```text
//!   ann.zip, sent 2026-10-09 23:59
//!   ann.zip, time unknown
//!   commit 0123456789ab of 2026-10-09T23:59:00-04:00, branch main
//! ```
//!
//! The text is meant for people. We have to take it apart because the staff may correct the time
//! after grading, and because the reports of earlier releases have the time nowhere else.

use super::calendar::Moment;

const SENT: &str = ", sent ";
const UNKNOWN: &str = ", time unknown";
/// What earlier releases wrote instead of [`UNKNOWN`].
const LEGACY_UNKNOWN: &str = ", without a date: in time";

/// Replaces the time at the end of `state`. A commit of that very time needs no second mention.
pub fn with_time(state: &str, time: Option<&Moment>) -> String {
    let subject = untimed(state);
    match time {
        Some(time) if subject.contains(&time.text) => subject.to_owned(),
        Some(time) => format!("{subject}{SENT}{}", time.text),
        None => format!("{subject}{UNKNOWN}"),
    }
}

/// Removes what [`with_time`] has added, which leaves the file or the commit.
pub fn untimed(state: &str) -> &str {
    if let Some(subject) = state.strip_suffix(UNKNOWN).or(state.strip_suffix(LEGACY_UNKNOWN)) {
        return subject;
    }
    state.rsplit_once(SENT).map_or(state, |(subject, _time)| subject)
}

/// Whether [`with_time`] was given no time.
pub fn has_unknown_time(state: &str) -> bool {
    state.ends_with(UNKNOWN)
}

/// The time that [`with_time`] has added, if any.
pub fn sent_time(state: &str) -> Option<&str> {
    state.rsplit_once(SENT).map(|(_subject, time)| time)
}

/// Whether `state` describes a commit, and not a file or folder.
pub fn is_commit(state: &str) -> bool {
    state.starts_with("commit ")
}

/// The time of the commit, if `state` describes one.
pub fn commit_time(state: &str) -> Option<&str> {
    let (_id, time_and_branch) = untimed(state).strip_prefix("commit ")?.split_once(" of ")?;
    time_and_branch.split(',').next()
}
