//! Takes a step of the core and carries out its effects, in the order that safety requires.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use labrt::WriteError;
use log::{error, warn};

use super::callbacks::Ended;
use super::peer;
use super::saving::Waiting;
use super::shared::{Shared, State, rng};
use super::status::status_of;
use crate::consensus::{
    ConfirmedReads, Effects, Event, Node, Outgoing, ProposeRejected, ReadError, ReadId, Recovery,
    Save, TransferRejected, View,
};
use crate::messages::{AppendOutcome, Reply, Request};
use crate::observers::Before;
use crate::timing::Time;
use crate::types::{Index, LogPosition, ServerId, Term};

/// What has caused a step, as far as that matters for its effects.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Cause {
    /// An AppendEntries request that covers the log up to this index.
    Append(Index),
    /// A snapshot of the service that is on the disk already, so the step need not write it.
    WrittenSnapshot,
    Other,
}

pub(super) enum Answer {
    /// There is none: the event was not a request, or the server was stopped.
    None,
    /// The answer may be sent.
    Now(Reply),
    /// The reply must wait until the state that it reveals is durable. See
    /// [`Saving::answer_later`](super::saving::Saving::answer_later).
    Later,
}

/// The effects that the caller of a step needs.
pub(super) struct StepResult {
    pub(super) reply: Answer,
    /// The position of a proposal in the log.
    pub(super) proposed: Option<LogPosition>,
    /// Why a leader rejected the proposal.
    pub(super) rejected: Option<ProposeRejected>,
    pub(super) transfer: Option<Result<ServerId, TransferRejected>>,
    pub(super) read: Option<Result<ReadId, ReadError>>,
    /// The reads that may be answered now.
    pub(super) confirmed: Option<ConfirmedReads>,
    /// The callbacks for the reads that this step has completed, and for the new term if there is
    /// one. They run after the lock is released.
    pub(super) ended: Ended,
}

impl State {
    /// Whether all the state that a reply reveals is durable. `asked` is the last index that the
    /// AppendEntries request covers.
    fn shows_only_saved(&self, reply: &Reply, asked: Index) -> bool {
        let durable = match reply {
            Reply::Vote(_) | Reply::TimeoutNow(_) => true,
            Reply::Append(reply) => {
                reply.outcome != AppendOutcome::Matched || asked <= self.node.durable_last()
            }
            Reply::Snapshot(_) => false,
        };
        durable && self.saving.has_saved_header()
    }
}

impl Shared {
    /// Takes one step, applies its effects, releases the lock, and completes the reads that have
    /// ended. The caller has checked that the server was not killed.
    pub(super) fn step(
        self: &Arc<Shared>,
        mut state: labrt::MutexGuard<'_, State>,
        event: Event,
    ) -> StepResult {
        let mut outcome = self.step_locked(&mut state, event);
        drop(state);
        std::mem::take(&mut outcome.ended).call();
        outcome
    }

    /// Like [`step`](Shared::step), for a caller that needs the lock for longer. That caller
    /// completes the reads itself, after it has released the lock.
    pub(super) fn step_locked(self: &Arc<Shared>, state: &mut State, event: Event) -> StepResult {
        // Real servers learn that they are new only while Raft runs, from the other servers.
        if state.node.may_be_new() && self.persister.is_declared_new() {
            state.node.declare_new();
        }
        let shown = state.observers.before(&state.node, &event);
        let cause = match &event {
            Event::Request(Request::Append(args)) => {
                Cause::Append(args.prev.index + args.entries.len())
            }
            _ => Cause::Other,
        };
        self.take_step(state, shown, cause, |node, now| node.step(now, event, &mut rng))
    }

    /// Takes this step of the core, and applies its effects in the one safe order: save, send,
    /// deliver. `shown` is the state before, for observers.
    #[inline(always)] // the effects are large, and most steps have the same caller
    pub(super) fn take_step(
        self: &Arc<Shared>,
        state: &mut State,
        shown: Option<Before>,
        cause: Cause,
        step: impl FnOnce(&mut Node, Time) -> Effects,
    ) -> StepResult {
        let now = self.time();
        let term = state.node.term();
        let mut effects = step(&mut state.node, now);
        if state.follow_members() {
            crate::events::members(&self.home, &state.node);
        }
        let saved = match self.save(state, &effects, cause) {
            Ok(saved) => saved,
            Err(error) => return self.disk_failed(state, error),
        };
        let view = self.report(state, shown, saved, &effects);
        let asked = if let Cause::Append(last) = cause { last } else { Index::ZERO };
        let reply = self.send_or_hold(state, &mut effects, saved, view, asked);
        self.deliver(state, &mut effects);
        let (confirmed, ended) = self.after_step(state, &effects, saved, term, now);
        let Effects { proposed, rejected, transfer, read, .. } = effects;
        StepResult { reply, proposed, rejected, transfer, read, confirmed, ended }
    }

    /// Publishes the outcome of a step before any of its messages is sent: updates the status,
    /// notifies the observers, and logs what an operator should know. Returns a view of the node's
    /// new state if an observer will later compare that state with the disk.
    #[inline(always)] // a part of `take_step`
    fn report(
        &self,
        state: &mut State,
        shown: Option<Before>,
        saved: bool,
        effects: &Effects,
    ) -> Option<View> {
        self.status.set(status_of(&state.node));
        let (node, disk) = (&state.node, &self.persister);
        let view = state.observers.stepped(shown, saved, &self.home, node, effects, disk);
        crate::marks::reach(effects.marks);
        self.report_recovery(effects.recovery);
        view
    }

    /// Sends the messages and the reply of a step. If its save is not durable yet, holds back those
    /// that depend on the save (Figure 2: "Updated on stable storage before responding to RPCs").
    /// [`release`](Shared::release) sends them later.
    #[inline(always)] // a part of `take_step`
    fn send_or_hold(
        self: &Arc<Shared>,
        state: &mut State,
        effects: &mut Effects,
        saved: bool,
        view: Option<View>,
        asked: Index,
    ) -> Answer {
        let messages = std::mem::take(&mut effects.messages);
        let (first, held): (Vec<_>, Vec<_>) = if saved {
            (messages, Vec::new())
        } else if state.node.members().voters.is_single() && !state.saving.has_saved_header() {
            // A sole voter becomes leader without waiting for votes. If it crashed before saving
            // its term, it could lead the same term again, and its learners would hold conflicting
            // entries of that term.
            (Vec::new(), messages)
        } else {
            messages.into_iter().partition(Outgoing::may_precede_save)
        };
        for message in first {
            self.send(state, message);
        }
        let save = effects.save_number;
        let waiting = |reply, messages, acknowledged| {
            let shown = view.map(|view| (view, acknowledged));
            Waiting { save, reply, caller: None, messages, shown }
        };
        let answer = match effects.reply.take() {
            None => Answer::None,
            Some(reply) if saved || state.shows_only_saved(&reply, asked) => Answer::Now(reply),
            Some(reply) => {
                let acknowledged = match &reply {
                    Reply::Append(reply) if reply.outcome == AppendOutcome::Matched => asked,
                    _ => Index::ZERO,
                };
                state.saving.wait(waiting(Some(reply), Vec::new(), acknowledged));
                Answer::Later
            }
        };
        if !held.is_empty() {
            state.saving.wait(waiting(None, held, Index::ZERO));
        }
        answer
    }

    /// Passes an installed snapshot and the newly committed entries to the service (Figure 2, All
    /// Servers).
    #[inline(always)] // a part of `take_step`
    fn deliver(&self, state: &State, effects: &mut Effects) {
        if let Some(delivery) = &state.delivery
            && let Some(last) =
                delivery.send(&state.node, effects.install.take(), effects.committed)
        {
            crate::events::applied(&self.home, self.me, last);
        }
    }

    /// Wakes the tasks that wait for a step's result, and takes any steps that follow from it
    /// immediately. `term` is the term before the step. Returns the reads that may now be answered,
    /// and the callbacks that are due.
    #[inline(always)] // a part of `take_step`
    fn after_step(
        self: &Arc<Shared>,
        state: &mut State,
        effects: &Effects,
        saved: bool,
        term: Term,
        now: Time,
    ) -> (Option<ConfirmedReads>, Ended) {
        if state.node.wake_at() < state.ticker_wakes {
            self.tick_earlier.notify_one();
        }
        state.end_handover();
        // Membership entries are never delivered, so a read that waited for one would wait for
        // ever. It waits for the last entry before that instead.
        let confirmed = effects
            .confirmed
            .map(|reads| ConfirmedReads { index: state.node.last_delivered(reads.index), ..reads });
        if let Some(ticks) = confirmed.and_then(|reads| state.reads.age(reads.up_to, now)) {
            self.confirmation_ticks.store(ticks, Ordering::Relaxed);
        }
        let failed = std::mem::take(&mut state.failed_calls);
        let mut ended = state.reads.end(confirmed, state.node.is_leader(), now);
        if state.node.term() > term && !state.on_new_term.is_empty() {
            ended.add_term(state.on_new_term.clone(), state.node.term());
        }
        // With a single voter, the server's own copy commits an entry. In larger groups, the commit
        // is triggered by a follower's reply.
        if saved && !effects.save.is_empty() && state.node.members().voters.is_single() {
            let number = effects.save_number;
            ended.append(self.step_locked(state, Event::Saved { number }).ended);
        }
        for (from, sent) in failed {
            if state.killed {
                break;
            }
            ended.append(self.step_locked(state, Event::Failed { from, sent }).ended);
        }
        (confirmed, ended)
    }

    /// Passes the state that must be durable to the disk: first the snapshot, then the header
    /// together with the log. A crash between the two leaves a log that overlaps the snapshot; the
    /// next start trims it. Returns whether everything that this step shows is already on the disk.
    ///
    /// # Errors
    /// [`WriteError`] if a write failed. Nothing that depends on this write may leave the server.
    fn save(&self, state: &mut State, effects: &Effects, cause: Cause) -> Result<bool, WriteError> {
        let number = effects.save_number;
        if effects.save.is_empty() {
            return Ok(state.saving.has_saved(number));
        }
        let snapshot = effects.save.snapshot && cause != Cause::WrittenSnapshot;
        let save = Save { snapshot, ..effects.save };
        let [snapshot, log] = state.records.writes(&state.node, save);
        if state.saving.is_idle() && self.persister.is_instant() {
            for write in [snapshot, log].into_iter().flatten() {
                self.persister.write(write)?;
            }
            state.saving.written_at_once(number);
            state.node.note_saved(number);
            return Ok(true);
        }
        // Trimming the log rewrites the header too, but no reply has to wait for that.
        let changes_vote = save.header && cause != Cause::WrittenSnapshot;
        state.saving.add(number, changes_vote, [snapshot, log].into_iter().flatten());
        self.unsaved_log_bytes.store(state.saving.log_bytes(), Ordering::Relaxed);
        self.to_save.notify_one();
        Ok(false)
    }

    /// The writer task. It writes the queued saves without holding Raft's lock, and then releases
    /// the messages that waited for them. Runs until the server is killed.
    pub(super) fn run_writer(self: &Arc<Shared>) {
        let mut state = self.state.lock();
        while !state.killed {
            let Some((writes, number)) = state.saving.take() else {
                self.to_save.wait(&mut state);
                continue;
            };
            drop(state);
            let written = writes.into_iter().try_for_each(|write| self.persister.write(write));
            state = self.state.lock();
            if state.killed {
                break;
            }
            let ended = match written {
                Err(error) => self.disk_failed(&mut state, error).ended,
                Ok(()) => {
                    self.snapshot_saved.notify_all();
                    let had_snapshot = state.saving.has_snapshot();
                    let written = state.saving.written(number);
                    if had_snapshot {
                        drop(self.release_snapshot(&mut state)); // the service still has the data
                    }
                    self.unsaved_log_bytes.store(state.saving.log_bytes(), Ordering::Relaxed);
                    for waiting in written {
                        self.release(&mut state, waiting);
                    }
                    self.step_locked(&mut state, Event::Saved { number }).ended
                }
            };
            if !ended.is_empty() {
                drop(state);
                ended.call();
                state = self.state.lock();
            }
        }
        state.saving.clear();
    }

    /// Sends the messages of a step whose save is now durable.
    fn release(self: &Arc<Shared>, state: &mut State, waiting: Waiting) {
        let Waiting { save: _, reply, caller, messages, shown } = waiting;
        if let Some((view, acknowledged)) = shown {
            state.observers.released(&view, acknowledged, &self.persister);
        }
        if let (Some(reply), Some(answer)) = (reply, caller) {
            answer(reply);
        }
        for message in messages {
            self.send(state, message);
        }
    }

    /// Kills the server, because its disk may lack state that the server has promised or is about
    /// to promise.
    #[cold]
    pub(super) fn disk_failed(&self, state: &mut State, error: WriteError) -> StepResult {
        error!(target: "raft::disk", "this server stops because a disk write failed: {error}");
        let ended = self.stop(state);
        self.wake_stopped();
        StepResult {
            reply: Answer::None,
            proposed: None,
            rejected: None,
            transfer: None,
            read: None,
            confirmed: None,
            ended,
        }
    }

    /// Starts a call. Its reply will be a separate event.
    ///
    /// A peer that does not answer gets no more calls than [`Calls`] allows. A call beyond that
    /// limit fails at once.
    fn send(self: &Arc<Shared>, state: &mut State, message: Outgoing) {
        let Outgoing { to, request, sent } = message;
        let Some(Some(end)) = state.peers.get(to.get()) else { return };
        let Some(calls) = state.calls.get_mut(to.get()) else { return };
        let Some(open) = calls.begin(&request, || self.persister.snapshot_size()) else {
            state.failed_calls.push((to, sent));
            return;
        };
        let encoded = match &request {
            Request::Append(args) => state.last_append.encoded(args),
            _ => None,
        };
        peer::start(Arc::clone(self), (to, end.clone()), request, encoded, sent, open);
    }

    /// Logs that this server may have lost its disk, and later that it has recovered. The text
    /// contains no [`ServerId`], because the operator may number the servers differently.
    fn report_recovery(&self, recovery: Option<Recovery>) {
        match recovery {
            None => {}
            Some(Recovery::Begun) => warn!(
                target: "raft::disk",
                "this server has an empty disk, but its group already has data. Unless it is new, \
                 it has lost its disk. It will not vote until it has recovered from the leader. \
                 A program avoids this wait by calling `Persister::declare_new` for a new server"
            ),
            Some(Recovery::Ended { last }) => {
                warn!(target: "raft::disk", "this server has recovered the log up to index {last}");
            }
        }
    }
}
