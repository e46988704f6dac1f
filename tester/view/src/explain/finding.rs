//! Chooses the *story*, the numbered steps of the report, if the failed check has steps of its own.
//!
//! A check knows what the test did and saw, but not what happened inside the cluster. So its steps
//! are kept, and the trace adds the events of the same period that concern its *subjects*, which
//! are the nodes that it has named:
//!
//! ```text
//! check  1.0 s  the test submits a request at S0
//! trace  3.0 s  S0 stops leading T1, and is a follower in T2
//! trace  3.0 s  S0 replaces entry 2 of T1 with an entry of T2
//! check  9.0 s  the request has still not returned
//! ```

use super::Weight::{Background, Essential, Helpful};
use super::{Draft, SAME_INSTANT, Step};
use crate::time::{MILLISECOND, Nanos, RUN_START};
use crate::timeline::{Call, Lane, MAX_TIME_SHIFT};

/// The number of a group's latest elections that are proposed.
const RECENT_ELECTIONS: usize = 2;
/// A stall may delay a request by this much after a check has noted that it is sent.
const MAX_SEND_DELAY: Nanos = 100 * MILLISECOND;

impl Draft<'_> {
    /// Proposes the check's steps, and what the servers and the clients did meanwhile.
    pub(super) fn explain_finding(&mut self, subjects: &[Lane]) {
        let mut steps = self.steps_of_check();

        // The last step of a finding may be the failure itself, a moment after it was noticed.
        if let Some(last) = steps.pop_if(|last| self.evidence.is_finding() && last.t >= self.end) {
            self.end = last.t;
            self.failure = last;
        }

        // Propose the servers' events before the check's steps, so that they come first if the
        // times are equal: Raft installs a snapshot before the service restores it.
        let since = steps.first().map_or(self.end, |first| first.t);
        for &lane in subjects {
            self.add_changes_of_server(lane, since);
        }
        for group in self.timeline.groups_of(subjects.iter().copied()) {
            self.add_changes_of_group(group, subjects, since);
        }

        self.add_steps_of_check(steps);
        self.add_related_requests(subjects, since);
    }

    /// The check's steps in the order of time, with the names that reports use for their nodes.
    fn steps_of_check(&self) -> Vec<Step> {
        let mut steps: Vec<Step> =
            self.evidence.steps.iter().map(|step| step.with_short_names(self.timeline)).collect();
        steps.sort_by_key(|step| step.t);
        steps
    }

    /// Proposes the check's steps, each with the number of the RPC that it describes, if any.
    fn add_steps_of_check(&mut self, steps: Vec<Step>) {
        for step in steps {
            // If the trace's account of this request becomes a step too, it replaces the check's.
            let call = self.call_described_by(&step).map(|call| call.number);
            self.propose(Essential, Step { call, ..step });
        }
    }

    /// Adds the RPCs of servers, clerks and controllers that may explain the check's steps.
    fn add_related_requests(&mut self, subjects: &[Lane], since: Nanos) {
        if let &[from, to] = subjects
            && self.tests_raft_alone()
        {
            self.add_last_request_between(from, to, since);
        }
        for step in &self.evidence.steps {
            self.add_attempt_of_write_at(step);
        }
        self.add_requests_of_clients(subjects);
    }

    /// Adds the events that have changed the state of a server, mainly those from `since` on.
    fn add_changes_of_server(&mut self, server: Lane, since: Nanos) {
        self.add_recovery(Helpful, server, since);
        self.add_recovery(Background, server, RUN_START);
        self.add_step_down_with_uncommitted(server, since);
        self.add_last_overwrite(server, since);
        self.add_outage(server);
    }

    /// Adds the elections of a group after `since`, or a flood of requests from a steady leader.
    fn add_changes_of_group(&mut self, group: u64, subjects: &[Lane], since: Nanos) {
        let timeline = self.timeline;
        let servers = timeline.servers_of(group);

        // A test may speed up clocks, so a flood counts only if it is between the subjects.
        if let Some(leader) = timeline.leader_at(&servers, self.end)
            && self.tests_raft_alone()
            && subjects.contains(&leader.lane)
            && timeline.start_of_role(leader).is_ok_and(|elected| elected.time <= since)
        {
            self.add_flood(leader.lane, subjects);
        }

        let latest =
            timeline.elections(&servers, self.end).into_iter().rev().take(RECENT_ELECTIONS);
        for elected in latest.filter(|elected| elected.time > since) {
            self.add_election(Background, elected);
        }
    }

    /// The call that is meant, if a check's step says that a client sends a request.
    fn call_described_by(&self, step: &Step) -> Option<&Call> {
        let sender = step.actor(self.timeline)?;
        if !step.describes_request() || self.timeline.is_server(sender) {
            return None;
        }
        let calls = self.timeline.sent_during(step.t..=step.t + MAX_SEND_DELAY).ok()?;
        calls.iter().find(|call| call.from == Some(sender))
    }

    /// Adds the last request from one node that has reached the other since `since`, unless a step
    /// already shows a call between them.
    fn add_last_request_between(&mut self, from: Lane, to: Lane, since: Nanos) {
        if self.calls_between(from, to).any(|call| self.is_shown(call)) {
            return;
        }
        let span = since..=self.end;
        let mut calls = self.calls_between(from, to);
        if let Some(last) =
            calls.rfind(|call| call.arrived.is_some_and(|time| span.contains(&time)))
        {
            self.add_call(Background, last);
        }
    }

    /// If a clerk calls a write at the time of its step, adds an early attempt of that write that
    /// may have taken effect.
    fn add_attempt_of_write_at(&mut self, step: &Step) {
        let timeline = self.timeline;
        let Some(clerk) = step.actor(timeline) else { return };
        let called = timeline.operations.iter().rfind(|operation| {
            operation.lane == clerk && operation.called.abs_diff(step.t) <= MAX_TIME_SHIFT
        });
        let Some(write) = called.filter(|operation| operation.is_write) else { return };

        let mut attempts = timeline.calls_of(write);
        attempts.retain(|call| timeline.method(call).is_update);
        self.add_early_attempt(Essential, &attempts, timeline.deciding_call(write));
    }

    /// Adds the requests that the check has asked for, or else the latest ones of the controllers
    /// and of a client among the subjects.
    fn add_requests_of_clients(&mut self, subjects: &[Lane]) {
        if let Some(store) = self.node_of_race() {
            self.add_race_at(store);
            return;
        }

        // A solution with its own RPCs may lack the field that the check asks for.
        if let Some(field) = self.evidence.wanted_field()
            && self.is_field_in_use(field)
        {
            self.add_calls_with_field(field);
            self.add_missing_calls(field);
            return;
        }

        // If requests have the field only with other values, this one may have been skipped.
        if let Some(field) = self.evidence.wanted_field()
            && self.is_name_of_field_in_use(field)
        {
            self.add_missing_calls(field);
        }

        self.add_controller_updates(Helpful, self.start(), subjects);
        if self.evidence.is_finding() {
            self.add_last_requests_of_controllers();
        }

        let mut clients = self.ordinary_clients();
        clients.retain(|client| client.is_some_and(|lane| subjects.contains(&lane)));
        if let [sole_client] = clients[..] {
            self.add_last_request_of(sole_client, self.start().saturating_sub(SAME_INSTANT));
        }
    }
}
