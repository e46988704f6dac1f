//! The rules that go beyond the paper: pre-vote, check-quorum and leadership transfer. They keep a
//! group available while some of its servers are cut off, slow, or receive nothing. Each rule has a
//! small test.

#![forbid(unsafe_code)]
#![allow(unreachable_pub, reason = "the parts of one test binary")]
#![allow(dead_code, reason = "the scenes of Figure 2 share their stage")]
#![allow(unused_must_use, reason = "the stage applies all but the messages, which may be lost")]

mod check_quorum;
#[path = "../figure2/disk.rs"]
mod disk;
mod library;
mod pre_vote;
mod recovery;
mod replication;
mod sending;
mod slow_disks;
#[path = "../figure2/stage.rs"]
mod stage;
mod transfer;

use raft_core::consensus::{Config, RoleKind};
use raft_core::messages::{Reply, Request, RequestVoteArgs, VoteKind};
use raft_core::types::LogPosition;
use stage::{Actor, id, saved, term, to, vote_reply};

/// Server 0 of a group with the default rules, in the term of its last entry.
fn server(servers: u32, terms: &[u64]) -> Actor {
    Actor::start_with(Config::new(id(0), servers), saved(terms))
}

/// Server 0 after its election by a majority. Its followers have answered that their logs equal its
/// own.
fn leader(servers: u32, terms: &[u64]) -> Actor {
    elected(server(servers, terms))
}

/// Lets a server with its own configuration win an election in the same way.
fn elected(mut actor: Actor) -> Actor {
    let servers = actor.node.config().servers;
    let own = actor.node.term().get();
    let mut effects = actor.time_out();
    for granted_in in [own, own + 1] {
        for peer in 1..=servers / 2 {
            let call = to(&effects, peer).clone();
            let next = actor.reply(&call, vote_reply(granted_in, true));
            if !next.messages.is_empty() {
                effects = next;
                break;
            }
        }
    }
    assert_eq!(actor.role(), RoleKind::Leader);
    for call in &effects.messages {
        actor.matched(call);
    }
    actor
}

fn pre_vote(of_term: u64, candidate: u32, last: LogPosition) -> Request {
    request(of_term, candidate, last, VoteKind::PreVote)
}

fn request(of_term: u64, candidate: u32, last: LogPosition, kind: VoteKind) -> Request {
    Request::Vote(RequestVoteArgs {
        term: term(of_term),
        candidate: id(candidate),
        last,
        kind,
        is_member: true,
    })
}

fn granted(reply: &Reply) -> bool {
    matches!(reply, Reply::Vote(reply) if reply.granted)
}
