//! Reports a server's state, saves, snapshots and messages as [events](labrt::events), from which
//! the traces and timelines of a run are built.
//!
//! Steps are emitted before [observers](crate::observer) see them. A request is emitted just before
//! its call, and a reply just after the end of the call, each by the same task or callback. Readers
//! of a trace use this to match event and call.
//!
//! Nothing is computed unless there is a listener. The caller of
//! [`Raft::propose`](crate::Raft::propose) may be a task of another node, so every event names its
//! node, which is called `home` here. `node` is the server's consensus core.
//!
//! The runtime's event types do not depend on this crate, so they use plain numbers for terms,
//! indexes and ids. The private functions of this file convert to them.

use labrt::events::raft::{self as trace, What};
use labrt::events::{self, Parts, Raft};

use crate::consensus::{self, Node, RoleKind, Save, View};
use crate::messages::{AppendOutcome, Reply, Request, VoteKind};
use crate::observer::Step;
use crate::types::{Entry, Index, LogPosition, ServerId};

/// Whether anybody is listening to Raft's events.
pub(crate) fn has_listener() -> bool {
    events::listening(Parts::RAFT)
}

/// Reports the state with which a server starts.
pub(crate) fn emit_started(home: &labrt::Node, node: &Node) {
    emit(home, node.id(), || What::State {
        state: state_of(&node.view()),
        change: trace::Change::Started,
    });
}

/// Reports what a step has saved, how it has changed the server's state, and which snapshot it has
/// installed, in that order.
pub(crate) fn emit_stepped(step: &Step<'_>) {
    let Step { home, node, before, effects, .. } = step;
    let me = node.id();

    if effects.save.snapshot
        && let Some(snapshot) = node.snapshot()
    {
        let bytes = snapshot.data.len() as u64;
        emit(home, me, || What::SavedSnapshot { last: position_of(snapshot.last), bytes });
    }
    if effects.save.header || effects.save.log.is_some() {
        emit(home, me, || summarize_save(node, effects.save));
    }

    let state = state_of(&node.view());
    if let Some(change) = state.change_since(&state_of(before)) {
        emit(home, me, || What::State { state, change });
    }

    if let Some(snapshot) = &effects.install {
        let bytes = snapshot.data.len() as u64;
        emit(home, me, || What::InstalledSnapshot { last: position_of(snapshot.last), bytes });
    }
}

pub(crate) fn emit_sent(home: &labrt::Node, me: ServerId, to: ServerId, request: &Request) {
    emit(home, me, || What::Sent { to: server_number(to), message: summarize_request(request) });
}

pub(crate) fn emit_received(home: &labrt::Node, me: ServerId, from: ServerId, reply: &Reply) {
    emit(home, me, || What::Received { from: server_number(from), reply: summarize_reply(reply) });
}

/// Reports that everything up to `index` has been delivered to the service.
pub(crate) fn emit_applied(home: &labrt::Node, me: ServerId, index: Index) {
    emit(home, me, || What::Applied { index: index.get() });
}

/// Reports that the last record of the log was torn by a power cut, and was dropped.
pub(crate) fn emit_dropped_torn_record(home: &labrt::Node, me: ServerId) {
    emit(home, me, || What::DroppedTornRecord);
}

/// Reports that the server's view of the membership has changed.
pub(crate) fn emit_members(home: &labrt::Node, node: &Node) {
    let consensus::Members { voters, learners } = node.members();
    let numbers = |set: consensus::Servers| set.iter().map(server_number).collect();
    let what = || What::Members { voters: numbers(voters), learners: numbers(learners) };
    emit(home, node.id(), what);
}

pub(crate) fn emit_killed(home: &labrt::Node, me: ServerId) {
    emit(home, me, || What::Killed);
}

/// Emits an event of `server`. `what` is called only if there is a listener.
fn emit(home: &labrt::Node, server: ServerId, what: impl FnOnce() -> What) {
    events::emit_about(home, || Raft { server: server_number(server), what: what() });
}

// ---- conversions to the runtime's types ----

/// The event for a save, with the number of appended entries and the size of their commands.
fn summarize_save(node: &Node, save: Save) -> What {
    let mut entries = 0;
    let mut bytes = 0;
    if let Some(log) = save.log {
        for index in log.append {
            entries += 1;
            bytes += node.entry(index).map_or(0, |entry| entry.command.len() as u64);
        }
    }
    What::Saved { term_and_vote: save.header, entries, bytes }
}

fn state_of(view: &View) -> trace::State {
    trace::State {
        term: view.term.get(),
        role: match view.role {
            RoleKind::Follower => trace::Role::Follower,
            RoleKind::PreCandidate => trace::Role::PreCandidate,
            RoleKind::Candidate => trace::Role::Candidate,
            RoleKind::Leader => trace::Role::Leader,
        },
        vote: view.voted_for.map(server_number),
        last: position_of(view.last),
        commit: view.commit.get(),
        base: position_of(view.base),
    }
}

fn position_of(position: LogPosition) -> trace::Position {
    trace::Position { index: position.index.get(), term: position.term.get() }
}

/// Converts a server id to the 32-bit number that events use.
fn server_number(server: ServerId) -> u32 {
    server.get() as u32
}

/// A request as a trace shows it, with sizes in place of commands and snapshot data.
fn summarize_request(request: &Request) -> trace::Message {
    match request {
        Request::Vote(args) => trace::Message::RequestVote {
            term: args.term.get(),
            last: position_of(args.last),
            kind: vote_kind_of(args.kind),
        },
        Request::Append(args) => trace::Message::AppendEntries {
            term: args.term.get(),
            prev: position_of(args.prev),
            entries: args.entries.len() as u64,
            terms: first_and_last_term(&args.entries),
            commit: args.leader_commit.get(),
        },
        Request::Snapshot(args) => trace::Message::InstallSnapshot {
            term: args.term.get(),
            last: position_of(args.snapshot.last),
            bytes: args.snapshot.data.len() as u64,
        },
        Request::TimeoutNow(args) => trace::Message::TimeoutNow { term: args.term.get() },
    }
}

fn vote_kind_of(kind: VoteKind) -> trace::VoteKind {
    match kind {
        VoteKind::PreVote => trace::VoteKind::PreVote,
        VoteKind::Vote => trace::VoteKind::Vote,
        VoteKind::Transfer => trace::VoteKind::Transfer,
    }
}

fn first_and_last_term(entries: &[Entry]) -> Option<(u64, u64)> {
    Some((entries.first()?.term.get(), entries.last()?.term.get()))
}

fn summarize_reply(reply: &Reply) -> trace::Reply {
    let term = reply.term().get();
    match reply {
        Reply::Vote(reply) => trace::Reply::Vote { term, granted: reply.granted },
        Reply::Append(reply) => trace::Reply::Append { term, outcome: outcome_of(reply.outcome) },
        Reply::Snapshot(_) => trace::Reply::Snapshot { term },
        Reply::TimeoutNow(_) => trace::Reply::TimeoutNow { term },
    }
}

fn outcome_of(outcome: AppendOutcome) -> trace::Outcome {
    match outcome {
        AppendOutcome::Matched => trace::Outcome::Matched,
        AppendOutcome::TooShort { last } => trace::Outcome::TooShort { last: last.get() },
        AppendOutcome::Conflict { term, first } => {
            trace::Outcome::Conflict { term: term.get(), first: first.get() }
        }
        AppendOutcome::StaleTerm => trace::Outcome::StaleTerm,
    }
}
