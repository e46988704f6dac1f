//! Proposes the steps of a failure report in which a server changes its role, or fails to: election
//! timers that run out too early or never, and leaders that step down.
//!
//! The trace has no timers, so they are judged by the time between a message and a change of role,
//! against bounds that every solution keeps:
//!
//! ```text
//! a heartbeat; 8 ms later a candidate   ──▶  S0 starts an election for T3
//! no heartbeat for 9 s; a follower      ──▶  S0 hears from no leader …, but starts no election
//! a leader in T1; a follower in T2      ──▶  S0 stops leading T1, and is a follower in T2
//! ```

use events::raft::Role;

use super::Draft;
use super::Weight::{Essential, Helpful, Suspect};
use crate::time::{MILLISECOND, Nanos, SECOND, format_duration};
use crate::timeline::{Call, Lane, Message, ServerState};

/// No election timeout in the labs is as long as this.
const ABOVE_ANY_TIMEOUT: Nanos = 2 * SECOND;
/// No election timeout in the labs is as short as this.
const BELOW_ANY_TIMEOUT: Nanos = 100 * MILLISECOND;
/// An election that is older than this at the failure probably has nothing to do with it.
const RECENT_ELECTION: Nanos = SECOND;
/// A message may have deposed a leader if the new role shows within this time.
const REACTION_TIME: Nanos = 10 * MILLISECOND;

/// A server that should have started an election before the failure, and has not.
pub(super) struct MissedTimeout<'a> {
    /// Its state at the failure, as a follower or a candidate.
    state: &'a ServerState,
    /// The last moment at which it had a reason to reset its timer.
    timer_reset: Nanos,
}

impl<'a> Draft<'a> {
    /// Adds the moment at which an `elected` leader became a candidate, if a request should have
    /// reset its timer just before. That makes it a suspect if it is among the check's `subjects`.
    pub(super) fn add_early_candidacy(&mut self, elected: &ServerState, subjects: &[Lane]) {
        let Ok(candidate) = self.timeline.last_change(elected, |state| state.term) else { return };
        let &ServerState { lane, time, term, role, .. } = candidate;
        let is_recent = self.end < time + RECENT_ELECTION;
        if role != Role::Candidate || !is_recent {
            return;
        }

        let Some(message) = self.timeline.last_received(lane, time) else { return };
        let waited = time - message.arrived;
        let is_premature = self.should_reset_timer(message) && waited < BELOW_ANY_TIMEOUT;
        if !is_premature {
            return;
        }

        let is_subject = subjects.contains(&lane);
        let action = format!("starts an election for T{term}");
        self.add_arrival(if is_subject { Essential } else { Helpful }, message);
        self.add_action(if is_subject { Suspect } else { Helpful }, time, lane, &action);
    }

    /// Whether a message is a request of the current leader, or of a candidate that deserves the
    /// vote (Figure 2, Followers). This is decided from the servers' states, because each solution
    /// defines the fields of its replies differently.
    fn should_reset_timer(&self, message: Message<'_>) -> bool {
        if !message.is_request() {
            return false;
        }
        let Some(sender) = self.state_of_sender(message.call) else { return false };
        let Some(just_before) = message.arrived.checked_sub(1) else { return false };
        let Some(receiver) = self.timeline.state_at(message.to, just_before) else { return false };

        match sender.role {
            Role::Leader => sender.term >= receiver.term,
            Role::Candidate => sender.term > receiver.term && !receiver.has_newer_log_than(sender),
            Role::Follower | Role::PreCandidate => false,
        }
    }

    fn state_of_sender(&self, call: &Call) -> Option<&'a ServerState> {
        self.timeline.state_at(call.from?, call.sent)
    }

    /// Checks whether the trace proves that a server has missed its election timeout: a candidate
    /// has stayed in its term for too long, or a follower hears from no leader and sends nothing.
    pub(super) fn find_missed_timeout(&self, state: &'a ServerState) -> Option<MissedTimeout<'a>> {
        let timeline = self.timeline;
        let role_began = timeline.start_of_role(state).ok()?.time.max(self.last_start(state.lane));
        let messages = timeline.received_during(state.lane, role_began..=self.end).ok()?;

        let timer_reset = match state.role {
            Role::Candidate => role_began,
            Role::Follower => messages
                .filter(|message| self.may_be_from_leader(message, state.term))
                .map(|message| message.arrived)
                .max()
                .unwrap_or(role_began),
            Role::Leader | Role::PreCandidate => return None,
        };
        if self.end.saturating_sub(timer_reset) < ABOVE_ANY_TIMEOUT {
            return None;
        }

        // A follower that sends requests may be asking for pre-votes.
        let calls = timeline.sent_during(timer_reset + 1..=self.end).ok()?;
        if state.role == Role::Follower && calls.iter().any(|call| call.from == Some(state.lane)) {
            return None;
        }
        Some(MissedTimeout { state, timer_reset })
    }

    /// Whether a message may be a request of the leader of `term` or of a later one. A sender
    /// counts as such unless the trace shows otherwise.
    fn may_be_from_leader(&self, message: &Message<'_>, term: u64) -> bool {
        message.is_request()
            && self
                .state_of_sender(message.call)
                .is_none_or(|sender| sender.term >= term && sender.role != Role::Candidate)
    }

    /// Adds a missed timeout, with the messages that the server has got while it waited.
    pub(super) fn add_missed_timeout(&mut self, servers: &[Lane], missed: &MissedTimeout<'_>) {
        let &ServerState { lane, term, role, .. } = missed.state;
        let wait = format_duration(self.end - missed.timer_reset);

        if role == Role::Candidate {
            let action = format!("becomes a candidate in T{term}, and stays one for {wait}");
            self.add_action(Suspect, missed.timer_reset, lane, &action);
            self.add_vote_replies(Essential, servers, missed.state, self.end);
            return;
        }

        let action = format!(
            "hears from no leader of its term T{term} for the next {wait}, but starts no election"
        );
        self.add_action(Suspect, missed.timer_reset, lane, &action);
        if let Some(message) = self.timeline.last_received(lane, self.end)
            && message.arrived > missed.timer_reset
        {
            self.add_arrival(Essential, message);
        }
    }

    /// If a server has got the role of its final `state` by stepping down as leader, adds that
    /// moment and the message that it received just before.
    pub(super) fn add_step_down_with_trigger(&mut self, state: &ServerState) {
        let timeline = self.timeline;
        let Ok(deposed) = timeline.last_change(state, |state| state.role) else { return };
        let Ok(Some(before)) = timeline.previous_state(deposed) else { return };

        // After a restart or under yet another leader, the old leadership no longer affects it.
        let has_moved_on = self.last_start(state.lane) > before.time || deposed.term < state.term;
        if !before.is_leader() || has_moved_on {
            return;
        }

        if let Some(message) = timeline.last_received(state.lane, deposed.time)
            && deposed.time - message.arrived < REACTION_TIME
        {
            self.add_arrival(Essential, message);
        }
        self.add_action(Essential, deposed.time, state.lane, &describe_step_down(before, deposed));
    }

    /// Adds the moment at which a server has lost the leadership that it had at `since`, with the
    /// entries that it has left uncommitted.
    pub(super) fn add_step_down_with_uncommitted(&mut self, server: Lane, since: Nanos) {
        let timeline = self.timeline;
        let Some(initial) = timeline.state_at(server, since) else { return };
        if !initial.is_leader() || self.last_start(server) > initial.time {
            return;
        }

        let states = timeline.states_until(self.end).iter();
        let mut later = states.filter(|state| state.lane == server && state.time > since);
        let Some(deposed) = later.find(|state| !state.is_leader()) else { return };
        let Ok(Some(leader)) = timeline.previous_state(deposed) else { return };

        let mut action = describe_step_down(leader, deposed);
        if let Some(first) = self.first_uncommitted(leader, deposed) {
            let last = leader.last.index;
            action += &format!("; it has not committed its entries from {first} to {last}");
        }
        self.add_action(Helpful, deposed.time, server, &action);
    }

    /// The index of the first entry that a leader has not committed when it steps down. `None` if
    /// there is none, or if the trace does not show it.
    ///
    /// The message that deposes a leader may also raise its commit index. That commits the leader's
    /// own entries only as far as the same message does not replace them.
    fn first_uncommitted(&self, leader: &ServerState, deposed: &ServerState) -> Option<u64> {
        let old_log = self.timeline.logs.log_at(leader.lane, deposed.time.saturating_sub(1));
        let new_log = self.timeline.logs.log_at(leader.lane, deposed.time);
        for index in leader.commit + 1..=leader.last.index {
            if index <= deposed.base.index {
                return None; // a snapshot does not show which entries it was made from
            }
            if index > deposed.commit {
                return Some(index);
            }

            let own_entry = old_log.get(index)?;
            let is_replaced = new_log.get(index) != Some(own_entry);
            if is_replaced {
                return Some(index);
            }
        }
        None
    }
}

/// Describes the change from a server's last state as leader to its next one.
fn describe_step_down(leader: &ServerState, deposed: &ServerState) -> String {
    let role = deposed.role.word();
    format!("stops leading T{}, and is a {role} in T{}", leader.term, deposed.term)
}
