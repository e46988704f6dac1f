//! The story of operations that contradict each other, or of one that failed or never returned.

use std::collections::BTreeSet;

use events::raft::Role;

use super::Weight::{Background, Cause, Essential, Helpful};
use super::{Draft, SECOND, Step, seconds};
use crate::timeline::{Call, End, OpRow};

/// The number of operations shown in addition to the one that makes the history illegal.
const EARLIER: usize = 3;
/// A story looks for a write that two groups may have executed. It searches this many operations on
/// the same key before the illegal one.
const SEARCHED: usize = 100;
/// An operation that has waited this long, in nanoseconds, is shown whatever the failure is.
const STUCK: u64 = 2 * SECOND;
/// If at least this many consecutive calls have gone to one server, the story says so.
const MANY_CALLS: usize = 10;
/// The error with which a clerk promises that a Put has had no effect.
const DENIAL: &str = "ErrVersion";
/// A history moves its time stamps by up to this many nanoseconds, so that no two are equal.
const MAX_TIME_SHIFT: u64 = 100;

impl<'a> Draft<'a> {
    /// Adds the operations that are marked as contradicting each other, and what had happened to
    /// the server that gave the last answer. `observed` is the message of the check.
    pub(super) fn contradiction(&mut self, observed: &str) {
        let mut marked: Vec<&OpRow> = self.timeline.ops.iter().filter(|op| op.marked).collect();
        marked.sort_by_key(|op| (op.returned == Some(self.end), op.returned));
        let Some(illegal) = marked.pop() else { return };
        self.end = illegal.returned.unwrap_or(self.end);
        for op in marked.iter().rev().take(EARLIER) {
            self.propose(Essential, self.operation(op));
        }
        // The reader expects to see the last write, even if the contradiction does not need it.
        let writes =
            self.timeline.ops.iter().filter(|op| op.write && !op.failed && op.key.is_some());
        let before = writes
            .filter(|op| op.key == illegal.key && op.returned.is_some_and(|t| t < illegal.call));
        if let Some(write) = before.max_by_key(|op| op.returned) {
            self.propose(Helpful, self.operation(write));
        }
        // If two groups have executed a write, only the read that reveals it is marked, so look for
        // the write here.
        let earlier = self.timeline.ops.iter().rev().filter(|op| op.call < illegal.call);
        let is_on_key = |op: &&OpRow| op.key == illegal.key;
        let mut recent = earlier.filter(is_on_key).take(SEARCHED);
        if let Some(write) = recent.find(|op| !self.silent_groups(op).is_empty()) {
            self.propose(Helpful, self.operation(write));
        }
        // The check may quote the value of a write that is missing, or was executed twice.
        let quoted = observed.split('"').nth(1).map(|value| format!(", {value})"));
        let is_quoted = |op: &&OpRow| {
            let request = &self.timeline.texts.texts[op.request];
            op.write
                && op.call < self.end
                && quoted.as_ref().is_some_and(|it| request.ends_with(it))
        };
        if let Some(write) = self.timeline.ops.iter().filter(is_on_key).rfind(is_quoted) {
            self.propose(Essential, self.operation(write));
            self.attempts(write);
        }
        let mut last = self.operation(illegal);
        last.text += "; no order of the operations explains this";
        self.last = Some(last);
        let since = self.start().min(illegal.call);
        marked.iter().chain([&illegal]).for_each(|op| self.attempts(op));
        marked.iter().chain([&illegal]).for_each(|op| self.denied_write(op));
        let Some((call, server)) = self.answered_by(illegal) else { return };
        if self.is_answered_without_log(call) {
            self.exchange(Cause, call, "");
        }
        self.recovery(Essential, server, since);
        self.recovery(Background, server, 0);
        self.newer_leader(server);
    }

    /// Adds the operation that a failure without evidence is about: the oldest that is stuck, or
    /// one that has just returned. Returns `None` if there is no such operation, and otherwise the
    /// server that it has called last, if any.
    pub(super) fn last_operation(&mut self, has_waited: bool) -> Option<Option<usize>> {
        let (ops, end) = (&self.timeline.ops, self.end);
        let is_stuck =
            |op: &&OpRow| op.returned.is_none() && (has_waited || op.call + STUCK <= end);
        // A check that fails at the moment at which an operation returns is about this operation.
        let returned = ops.iter().rfind(|op| op.returned.is_some_and(|t| t.abs_diff(end) < 1000));
        let stuck = ops.iter().find(is_stuck);
        let op = if has_waited { stuck.or(returned) } else { returned.or(stuck) }?;
        self.end = end.max(op.returned.unwrap_or(0));
        self.propose(Essential, self.operation(op));
        self.attempts(op);
        if op.returned.is_none() && op.call + STUCK > end {
            // This operation has only just begun, so also show the previous answer, which may be
            // why the test is still making calls.
            let before = ops.iter().rfind(|it| it.lane == op.lane && it.returned.is_some());
            before.into_iter().for_each(|it| self.propose(Essential, self.operation(it)));
        }
        if op.returned.is_none() {
            let calls = || self.calls_of(op).filter(|call| call.end != End::Open);
            let last = calls().rfind(|it| self.has_reached_a_leader(it)).or(calls().next_back());
            if let Some(last) = last {
                let same = calls().rev().take_while(|it| it.to == last.to).count();
                let note = format!("; its last {same} calls have all gone to this server");
                let is_stubborn = same >= MANY_CALLS && self.is_led_by_another(last);
                let weight = Essential.or_cause(is_stubborn);
                self.exchange(weight, last, if same >= MANY_CALLS { &note } else { "" });
            }
        }
        Some(self.calls_of(op).next_back().and_then(|call| usize::try_from(call.to).ok()))
    }

    /// Adds the last operation at this server that has failed or is still open. An operation is at
    /// a server if its request names it, as a `submit` of lab 4A does. Operations that fail
    /// immediately do not count, because that is how a follower rejects a request.
    pub(super) fn troubled_operation_at(&mut self, server: usize) {
        let (timeline, end) = (self.timeline, self.end);
        let is_troubled = |op: &&OpRow| {
            let request = &timeline.texts.texts[op.request];
            (op.failed || op.returned.is_none())
                && op.call + SECOND / 100 < op.returned.unwrap_or(end).min(end)
                && timeline.servers_named_in(request).any(|lane| lane == server)
        };
        let (failed, open): (Vec<_>, Vec<_>) =
            timeline.ops.iter().filter(is_troubled).partition(|op| op.failed);
        if let Some(op) = failed.last().or(open.first()) {
            self.propose(Essential, self.operation(op));
        }
    }

    /// The step in which an operation returns. If it has not returned by the end of the story, this
    /// is the step in which it is called.
    pub(super) fn operation(&self, op: &OpRow) -> Step {
        let timeline = self.timeline;
        let (clerk, request) = (timeline.short(op.lane), &timeline.texts.texts[op.request]);
        let Some(returned) = op.returned.filter(|returned| *returned <= self.end) else {
            // A later answer can be part of the contradiction, for example if a Put returns an
            // error after a Get has already seen its value.
            let outcome =
                op.returned.map_or("has not returned by the end".to_owned(), |returned| {
                    let answer = &timeline.texts.texts[op.answer];
                    format!("later returns {answer}, at {}", seconds(returned))
                });
            let text = format!("{clerk} calls {request}, which {outcome}");
            let first = self.calls_of(op).next().map_or(op.call, |call| call.sent.min(op.call));
            return self.step(first, &[op.lane], text);
        };
        let (answer, called) = (&timeline.texts.texts[op.answer], seconds(op.call));
        let text = format!("{clerk}: {request}, called at {called}, returns {answer}");
        match self.answered_by(op) {
            Some((call, server)) => {
                let mut text = format!("{text} from {}", timeline.short(server));
                for group in self.silent_groups(op) {
                    text += &format!("; it also reached G{group}, whose reply did not come back");
                }
                self.step_of_call(returned, op.lane, call, text)
            }
            None => self.step(returned, &[op.lane], text),
        }
    }

    fn calls_of(&self, op: &OpRow) -> impl DoubleEndedIterator<Item = &'a Call> + use<'a> {
        let span = op.call.saturating_sub(MAX_TIME_SHIFT)..op.returned.unwrap_or(u64::MAX);
        let timeline = self.timeline;
        let calls = timeline.calls.iter().filter(|call| span.contains(&call.sent));
        Vec::from_iter(calls.filter(|call| timeline.is_from_clerk(call, op))).into_iter()
    }

    /// The groups that may have executed an operation without its clerk learning of it: a request
    /// arrived there, but no reply came back. The group that gave the answer is not among them.
    fn silent_groups(&self, op: &OpRow) -> BTreeSet<u64> {
        let answered = self.answered_by(op).and_then(|(_, server)| self.timeline.group_of(server));
        let silent = self.calls_of(op).filter(|it| it.arrived.is_some() && it.end != End::Answered);
        let groups = silent.filter_map(|it| self.timeline.group_of(usize::try_from(it.to).ok()?));
        groups.filter(|group| op.write && answered.is_some_and(|it| it != *group)).collect()
    }

    /// The last call of an operation that got a reply, and its server.
    fn answered_by(&self, op: &OpRow) -> Option<(&'a Call, usize)> {
        let is_answered = |call: &&Call| call.end == End::Answered && call.ended <= op.returned;
        // A clerk of lab 5 may still query the configuration store after the reply that ends its
        // operation.
        let (lanes, members) = (&self.timeline.lanes.texts, &self.timeline.members);
        let is_to_store =
            |call: &&Call| usize::try_from(call.to).is_ok_and(|to| members.has_role(&lanes[to]));
        let answered = || self.calls_of(op).filter(is_answered);
        let call = answered().rfind(|call| !is_to_store(call)).or(answered().next_back())?;
        Some((call, usize::try_from(call.to).ok()?))
    }

    /// For each step in which a clerk calls a write, adds an earlier attempt of that write if it
    /// may have taken effect.
    pub(super) fn attempts_of_steps(&mut self, steps: &[Step]) {
        let timeline = self.timeline;
        for step in steps {
            let lane = step.nodes.first().and_then(|node| timeline.find_lane(node));
            let is_called =
                |op: &&OpRow| Some(op.lane) == lane && op.call.abs_diff(step.t) <= MAX_TIME_SHIFT;
            if let Some(op) = timeline.ops.iter().rfind(is_called).filter(|op| op.write) {
                let attempts: Vec<&Call> =
                    self.calls_of(op).filter(|it| timeline.is_change(it)).collect();
                self.earlier_attempt(Essential, &attempts, self.answered_by(op).map(|it| it.0));
            }
        }
    }

    /// Adds an earlier attempt of a write if it may have taken effect, and the last attempt if its
    /// request differs from an earlier one.
    fn attempts(&mut self, op: &OpRow) {
        let decided = self.answered_by(op).map(|(call, _)| call);
        // A call of another method, such as one that opens a session, is no attempt of the write.
        let is_attempt =
            |call: &&Call| op.write && decided.is_none_or(|it| it.method == call.method);
        let attempts: Vec<&Call> = self.calls_of(op).filter(is_attempt).collect();
        self.earlier_attempt(Helpful, &attempts, decided);
        // All attempts of a write at one group should be the same request. At another group, the
        // clerk may have another session.
        let timeline = self.timeline;
        let group = |call: &Call| timeline.group_of(usize::try_from(call.to).ok()?);
        let is_changed = |last: &&Call| {
            let mut same = attempts.iter().filter(|it| it.method == last.method);
            same.any(|it| group(it) == group(last) && it.request_text != last.request_text)
        };
        if let Some(last) = decided.filter(is_changed) {
            self.exchange(Cause, last, "; its first attempt was a different request");
        }
    }

    /// Adds an attempt of a write that was answered with OK and whose reply was lost, if the clerk
    /// has then returned an error that denies the write.
    fn denied_write(&mut self, op: &OpRow) {
        let is_denied = op.write && self.timeline.texts.texts[op.answer] == DENIAL;
        self.lost_success(self.calls_of(op).filter(|_| is_denied).collect());
    }

    /// The same for a test that calls a clerk directly, so that only its message has the error. The
    /// attempt must be among the steps already.
    pub(super) fn write_denied_in(&mut self, observed: &str) {
        if observed.contains(&format!("returns {DENIAL}")) {
            let is_step = |call: &&Call| self.steps.iter().any(|it| it.1.call == Some(call.number));
            self.lost_success(self.timeline.calls.iter().filter(is_step).collect());
        }
    }

    fn lost_success(&mut self, attempts: Vec<&Call>) {
        // Services word their replies differently, but all carry a `Result` or an `OK`.
        let is_success = |call: &Call| {
            self.reply(call)
                .split(|it: char| !it.is_alphabetic())
                .any(|it| matches!(it, "Ok" | "OK"))
        };
        if let Some(lost) = attempts.iter().find(|it| it.end == End::ReplyLost && is_success(it)) {
            let note = format!("; it sends the request again, and returns {DENIAL}");
            self.exchange(Cause, lost, &note);
        }
    }

    /// Whether the receiver of a call belongs to a group that another server leads at the end.
    fn is_led_by_another(&self, call: &Call) -> bool {
        let timeline = self.timeline;
        let group = usize::try_from(call.to).ok().and_then(|to| timeline.group_of(to));
        let leader = group.and_then(|it| timeline.leader_at(&timeline.servers_of(it), self.end));
        leader.is_some_and(|leader| leader.lane as i64 != call.to)
    }

    /// The election of a newer leader, if `server` still considers itself the leader.
    fn newer_leader(&mut self, server: usize) {
        let timeline = self.timeline;
        let own = timeline.state_at(server, self.end).filter(|it| it.state.role == Role::Leader);
        let (Some(own), Some(group)) = (own, timeline.group_of(server)) else { return };
        let elections = timeline.elections(&timeline.servers_of(group), self.end);
        let Some(newer) = elections.iter().find(|it| it.state.term > own.state.term) else {
            return;
        };
        let (old, term, newer_term) = (timeline.short(server), own.state.term, newer.state.term);
        let text =
            format!("becomes leader of T{newer_term}, while {old} still acts as leader of T{term}");
        self.add(Essential, newer.t, newer.lane, &text);
        self.group = Some(group);
    }
}
