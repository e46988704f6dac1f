//! The text of Raft's events, as logs and timelines show it.
//!
//! `S1` is server 1, `T3` is term 3, and `7@T3` is the log entry at index 7, which has term 3.
//! `-> S2` precedes a request to server 2, and `<- S2` its reply.

use std::fmt;

use super::{Change, Entry, Message, Outcome, Position, Raft, Reply, State, VoteKind, What};

impl fmt::Display for Raft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "S{} {}", self.server, self.what)
    }
}

/// The text without the name of the server.
impl fmt::Display for What {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            What::State { state, change } => write_change(f, state, *change),
            What::Reported { term, role } => {
                write!(f, "T{term} reports that it is a {}", role.word())
            }
            What::Saved { term_and_vote: true, entries: 0, .. } => {
                f.write_str("saves term and vote")
            }
            What::Saved { term_and_vote, entries, bytes } => {
                let prefix = if *term_and_vote { "term, vote and " } else { "" };
                let what = format!("{prefix}{}", entry_count(*entries));
                write!(f, "saves {what} ({bytes} bytes)")
            }
            What::SavedSnapshot { last, bytes } => {
                write!(f, "saves a snapshot up to {last} ({bytes} bytes)")
            }
            What::InstalledSnapshot { last, bytes } => {
                write!(f, "installs a snapshot up to {last} ({bytes} bytes)")
            }
            What::Sent { to, message } => write!(f, "-> S{to}: {message}"),
            What::Received { from, reply } => write!(f, "<- S{from}: {reply}"),
            What::Applied { index } => write!(f, "has applied up to {index}"),
            What::Members { voters, learners } => write_members(f, voters, learners),
            What::DroppedTornRecord => {
                f.write_str("drops a log record that a power cut has left unfinished")
            }
            What::Killed => f.write_str("is killed"),
            What::Entries { first, entries } => write_entries(f, *first, entries),
            What::Violation { rule, index } => {
                write!(f, "violates the rule \"{rule}\"")?;
                if let Some(index) = index {
                    write!(f, " at index {index}")?;
                }
                Ok(())
            }
        }
    }
}

fn write_members(f: &mut fmt::Formatter<'_>, voters: &[u32], learners: &[u32]) -> fmt::Result {
    write!(f, "has the voters{}", server_names(voters))?;
    if !learners.is_empty() {
        write!(f, ", learners{}", server_names(learners))?;
    }
    Ok(())
}

/// Writes what the log contains from index `first` on. Several entries are only counted.
fn write_entries(f: &mut fmt::Formatter<'_>, first: u64, entries: &[Entry]) -> fmt::Result {
    match entries {
        [] => write!(f, "has no entries from {first} on"),
        [Entry { term, command, .. }] => write!(f, "entry {first}@T{term} is {command}"),
        _ => write!(f, "has {} from {first} on", entry_count(entries.len() as u64)),
    }
}

/// Writes the term, and those parts of the new `state` that `change` concerns.
fn write_change(f: &mut fmt::Formatter<'_>, state: &State, change: Change) -> fmt::Result {
    let State { term, role, vote, last, commit, base } = state;
    write!(f, "T{term} ")?;
    match change {
        Change::Started => {
            write!(f, "starts as a follower: log up to {last}, snapshot up to {base}")
        }
        Change::Role => write!(f, "becomes {role:?}"),
        Change::Term => {
            write!(f, "is a {} in a new term", role.word())?;
            if let Some(vote) = vote {
                write!(f, ", votes for S{vote}")?;
            }
            Ok(())
        }
        Change::Vote => match vote {
            Some(vote) => write!(f, "votes for S{vote}"),
            None => f.write_str("has no vote any more"),
        },
        Change::Snapshot => write!(f, "compacts its log up to {base}"),
        Change::Commit => write!(f, "commits up to {commit}; log up to {last}"),
        Change::Log { before } => write!(f, "log up to {last}, was {before}"),
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Message::RequestVote { term, last, kind } => {
                let kind = match kind {
                    VoteKind::Vote => "",
                    VoteKind::PreVote => " (pre-vote)",
                    VoteKind::Transfer => " (leadership transfer)",
                };
                write!(f, "RequestVote T{term}{kind}, log up to {last}")
            }
            Message::AppendEntries { term, prev, entries, terms, commit } => {
                write!(f, "AppendEntries T{term}, after {prev}: {}", entry_count(*entries))?;
                match terms {
                    Some((first, last)) if first == last => write!(f, " of T{first}")?,
                    Some((first, last)) => write!(f, " of T{first} to T{last}")?,
                    None => {}
                }
                write!(f, ", commit {commit}")
            }
            Message::InstallSnapshot { term, last, bytes } => {
                write!(f, "InstallSnapshot T{term}, up to {last} ({bytes} bytes)")
            }
            Message::TimeoutNow { term } => write!(f, "TimeoutNow T{term}"),
            Message::Other { text } => f.write_str(text),
        }
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reply::Vote { term, granted: true } => write!(f, "T{term}: vote granted"),
            Reply::Vote { term, granted: false } => write!(f, "T{term}: vote rejected"),
            Reply::Append { term, outcome } => {
                write!(f, "T{term}: ")?;
                write_outcome(f, *outcome)
            }
            Reply::Snapshot { term } => write!(f, "T{term}: snapshot received"),
            Reply::TimeoutNow { term } => write!(f, "T{term}"),
            Reply::Other { text } => f.write_str(text),
        }
    }
}

/// Writes whether a follower has accepted an AppendEntries request, and if not, why.
fn write_outcome(f: &mut fmt::Formatter<'_>, outcome: Outcome) -> fmt::Result {
    match outcome {
        Outcome::Matched => f.write_str("entries matched"),
        Outcome::TooShort { last } => write!(f, "rejected, log ends at {last}"),
        Outcome::Conflict { term, first } => {
            write!(f, "rejected, conflict with T{term} from {first} on")
        }
        Outcome::StaleTerm => f.write_str("rejected, stale term"),
        Outcome::Rejected => f.write_str("rejected"),
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@T{}", self.index, self.term)
    }
}

/// Lists servers, with a space before each: `" S0 S2"`.
fn server_names(servers: &[u32]) -> String {
    servers.iter().map(|server| format!(" S{server}")).collect()
}

/// Formats a number of entries, in the singular or the plural.
fn entry_count(entries: u64) -> String {
    match entries {
        0 => "no entries".to_owned(),
        1 => "1 entry".to_owned(),
        count => format!("{count} entries"),
    }
}
