//! The [events](labrt::events) of a server: its state, saves, snapshots and messages.
//!
//! Steps are emitted before [observers](crate::observer) see them. A request is emitted just before
//! its call, and a reply just after the end of the call, each by the same task or callback. Readers
//! of a trace use this to match event and call.
//!
//! Nothing is computed unless there is a listener. The caller of
//! [`Raft::propose`](crate::Raft::propose) may be a task of another node, so every event names its
//! node.

use labrt::events::raft::{Change, Message, Outcome, Position, Role, State, VoteKind, What};
use labrt::events::{self, Parts, Raft};

use crate::consensus::{self, Node, RoleKind, View};
use crate::messages::{AppendOutcome, Reply, Request};
use crate::observer::Step;
use crate::types::{Index, LogPosition, ServerId};

pub(crate) fn listening() -> bool {
    events::listening(Parts::RAFT)
}

pub(crate) fn started(home: &labrt::Node, node: &Node) {
    let state = || state_of(&node.view());
    emit(home, node.id(), || What::State { state: state(), change: Change::Started });
}

pub(crate) fn stepped(step: &Step<'_>) {
    let Step { home, node, before, effects, .. } = step;
    let emit = |what: What| emit(home, node.id(), || what);
    if effects.save.snapshot
        && let Some(snapshot) = node.snapshot()
    {
        let (last, bytes) = (position(snapshot.last), snapshot.data.len() as u64);
        emit(What::SavedSnapshot { last, bytes });
    }
    if effects.save.header || effects.save.log.is_some() {
        let (entries, bytes) = saved_entries(node, step);
        emit(What::Saved { term_and_vote: effects.save.header, entries, bytes });
    }
    let state = state_of(&node.view());
    if let Some(change) = state.change_since(&state_of(before)) {
        emit(What::State { state, change });
    }
    if let Some(snapshot) = &effects.install {
        let (last, bytes) = (position(snapshot.last), snapshot.data.len() as u64);
        emit(What::InstalledSnapshot { last, bytes });
    }
}

/// The number of entries that the step has saved, and the size of their commands in bytes.
fn saved_entries(node: &Node, step: &Step<'_>) -> (u64, u64) {
    let Some(log) = step.effects.save.log else { return (0, 0) };
    let size = |index| node.entry(index).map_or(0, |entry| entry.command.len() as u64);
    (log.append.len() as u64, log.append.into_iter().map(size).sum())
}

fn state_of(view: &View) -> State {
    State {
        term: view.term.get(),
        role: match view.role {
            RoleKind::Follower => Role::Follower,
            RoleKind::PreCandidate => Role::PreCandidate,
            RoleKind::Candidate => Role::Candidate,
            RoleKind::Leader => Role::Leader,
        },
        vote: view.voted_for.map(number),
        last: position(view.last),
        commit: view.commit.get(),
        base: position(view.base),
    }
}

fn position(position: LogPosition) -> Position {
    Position { index: position.index.get(), term: position.term.get() }
}

/// Converts a server id to the 32-bit number that events use.
fn number(server: ServerId) -> u32 {
    server.get() as u32
}

fn emit(home: &labrt::Node, server: ServerId, what: impl FnOnce() -> What) {
    events::emit_about(home, || Raft { server: number(server), what: what() });
}

pub(crate) fn sent(home: &labrt::Node, me: ServerId, to: ServerId, request: &Request) {
    emit(home, me, || What::Sent { to: number(to), message: message(request) });
}

pub(crate) fn received(home: &labrt::Node, me: ServerId, from: ServerId, reply: &Reply) {
    emit(home, me, || What::Received { from: number(from), reply: content(reply) });
}

/// Reports that everything up to `index` has been delivered to the service.
pub(crate) fn applied(home: &labrt::Node, me: ServerId, index: Index) {
    emit(home, me, || What::Applied { index: index.get() });
}

/// The last record of the log was torn by a power cut, and was dropped.
pub(crate) fn dropped_torn_record(home: &labrt::Node, me: ServerId) {
    emit(home, me, || What::DroppedTornRecord);
}

/// Reports that the server's view of the membership has changed.
pub(crate) fn members(home: &labrt::Node, node: &Node) {
    let consensus::Members { voters, learners } = node.members();
    let numbers = |set: consensus::Servers| set.iter().map(number).collect();
    let what = || What::Members { voters: numbers(voters), learners: numbers(learners) };
    emit(home, node.id(), what);
}

pub(crate) fn killed(home: &labrt::Node, me: ServerId) {
    emit(home, me, || What::Killed);
}

fn message(request: &Request) -> Message {
    match request {
        Request::Vote(args) => Message::RequestVote {
            term: args.term.get(),
            last: position(args.last),
            kind: match args.kind {
                crate::messages::VoteKind::PreVote => VoteKind::PreVote,
                crate::messages::VoteKind::Vote => VoteKind::Vote,
                crate::messages::VoteKind::Transfer => VoteKind::Transfer,
            },
        },
        Request::Append(args) => Message::AppendEntries {
            term: args.term.get(),
            prev: position(args.prev),
            entries: args.entries.len() as u64,
            terms: args
                .entries
                .first()
                .zip(args.entries.last())
                .map(|(first, last)| (first.term.get(), last.term.get())),
            commit: args.leader_commit.get(),
        },
        Request::Snapshot(args) => Message::InstallSnapshot {
            term: args.term.get(),
            last: position(args.snapshot.last),
            bytes: args.snapshot.data.len() as u64,
        },
        Request::TimeoutNow(args) => Message::TimeoutNow { term: args.term.get() },
    }
}

fn content(reply: &Reply) -> events::raft::Reply {
    use events::raft::Reply as Content;
    match reply {
        Reply::Vote(reply) => Content::Vote { term: reply.term.get(), granted: reply.granted },
        Reply::Append(reply) => Content::Append {
            term: reply.term.get(),
            outcome: match reply.outcome {
                AppendOutcome::Matched => Outcome::Matched,
                AppendOutcome::TooShort { last } => Outcome::TooShort { last: last.get() },
                AppendOutcome::Conflict { term, first } => {
                    Outcome::Conflict { term: term.get(), first: first.get() }
                }
                AppendOutcome::StaleTerm => Outcome::StaleTerm,
            },
        },
        Reply::Snapshot(reply) => Content::Snapshot { term: reply.term.get() },
        Reply::TimeoutNow(reply) => Content::TimeoutNow { term: reply.term.get() },
    }
}
