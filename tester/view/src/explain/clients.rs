//! Chooses the requests of clerks and controllers that a story needs. A client *with a role* is one
//! to which the test has given a name, such as `controller`; this has nothing to do with Raft's
//! roles.

use std::collections::{BTreeMap, BTreeSet};

use super::Weight::{Background, Essential, Helpful};
use super::messages::{INSTANT, Note, is_same_request};
use super::{Draft, SECOND, STEPS_OF_MOVES, Step, Topic, Weight};
use crate::timeline::{Call, End};

/// The number of recent requests that are proposed as steps.
const RECENT_REQUESTS: usize = 3;

impl<'a> Draft<'a> {
    /// Adds the calls that the check has singled out with [`Topic::NextCall`] or
    /// [`Topic::LastCall`].
    pub(super) fn decisive_calls(&mut self) {
        for topic in &self.evidence.topics {
            if let Some(call) = self.call_of_topic(topic) {
                self.exchange(Essential, call, &[]);
            }
        }
    }

    fn call_of_topic(&self, topic: &Topic) -> Option<&'a Call> {
        let (timeline, end) = (self.timeline, self.end);
        match topic {
            Topic::NextCall { from, since } => {
                let from = timeline.find_lane(from)? as i64;
                timeline.sent_during(*since..=end).ok()?.iter().find(|it| it.from == from)
            }
            Topic::LastCall { from, to } => {
                let calls = self.calls_between(timeline.find_lane(from)?, timeline.find_lane(to)?);
                calls.filter(|it| it.handled.is_some_and(|t| t <= end)).max_by_key(|it| it.handled)
            }
            _ => None,
        }
    }

    /// The number of the request that a client sends at the time of a step, or a stall later.
    pub(super) fn request_at(&self, step: &Step) -> Option<u64> {
        let from = self.timeline.find_lane(step.nodes.first()?)? as i64;
        let calls = self.timeline.sent_during(step.t..=step.t + SECOND / 10).ok()?;
        calls.iter().find(|it| it.from == from && !self.is_server(from)).map(|it| it.number)
    }

    pub(super) fn has_role(&self, lane: i64) -> bool {
        let (members, names) = (&self.timeline.members, &self.timeline.lanes.texts);
        usize::try_from(lane).is_ok_and(|lane| members.has_role(&names[lane]))
    }

    /// The calls that clients with a role, such as controllers, have sent since `since`.
    fn calls_of_roles(&self, since: u64) -> Vec<&'a Call> {
        self.calls().iter().filter(|it| it.sent >= since && self.has_role(it.from)).collect()
    }

    fn has_argument(&self, call: &Call, argument: &str) -> bool {
        self.timeline.request_of(call).split(['{', ',', '}']).any(|it| it.trim() == argument)
    }

    /// Whether a client with a role has ever sent a request with `argument`.
    pub(super) fn is_sent(&self, argument: &str) -> bool {
        self.calls_of_roles(0).iter().any(|call| self.has_argument(call, argument))
    }

    /// Adds a step for each group that [expects](Topic::ExpectedCall) a request with `argument` and
    /// got none.
    pub(super) fn missing_calls(&mut self, argument: &str) {
        let timeline = self.timeline;
        let group_of = |lane: i64| timeline.group_of(usize::try_from(lane).ok()?);
        for topic in &self.evidence.topics {
            let Topic::ExpectedCall { since, server } = topic else { continue };
            let Some(group) = timeline.find_lane(server).and_then(|it| timeline.group_of(it))
            else {
                continue;
            };
            let is_meant =
                |it: &Call| group_of(it.to) == Some(group) && self.has_argument(it, argument);
            if timeline.sent_during(*since..=self.end).is_ok_and(|it| !it.iter().any(is_meant)) {
                let text = format!("from here on, G{group} is sent no request with `{argument}`");
                self.propose(Essential, Step::new(*since, vec![server.clone()], text));
            }
        }
    }

    /// For each method, adds the last request with `argument` that a client with a role has sent
    /// since the story began. Requests that got a reply are preferred.
    pub(super) fn calls_with(&mut self, argument: &str) {
        let mut calls = self.calls_of_roles(self.start());
        calls.retain(|call| self.has_argument(call, argument));
        let (answered, unanswered): (Vec<&Call>, Vec<&Call>) =
            calls.iter().partition(|call| call.end == End::Answered);
        let last = unanswered.into_iter().chain(answered).map(|call| (call.method, call));
        self.room = STEPS_OF_MOVES;
        for call in last.collect::<BTreeMap<usize, &Call>>().into_values() {
            // A group should answer a repeated request as it has answered the first one.
            let differs = |it: &&Call| it.from == call.from && it.reply_text != call.reply_text;
            let other = self.original(call).filter(differs).filter(|_| call.end == End::Answered);
            other.into_iter().for_each(|other| self.exchange(Helpful, other, &[]));
            self.exchange(Helpful, call, &[Note::Original]);
        }
    }

    /// Adds to the story the last requests, other than Gets, that clients with a role, such as
    /// controllers, have sent since `since`. If any of these requests went to one of `lanes`, the
    /// requests to other lanes are left out. Returns the receivers of the requests.
    pub(super) fn changes_by_roles(
        &mut self,
        weight: Weight,
        since: u64,
        lanes: &[usize],
    ) -> Vec<usize> {
        let mut calls = self.calls_of_roles(since);
        calls.retain(|call| self.timeline.is_change(call));
        let is_to_lanes = |call: &&Call| lanes.iter().any(|&lane| lane as i64 == call.to);
        if calls.iter().any(is_to_lanes) {
            calls.retain(is_to_lanes);
        }
        self.last_requests(weight, &calls, RECENT_REQUESTS)
    }

    /// Adds the last request, other than a Get, of each client with a role that a step is about. If
    /// the client has sent only Gets, adds the last two different ones.
    pub(super) fn last_requests_of_roles(&mut self) {
        let (timeline, since) = (self.timeline, self.start());
        let calls = self.calls_of_roles(since);
        let named = self.steps.iter().filter_map(|(_, it)| timeline.find_lane(it.nodes.first()?));
        for lane in named.collect::<BTreeSet<_>>() {
            let own = || calls.iter().copied().filter(|call| call.from == lane as i64);
            if let Some(last) = own().rfind(|call| timeline.is_change(call)) {
                let first = self.first_of_series(last);
                if first.sent < last.sent && !self.is_shown(first) {
                    self.steps.retain(|(_, step)| step.call != Some(last.number));
                    self.exchange(Essential, first, &[Note::Repeats]);
                } else if !self.is_shown(last) {
                    self.exchange(Helpful, last, &[]);
                }
                continue;
            }
            let answered = || own().filter(|call| call.end == End::Answered);
            let Some(last) = answered().next_back().or(own().next_back()) else { continue };
            self.exchange(Helpful, last, &[]);
            if let Some(other) = answered().rfind(|it| !is_same_request(it, last)) {
                self.exchange(Background, other, &[]);
            }
        }
    }

    /// If the failure directly follows a reply to a client, adds the last two requests of that
    /// client and returns their receivers. Tests that call a clerk directly record no operations,
    /// so the client's RPCs are all that the trace has.
    pub(super) fn requests_before_the_check(&mut self) -> Vec<usize> {
        let is_checked = |it: &&Call| {
            it.ended.is_some_and(|t| t.abs_diff(self.end) < INSTANT) && !self.is_server(it.from)
        };
        let Some(checked) = self.calls().iter().rfind(is_checked) else { return Vec::new() };
        let calls = self.calls().iter().filter(|it| it.from == checked.from);
        self.last_requests(Essential, &calls.collect::<Vec<_>>(), 2)
    }

    /// Adds the last requests of clients that a server has answered within a second of the end, and
    /// returns their receivers. A shortened trace has lost the operations that have waited longest.
    pub(super) fn last_answered_requests(&mut self) -> Vec<usize> {
        let is_recent = |it: &&Call| it.sent + SECOND >= self.end && it.end == End::Answered;
        let mut calls = Vec::from_iter(self.calls().iter().filter(is_recent));
        calls.retain(|it| !self.is_server(it.from) && !it.is_futile);
        self.last_requests(Helpful, &calls, RECENT_REQUESTS)
    }

    /// Adds the last request of a client and the number of its attempts, unless a step already
    /// shows a request of that client. Does nothing unless there is exactly one client without a
    /// role among `lanes` or, if `lanes` is empty, in the whole run.
    pub(super) fn requests_of_client(&mut self, lanes: &[usize], since: u64) {
        let is_meant = |it: &i64| lanes.is_empty() || lanes.iter().any(|&lane| lane as i64 == *it);
        let callers: BTreeSet<i64> = self.calls().iter().map(|it| it.from).collect();
        let mut clients =
            callers.into_iter().filter(|&it| !self.is_server(it) && !self.has_role(it));
        let (Some(client), None) = (clients.find(is_meant), clients.find(is_meant)) else { return };
        let own = self.calls().iter().filter(|it| it.from == client && it.sent >= since);
        let calls: Vec<&Call> = own.collect();
        let Some(last) = calls.last().filter(|_| !calls.iter().any(|it| self.is_shown(it))) else {
            return;
        };
        let attempts = calls.iter().rev().take_while(|it| is_same_request(it, last));
        // Prefer an attempt that got a reply, because the reply shows why the client retries.
        let answered = attempts.clone().filter(|it| it.end == End::Answered).last();
        self.exchange(Helpful, answered.or(attempts.last()).unwrap_or(last), &[Note::Repeats]);
    }

    /// The last `count` different requests among `calls`, each with its attempts.
    fn last_requests(&mut self, weight: Weight, calls: &[&Call], count: usize) -> Vec<usize> {
        let mut seen = BTreeSet::new();
        let is_new = |it: &&&Call| seen.insert((it.from, it.method, it.request_text));
        let mut receivers = Vec::new();
        for last in calls.iter().rev().filter(is_new).take(count) {
            // The same request may be made again much later, after others.
            let own = calls.iter().rev().filter(|it| it.from == last.from && it.sent <= last.sent);
            let mut attempts: Vec<&Call> =
                own.copied().take_while(|it| is_same_request(it, last)).collect();
            attempts.reverse();
            let last = attempts.iter().rfind(|it| it.end == End::Answered).unwrap_or(last);
            self.exchange(weight, last, &[]);
            self.earlier_attempt(weight, &attempts, Some(last));
            receivers.extend(usize::try_from(last.to));
        }
        receivers
    }

    /// Proposes one of these attempts that may have taken effect, because it reached a leader or a
    /// server without Raft, and that came before the attempt that `decided` the outcome. That is
    /// the first whose reply was lost, or else the first. Returns whether there is one.
    pub(super) fn earlier_attempt(
        &mut self,
        weight: Weight,
        attempts: &[&Call],
        decided: Option<&Call>,
    ) -> bool {
        let may_count = |call: &&&Call| {
            call.arrived.is_some()
                && decided.is_none_or(|last| call.sent < last.sent)
                && (self.role_of_receiver(call).is_none() || self.has_reached_a_leader(call))
        };
        let first = attempts.iter().filter(may_count).min_by_key(|it| it.end != End::ReplyLost);
        first.inspect(|first| self.exchange(weight, first, &[Note::Repeats])).is_some()
    }
}
