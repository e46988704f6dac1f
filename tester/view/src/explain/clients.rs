//! Chooses which RPCs of clients appear in the *story* of a failure, the numbered steps in its
//! report. Usually the recorded operations point to them. But a test that calls a clerk directly
//! records no operations, so this file works from the RPCs alone.
//!
//! The `add_` methods propose steps to the [`Draft`] of the story. Some also return the servers
//! that those requests went to, so that the caller can go on to examine them.
//!
//! A client sends the same request until it gets an answer. Of these *attempts*, a story needs at
//! most two:
//!
//! ```text
//! Put {k} to a follower    WrongLeader
//! Put {k} to the leader    the reply is lost    ──▶  shown: it may have taken effect
//! Put {k} to a follower    WrongLeader
//! Put {k} to the leader    ErrVersion           ──▶  shown: it has decided the outcome
//! ```

use std::collections::BTreeSet;

use events::raft::Role;

use super::Weight::{Essential, Helpful};
use super::{Draft, Remark, SAME_INSTANT, Topic, Weight};
use crate::time::{Nanos, SECOND};
use crate::timeline::{Call, Lane, Outcome};

/// The number of recent requests that are proposed as steps.
pub(super) const RECENT_REQUESTS: usize = 3;
/// A check of an answer usually concerns two requests, such as a Put and the Get after it.
const CHECKED_REQUESTS: usize = 2;

impl<'a> Draft<'a> {
    /// Adds the calls that the check has singled out with [`Topic::NextCall`] or
    /// [`Topic::LastCall`].
    pub(super) fn add_requested_calls(&mut self) {
        for topic in &self.evidence.topics {
            if let Some(call) = self.call_of_topic(topic) {
                self.add_call(Essential, call);
            }
        }
    }

    /// The call that a topic refers to, if it refers to one and the trace has it.
    fn call_of_topic(&self, topic: &Topic) -> Option<&'a Call> {
        let lanes = &self.timeline.lanes;
        match topic {
            Topic::NextCall { from, since } => {
                let sender = lanes.find(from)?;
                let calls = self.timeline.sent_during(*since..=self.end).ok()?;
                calls.iter().find(|call| call.from == Some(sender))
            }
            Topic::LastCall { from, to } => self
                .calls_between(lanes.find(from)?, lanes.find(to)?)
                .filter(|call| call.is_handled_by(self.end))
                .max_by_key(|call| call.handled),
            _ => None,
        }
    }

    /// If the failure directly follows a reply to a client, adds the last requests of that client.
    /// Returns their receivers.
    pub(super) fn add_requests_before_check(&mut self) -> Vec<Lane> {
        let checked = self
            .calls()
            .filter(|call| call.ended.is_some_and(|ended| ended.abs_diff(self.end) < SAME_INSTANT))
            .rfind(|call| !self.timeline.is_server(call.from));
        let Some(checked) = checked else { return Vec::new() };

        let calls: Vec<&Call> = self.calls().filter(|call| call.from == checked.from).collect();
        self.add_last_requests(Essential, &calls, CHECKED_REQUESTS)
    }

    /// Adds the last requests of clients that a server has answered within a second of the failure,
    /// and returns their receivers. They stand in for the operations that have waited longest,
    /// which a shortened trace has lost.
    pub(super) fn add_last_answered_requests(&mut self) -> Vec<Lane> {
        let calls: Vec<&Call> = self
            .calls()
            .filter(|call| call.sent + SECOND >= self.end && call.is_answered())
            .filter(|call| !self.timeline.is_server(call.from) && !call.is_futile)
            .collect();
        self.add_last_requests(Helpful, &calls, RECENT_REQUESTS)
    }

    /// The callers that are neither servers nor have a label such as `controller`. As in
    /// [`Call::from`], `None` stands for the test itself.
    pub(super) fn ordinary_clients(&self) -> Vec<Option<Lane>> {
        let timeline = self.timeline;
        let callers: BTreeSet<Option<Lane>> = self.calls().map(|call| call.from).collect();
        callers
            .into_iter()
            .filter(|&caller| !timeline.is_server(caller) && !timeline.has_label(caller))
            .collect()
    }

    /// Adds the last request of a client from `since` on, with the number of its attempts, unless a
    /// step already shows one of its requests.
    pub(super) fn add_last_request_of(&mut self, client: Option<Lane>, since: Nanos) {
        let calls: Vec<&Call> =
            self.calls().filter(|call| call.from == client && call.sent >= since).collect();
        let Some(last) = calls.last() else { return };
        if calls.iter().any(|call| self.is_shown(call)) {
            return;
        }

        // Prefer an attempt that got a reply, because the reply shows why the client retries.
        let attempts = attempts_up_to(last, &calls);
        let first_answered = attempts.iter().find(|attempt| attempt.is_answered());
        let shown = first_answered.or(attempts.first()).unwrap_or(last);
        self.add_call_with(Helpful, shown, Remark::Repeats);
    }

    /// Adds the last `count` different requests among `calls`, each with the attempts that matter.
    /// Returns the receivers of the deciding attempts.
    pub(super) fn add_last_requests(
        &mut self,
        weight: Weight,
        calls: &[&Call],
        count: usize,
    ) -> Vec<Lane> {
        let mut receivers = Vec::new();
        for last in final_attempts(calls).take(count) {
            let attempts = attempts_up_to(last, calls);
            let deciding = attempts.iter().rfind(|attempt| attempt.is_answered()).unwrap_or(&last);
            self.add_call(weight, deciding);
            self.add_early_attempt(weight, &attempts, Some(deciding));
            receivers.extend(deciding.to);
        }
        receivers
    }

    /// Adds an attempt before the `deciding` one that may have taken effect: the first whose reply
    /// was lost, or else the first. Returns whether there is one.
    pub(super) fn add_early_attempt(
        &mut self,
        weight: Weight,
        attempts: &[&Call],
        deciding: Option<&Call>,
    ) -> bool {
        let mut early = attempts.to_vec();
        early.retain(|attempt| {
            deciding.is_none_or(|deciding| attempt.sent < deciding.sent)
                && self.may_have_taken_effect(attempt)
        });

        let with_lost_reply = early.iter().find(|attempt| attempt.outcome == Outcome::ReplyLost);
        let Some(attempt) = with_lost_reply.or(early.first()) else { return false };
        self.add_call_with(weight, attempt, Remark::Repeats);
        true
    }

    /// Whether a request has reached a leader, or a server without Raft. If that server has
    /// forwarded the request, the same must be true of one of its own calls.
    fn may_have_taken_effect(&self, call: &Call) -> bool {
        match self.timeline.receiver_role(call) {
            _ if call.arrived.is_none() => false,
            Some(role) => role == Role::Leader,
            None => {
                let forwarded = self.timeline.forwarded_calls(call);
                forwarded.is_empty()
                    || forwarded.iter().any(|inner| self.may_have_taken_effect(inner))
            }
        }
    }
}

/// The last attempt of each distinct request among `calls`, latest first.
fn final_attempts<'c>(calls: &[&'c Call]) -> impl Iterator<Item = &'c Call> {
    let mut seen = BTreeSet::new();
    let latest_first = calls.iter().copied().rev();
    latest_first.filter(move |call| seen.insert((call.from, call.method, call.request)))
}

/// The attempts among `calls` that end with `last`, in order. They go back only to the sender's
/// previous different request, because the same request may also have been made much earlier.
fn attempts_up_to<'c>(last: &Call, calls: &[&'c Call]) -> Vec<&'c Call> {
    let latest_first = calls.iter().copied().rev();
    let mut attempts: Vec<&Call> = latest_first
        .filter(|call| call.from == last.from && call.sent <= last.sent)
        .take_while(|call| call.has_same_request(last))
        .collect();
    attempts.reverse();
    attempts
}
