//! Formats messages and states as text.

use raft_core::consensus::{Member, MemberKind, Members, Node, Outgoing, Past, RoleKind, Servers};
use raft_core::messages::{AppendOutcome, Reply, Request, VoteKind};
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
pub fn past(before: Past, now: Past) -> &'static str {
    match now {
        Past::Member if before != now => ", has known a leader",
        Past::Recovering if before != now => ", may have lost its disk",
        _ => "",
    }
}

pub fn command(command: &Command) -> String {
    let Some(list) = Member::decode(command) else {
        return String::from_utf8_lossy(command.as_bytes()).into_owned();
    };
    let ids = |kind| list.iter().filter(move |it| it.kind == kind).map(|it| it.id).collect();
    members(Members { voters: ids(MemberKind::Voter), learners: ids(MemberKind::Learner) })
}

pub fn members(Members { voters, learners }: Members) -> String {
    let names = |set: Servers| set.iter().map(|id| format!(" {id}")).collect::<String>();
    let learners = if learners.is_empty() { "" } else { &format!(", learners{}", names(learners)) };
    format!("voters{}{learners}", names(voters))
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
        Request::Append(args) => {
            let from = args.prev.index.next();
            let commit = args.leader_commit;
            let entries = match args.entries.len() {
                0 => "no entries".to_owned(),
                1 => format!("entry {from}"),
                more => format!("entries {from} to {}", args.prev.index + more),
            };
            let terms: Vec<_> = args.entries.iter().map(|entry| entry.term.to_string()).collect();
            let terms =
                if terms.is_empty() { String::new() } else { format!(" [{}]", terms.join(" ")) };
            let refill = args
                .refill
                .map_or(String::new(), |refill| format!("; ends the recovery at {}", refill.last));
            format!(
                "AppendEntries {}, after {}: {entries}{terms}; commit {commit}{refill}",
                args.term, args.prev
            )
        }
        Request::Snapshot(args) => {
            format!("InstallSnapshot {}, up to {}", args.term, args.snapshot.last)
        }
        Request::TimeoutNow(args) => format!("TimeoutNow {}", args.term),
    }
}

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
