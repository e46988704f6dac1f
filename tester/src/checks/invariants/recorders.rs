//! Observers of our own Raft that collect facts for the report of a run. They check nothing.
//!
//! A [`Step`] is the handling of one request, reply or timeout. Its `node` is Raft's state after
//! the step, `before` a summary of the state before it, `effects` what it saves and sends, and
//! `home` the simulated machine. A log's `base` is the last entry of its snapshot.

use std::sync::Arc;

use labrt::events::{self, raft::Position};
use raft::consensus::{Node, RoleKind};
use raft::messages::Reply;
use raft::observer::{Observer, Start, Step};
use raft::{Index, Role};
use runner::Audit;

use crate::checks::activity::Activity;
use crate::checks::entries;

/// Emits each change of a server's log.
pub(super) struct EntryEmitter;

impl EntryEmitter {
    /// Emits the whole log with which a server starts.
    pub(super) fn new(start: &Start<'_>) -> EntryEmitter {
        emit_entries(start.home, start.node, start.node.base().index.next());
        EntryEmitter
    }
}

impl Observer for EntryEmitter {
    fn step(&mut self, step: &Step<'_>) {
        if let Some(write) = step.effects.save.log {
            emit_entries(step.home, step.node, write.append.first);
        }
    }
}

/// Emits the entries from index `first` on, except for those that a snapshot has replaced.
fn emit_entries(home: &labrt::Node, node: &Node, first: Index) {
    let first = first.max(node.base().index.next()).get();
    let entries = (first..).map_while(|index| node.entry(Index::new(index)));
    let entries = entries.map(|entry| (entry.term.get(), entry.command.as_bytes()));
    let server = node.id().get() as u32;
    events::emit_about(home, || events::Raft { server, what: entries::log_event(first, entries) });
}

/// Gives each state of a server to the [`Audit`], which compares the report with the truth.
pub(super) struct AuditRecorder {
    audit: Arc<Audit>,
}

impl AuditRecorder {
    pub(super) fn new(audit: Arc<Audit>, start: &Start<'_>) -> AuditRecorder {
        let recorder = AuditRecorder { audit };
        let is_log_new = true;
        recorder.record(start.home, start.node, is_log_new);
        recorder
    }

    /// Records the state of `node`. Its log is copied only if it may have changed.
    fn record(&self, home: &labrt::Node, node: &Node, is_log_new: bool) {
        self.audit.record(home.name(), |state| {
            let base = Position { index: node.base().index.get(), term: node.base().term.get() };
            state.term = node.term().get();
            state.commit = node.commit().get();
            // Reports spell `PreCandidate` as "pre-candidate".
            state.role = format!("{:?}", node.role()).to_lowercase().replace("pre", "pre-");
            state.has_snapshot = base.index > 0;
            // A faulty Raft may append an entry without asking to save it.
            let recorded_last = state.log.last().map(|entry| entry.index);
            if is_log_new || recorded_last != Some(node.last().index.get()) {
                state.set_log(base, node.entries().map(|(_, entry)| entry.term.get()));
            }
        });
    }
}

impl Observer for AuditRecorder {
    fn step(&mut self, step: &Step<'_>) {
        let save = &step.effects.save;
        self.record(step.home, step.node, save.log.is_some() || save.snapshot);
    }
}

/// Records the elections and commits of a server.
pub(super) struct ElectionRecorder {
    activity: Arc<Activity>,
}

impl ElectionRecorder {
    pub(super) fn new(start: &Start<'_>) -> ElectionRecorder {
        ElectionRecorder { activity: Activity::of(start.home) }
    }
}

impl Observer for ElectionRecorder {
    fn step(&mut self, step: &Step<'_>) {
        let role = step.node.role();
        let term = step.node.term();
        let before = step.before;
        let name = step.home.name();

        if let Some(why) = rejection_reason(step) {
            self.activity.record_rejection(name, why);
        }
        // Record only the leader's commits, because followers merely repeat them.
        if role == RoleKind::Leader && step.node.commit() > before.commit {
            self.activity.record_commit(name);
        }
        if role != before.role || term != before.term {
            let role = match role {
                RoleKind::Follower | RoleKind::PreCandidate => Role::Follower,
                RoleKind::Candidate => Role::Candidate,
                RoleKind::Leader => Role::Leader,
            };
            self.activity.record_status(name, term.get(), role);
        }
    }
}

/// The reason why a server rejects the vote that was requested in this step; `None` if it grants
/// it.
fn rejection_reason(step: &Step<'_>) -> Option<String> {
    let (Some(Reply::Vote(reply)), Some(request)) = (&step.effects.reply, step.request) else {
        return None;
    };
    if reply.granted {
        return None;
    }

    let me = step.node.id();
    let from = request.from;
    let own_last = step.node.last();
    let vote = if request.pre_vote { "pre-vote" } else { "vote" };
    let rejected = format!("{me} rejected the {vote} for {from}");

    let candidate_last = request.last;
    let rival = step.node.voted_for().filter(|&other| !request.pre_vote && other != from);
    let reason = if request.term < step.before.term {
        format!("{rejected}: it is already in {}", step.before.term)
    } else if let Some(other) = rival {
        format!("{rejected}: it already voted for {other} in {}", request.term)
    } else if !candidate_last.at_least_as_up_to_date_as(own_last) {
        format!("{rejected}: its log ends at {own_last}, while {from}'s ends at {candidate_last}")
    } else if step.node.leader().is_some() {
        format!("{rejected}: it is still hearing from a leader")
    } else {
        // No rule of Raft justifies this rejection.
        format!(
            "{rejected}, although its log ends at {own_last} and {from}'s ends at {candidate_last}"
        )
    };
    Some(reason)
}
