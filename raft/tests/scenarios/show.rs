//! Formats messages and states for the output of the scenarios.
//!
//! Each function is named after what it shows, and is meant to be called as in `show::log(node)`.
//! The scripts record this text and the book's figures are drawn from it, so a change in the
//! wording affects both. `3@T2` is the log position with index 3 and term 2.

use raft_core::consensus::{
    Member, Members, Node, Outgoing, Past, ProposeRejected, RoleKind, Servers,
};
use raft_core::messages::{AppendEntriesArgs, AppendOutcome, Reply, Request, VoteKind};
use raft_core::types::{Command, Index, LogPosition, ServerId};

pub fn role(role: RoleKind) -> &'static str {
    match role {
        RoleKind::Follower => "follower",
        RoleKind::PreCandidate => "pre-candidate",
        RoleKind::Candidate => "candidate",
        RoleKind::Leader => "leader",
    }
}

pub fn vote(voted_for: Option<ServerId>) -> String {
    voted_for.map_or("no vote".to_owned(), |id| format!("vote for {id}"))
}

/// Describes a change in what a server knows about its past in the group. Empty if there is no
/// change.
pub fn past_change(before: Past, now: Past) -> &'static str {
    match now {
        Past::Member if before != now => ", has known a leader",
        Past::Recovering if before != now => ", may have lost its disk",
        _ => "",
    }
}

/// Why a server has not accepted a command. Only a leader gives a reason.
pub fn rejection(reason: Option<ProposeRejected>) -> &'static str {
    match reason {
        None => "it does not lead",
        Some(ProposeRejected::Overloaded) => "too much is not committed",
        Some(ProposeRejected::Transferring) => "it is transferring its leadership",
        Some(ProposeRejected::Reserved) => "it begins like a change of the members",
    }
}

/// The text of a client's command, or the members in a membership entry.
pub fn command(command: &Command) -> String {
    match Member::decode(command) {
        Some(list) => members(Members::of(&list)),
        None => String::from_utf8_lossy(command.as_bytes()).into_owned(),
    }
}

/// For example, `voters S0 S1, learners S2`.
fn members(Members { voters, learners }: Members) -> String {
    let names = |set: Servers| set.iter().map(|id| format!(" {id}")).collect::<String>();
    if learners.is_empty() {
        format!("voters{}", names(voters))
    } else {
        format!("voters{}, learners{}", names(voters), names(learners))
    }
}

/// The terms of the entries, as in the paper's figures: `[1 1 2]`. A snapshot replaces the entries
/// that it includes: `[snapshot to 3@T1, 2]`.
pub fn log(node: &Node) -> String {
    let terms: Vec<_> = node.entries().map(|(_, entry)| entry.term.get().to_string()).collect();
    let terms = terms.join(" ");
    if node.base() == LogPosition::ZERO {
        format!("[{terms}]")
    } else {
        let comma = if terms.is_empty() { "" } else { ", " };
        format!("[snapshot to {}{comma}{terms}]", node.base())
    }
}

/// One line about a server. Role and vote are padded to the widths of `candidate` and `vote for
/// S0`, so that the lines of a group form columns. The members appear only if they can change.
pub fn status(node: &Node) -> String {
    let view = node.view();
    let members = match node.config().members {
        Some(_) => format!("; {}", members(node.members())),
        None => String::new(),
    };
    format!(
        "{:<9} {} {:<11} log {} commit {} applied {}{members}",
        role(view.role),
        view.term,
        vote(view.voted_for),
        log(node),
        view.commit,
        view.applied
    )
}

pub fn request(call: &Outgoing) -> String {
    match &call.request {
        Request::Vote(args) => {
            let name = match args.kind {
                VoteKind::PreVote => "PreVote",
                VoteKind::Vote => "RequestVote",
                VoteKind::Transfer => "RequestVote (transfer)",
            };
            format!("{name} {}, its log ends at {}", args.term, args.last)
        }
        Request::Append(args) => append_entries(args),
        Request::Snapshot(args) => {
            format!("InstallSnapshot {}, up to {}", args.term, args.snapshot.last)
        }
        Request::TimeoutNow(args) => format!("TimeoutNow {}", args.term),
    }
}

/// For example, `AppendEntries T2, after 1@T1: entries 2 to 3 [T1 T2]; commit 1`.
fn append_entries(args: &AppendEntriesArgs) -> String {
    let AppendEntriesArgs { term, prev, leader_commit, .. } = args;

    let first = prev.index.next();
    let terms: Vec<_> = args.entries.iter().map(|entry| entry.term.to_string()).collect();
    let entries = match terms.as_slice() {
        [] => "no entries".to_owned(),
        [term] => format!("entry {first} [{term}]"),
        _ => format!("entries {first} to {} [{}]", prev.index + terms.len(), terms.join(" ")),
    };

    let mut text = format!("AppendEntries {term}, after {prev}: {entries}; commit {leader_commit}");
    if let Some(refill) = args.refill {
        text += &format!("; ends the recovery at {}", refill.last);
    }
    text
}

/// The term of the server that replies, followed by its answer.
pub fn reply(reply: &Reply) -> String {
    match reply {
        Reply::Vote(reply) => {
            format!("{}, {}", reply.term, if reply.granted { "vote granted" } else { "no vote" })
        }
        Reply::Append(reply) => {
            let outcome = outcome(reply.outcome);
            format!("{}, {outcome}{}", reply.term, recovering(reply.recovering))
        }
        Reply::Snapshot(reply) => format!("{}, done{}", reply.term, recovering(reply.recovering)),
        Reply::TimeoutNow(reply) => format!("{}, understood", reply.term),
    }
}

/// The suffix for a reply with a nonce, which only a server that has lost its disk sends.
fn recovering(nonce: Option<u64>) -> &'static str {
    if nonce.is_some() { "; this server recovers" } else { "" }
}

fn outcome(outcome: AppendOutcome) -> String {
    match outcome {
        AppendOutcome::Matched => "the logs agree".to_owned(),
        AppendOutcome::TooShort { last: Index::ZERO } => "rejected: the log is empty".to_owned(),
        AppendOutcome::TooShort { last } => format!("rejected: the log ends at {last}"),
        AppendOutcome::Conflict { term, first } => {
            format!("rejected: another entry is there, of {term}, which begins at {first}")
        }
        AppendOutcome::StaleTerm => "rejected: the term is over".to_owned(),
    }
}
