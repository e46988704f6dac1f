//! The messages between [`CoreServer`](crate::CoreServer)s, and their wording in a trace.
//!
//! A real caller remembers which request a reply belongs to. The search has no calls, so that
//! record, a [`Sent`], travels with the request and comes back with the reply.

use std::fmt;

use raft_core::consensus::Sent;
use raft_core::messages::{AppendOutcome, Reply, Request, RequestVoteReply, VoteKind};
use raft_core::types::{ServerId, Term};

use crate::core::NUMBERS_PER_EPOCH;

/// A request or a reply.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum CoreMessage {
    Request { request: Request, sent: Sent },
    Reply { from: ServerId, reply: Reply, sent: Sent },
}

impl CoreMessage {
    /// Builds a reply. If its term is higher than the request's, only that term matters, so all
    /// such replies are given the same form.
    pub(crate) fn reply(from: ServerId, reply: Reply, sent: Sent) -> CoreMessage {
        let term = reply.term();
        if term <= sent.term() {
            return CoreMessage::Reply { from, reply, sent };
        }

        // Of the request's number, only the range (its *epoch*) is kept. By that, a caller which
        // has lost its disk since then recognises the reply as outdated.
        let reply = Reply::Vote(RequestVoteReply { term, granted: false });
        let number = sent.number() / NUMBERS_PER_EPOCH * NUMBERS_PER_EPOCH;
        CoreMessage::Reply { from, reply, sent: sent.only_term(Term::ZERO).with_number(number) }
    }
}

impl fmt::Display for CoreMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CoreMessage::Request { request, .. } => {
                write!(f, "from {}: ", request.from())?;
                write_request(f, request)
            }
            CoreMessage::Reply { from, reply, sent } if reply.term() > sent.term() => {
                write!(f, "from {from}: it has entered {}", reply.term())
            }
            CoreMessage::Reply { from, reply, sent } => {
                write!(f, "from {from}, asked in {}: {}, ", sent.term(), reply.term())?;
                write_reply(f, reply)
            }
        }
    }
}

fn write_request(f: &mut fmt::Formatter<'_>, request: &Request) -> fmt::Result {
    match request {
        Request::Vote(args) => {
            let kind = match args.kind {
                VoteKind::PreVote => "pre-vote request",
                VoteKind::Vote | VoteKind::Transfer => "RequestVote",
            };
            write!(f, "{kind} {}, last entry {}", args.term, args.last)
        }
        Request::Append(args) => {
            write!(f, "AppendEntries {}, after {}: [", args.term, args.prev)?;
            for (index, entry) in args.entries.iter().enumerate() {
                let space = if index == 0 { "" } else { " " };
                write!(f, "{space}{}", entry.term.get())?;
            }
            write!(f, "], commit {}", args.leader_commit)
        }
        Request::Snapshot(args) => {
            write!(f, "InstallSnapshot {}, up to {}", args.term, args.snapshot.last)
        }
        Request::TimeoutNow(args) => write!(f, "TimeoutNow {}", args.term),
    }
}

fn write_reply(f: &mut fmt::Formatter<'_>, reply: &Reply) -> fmt::Result {
    match reply {
        Reply::Vote(reply) if reply.granted => f.write_str("vote granted"),
        Reply::Vote(_) => f.write_str("vote rejected"),
        Reply::Append(reply) => match reply.outcome {
            AppendOutcome::Matched => f.write_str("entries accepted"),
            AppendOutcome::TooShort { last } => write!(f, "log ends at {last}"),
            AppendOutcome::Conflict { term, first } => {
                write!(f, "log has {term} there, from {first} on")
            }
            AppendOutcome::StaleTerm => f.write_str("the term is over"),
        },
        Reply::Snapshot(_) => f.write_str("snapshot received"),
        Reply::TimeoutNow(_) => f.write_str("asked to take over"),
    }
}
