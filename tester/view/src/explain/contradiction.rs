//! The story of a history that is not linearizable.
//!
//! The checker marks a few operations that contradict each other. The *illegal* one is the last to
//! return, although its answer may well be right and an earlier one wrong. The story shows these
//! operations, and then looks for the usual reasons: a write that was executed twice, data that has
//! moved between groups, and a server that has lost its state or its leadership.
//!
//! ```text
//! trace    3 s  S1 becomes leader of T2; at the end, S0 still acts as leader of T1
//! marked   5 s  clerk 0: put(k, new), called at 4 s, returns ok after a reply from S1
//! illegal  7 s  clerk 1: get(k), called at 6 s, returns old after a reply from S0
//! ```

use std::collections::BTreeSet;

use super::Draft;
use super::Weight::{Background, Essential, Helpful};
use super::draft::MAX_STEPS_WITH_MOVES;
use crate::history;
use crate::time::Nanos;
use crate::timeline::{Call, Lane, Operation};

/// The number of marked operations that are shown in addition to the illegal one.
const MAX_OTHER_OPERATIONS: usize = 3;
/// Searches of the history go back by this many operations.
const SEARCH_DEPTH: usize = 100;
/// The number of requests about moves that are shown from before the story's first operation.
const EARLIER_MOVES: usize = 2;
/// Moves leave room for two more steps: the failure, and the remark that some are left out.
const RESERVED_STEPS: usize = 2;

impl<'a> Draft<'a> {
    /// Proposes the marked operations and their background, and ends with the illegal one.
    pub(super) fn explain_contradiction(&mut self) {
        let operations = self.timeline.operations.iter();
        let mut marked: Vec<&Operation> =
            operations.filter(|operation| operation.is_contradictory).collect();
        marked.sort_by_key(|operation| (operation.returned == Some(self.end), operation.returned));
        let Some((&illegal, others)) = marked.split_last() else { return };
        let others = &others[others.len().saturating_sub(MAX_OTHER_OPERATIONS)..];

        self.end = illegal.returned.unwrap_or(self.end);
        self.failure = self.operation_step(illegal);
        self.failure.text += &match marked.len() {
            1 => "; this contradicts the rest of the history".to_owned(),
            count => format!("; this is one of {count} operations that contradict each other"),
        };

        // What the clerks have seen.
        for operation in others {
            self.add_operation(Essential, operation);
        }
        self.add_last_write(illegal);
        self.add_write_to_two_groups(illegal);
        self.add_quoted_write(illegal);

        // What has happened in the cluster during that time.
        let since = self.start().min(illegal.called);
        for operation in others {
            self.add_attempts_of_write(operation);
        }
        self.add_attempts_of_write(illegal);
        if self.timeline.raft_groups().len() > 1 {
            self.add_moves(illegal, since);
        }
        self.add_answering_server(illegal, since);
    }

    /// The writes to the key of an operation. There are none unless the history knows its keys.
    fn writes_to_key_of(
        &self,
        operation: &Operation,
    ) -> impl DoubleEndedIterator<Item = &'a Operation> + use<'a> {
        let key = operation.key;
        let writes = self.timeline.operations.iter().filter(|other| other.is_write);
        writes.filter(move |write| key.is_some() && write.key == key)
    }

    /// Adds the last successful write before the illegal operation. The reader expects to see it,
    /// even if the contradiction does not need it.
    fn add_last_write(&mut self, illegal: &Operation) {
        let last = self
            .writes_to_key_of(illegal)
            .filter(|write| !write.has_failed)
            .filter(|write| write.returned.is_some_and(|returned| returned < illegal.called))
            .max_by_key(|write| write.returned);
        if let Some(write) = last {
            self.add_operation(Helpful, write);
        }
    }

    /// Adds a recent write that two groups may have executed. The checker marks only the read that
    /// reveals such a write.
    fn add_write_to_two_groups(&mut self, illegal: &Operation) {
        let latest_first = self.timeline.operations.iter().rev();
        let write = latest_first
            .filter(|other| other.called <= illegal.called && other.may_share_key(illegal))
            .take(SEARCH_DEPTH)
            .find(|other| !self.other_possible_executors(other).is_empty());
        if let Some(write) = write {
            self.add_operation(Helpful, write);
        }
    }

    /// Adds the write of a value that the check quotes, because it is missing or duplicated.
    fn add_quoted_write(&mut self, illegal: &Operation) {
        let Some(value) = self.evidence.quoted_value() else { return };
        let last_argument = format!(", {})", history::cut(value));

        let write = self.writes_to_key_of(illegal).rfind(|write| {
            write.called < self.end && self.timeline.texts[write.request].ends_with(&last_argument)
        });
        if let Some(write) = write {
            self.add_operation(Essential, write);
            self.add_attempts_of_write(write);
        }
    }

    /// Adds the requests that may have moved the data of an operation between groups: the last few
    /// before `since`, and those after it, as far as they fit.
    fn add_moves(&mut self, illegal: &Operation, since: Nanos) {
        let mut moves = self.executed_operator_calls();
        self.retain_calls_about_key(&mut moves, illegal);
        let earlier = moves.partition_point(|call| call.sent < since);
        moves.drain(..earlier.saturating_sub(EARLIER_MOVES));

        // Prefer the latest, and above all those that a flaky clerk has delayed, which come from a
        // client without a label.
        moves.sort_by_key(|call| (!self.timeline.has_label(call.from), call.sent));
        self.max_steps = MAX_STEPS_WITH_MOVES;
        let free_steps = self.max_steps.saturating_sub(self.proposals.len() + RESERVED_STEPS);
        let (omitted, shown) = moves.split_at(moves.len().saturating_sub(free_steps));
        for call in shown {
            self.add_call(Essential, call);
        }

        if let Some(last_omitted) = omitted.iter().map(|call| call.sent).max()
            && last_omitted >= since
        {
            let text = "the story has no room for the other requests of operators up to here";
            self.propose(Essential, self.timeline.step(last_omitted, &[], text.to_owned()));
        }
    }

    /// The updates of operators that a leader has handled, without their retries. An *operator* is
    /// a client that is no clerk, or a server that calls another group's service to pull data.
    fn executed_operator_calls(&self) -> Vec<&'a Call> {
        let timeline = self.timeline;
        let clerks: BTreeSet<Lane> =
            timeline.lanes.ids().filter(|&lane| timeline.is_client_of_clerk(lane)).collect();
        let is_from_operator = |call: &&Call| match call.from {
            Some(sender) if timeline.is_server(sender) => timeline.method(call).is_service_call,
            Some(sender) => !clerks.contains(&sender),
            None => false,
        };

        let mut calls: Vec<&Call> = self
            .calls()
            .filter(is_from_operator)
            .filter(|call| timeline.method(call).is_update && !call.is_futile)
            .filter(|call| call.is_handled_by(self.end) && timeline.has_reached_leader(call))
            .collect();
        calls.dedup_by(|later, earlier| {
            later.from == earlier.from && later.has_same_request(earlier)
        });
        calls
    }

    /// Keeps the calls whose messages contain the key of an operation, because the trace knows no
    /// shards. Keeps all if no recent key occurs in any of them, since they then show no keys.
    fn retain_calls_about_key(&self, calls: &mut Vec<&Call>, operation: &Operation) {
        let timeline = self.timeline;
        let Some(key) = self.quoted_key(operation) else { return };
        let messages_of =
            |call: &Call| format!("{}{}", timeline.request_text(call), timeline.reply_text(call));

        let all_messages: String = calls.iter().map(|call| messages_of(call)).collect();
        let recent = timeline.operations.iter().rev().take(SEARCH_DEPTH).chain([operation]);
        let mut recent_keys = recent.filter_map(|recent| self.quoted_key(recent));
        if recent_keys.any(|recent_key| all_messages.contains(&recent_key)) {
            calls.retain(|call| messages_of(call).contains(&key));
        }
    }

    /// The probable key of an operation, in quotes as the text of a message would have it.
    fn quoted_key(&self, operation: &Operation) -> Option<String> {
        let texts = &self.timeline.texts;
        match operation.first_string {
            Some(already_escaped) => Some(format!("\"{}\"", &texts[already_escaped])),
            None => operation.key.map(|key| format!("{:?}", &texts[key])),
        }
    }

    /// Adds the reasons why the server that has answered the illegal operation may be out of date.
    fn add_answering_server(&mut self, illegal: &Operation, since: Nanos) {
        let Some(call) = self.timeline.deciding_call(illegal) else { return };
        let Some(server) = call.to else { return };

        if self.has_bypassed_log(call) {
            self.add_call(Essential, call);
        }
        self.add_recovery(Essential, server, since);
        self.add_recovery(Background, server, 0);
        self.add_successor(server);
    }

    /// Adds the election of a newer leader, if `server` still considers itself the leader.
    fn add_successor(&mut self, server: Lane) {
        let timeline = self.timeline;
        let Some(group) = timeline.group_of(server) else { return };
        let state = timeline.state_at(server, self.end);
        let Some(stale) = state.filter(|state| state.is_leader()) else { return };
        let elections = timeline.elections(&timeline.servers_of(group), self.end);
        let Some(successor) = elections.iter().find(|elected| elected.term > stale.term) else {
            return;
        };

        let action = format!(
            "becomes leader of T{}; at the end, {} still acts as leader of T{}",
            successor.term,
            timeline.name(server),
            stale.term
        );
        self.add_action(Essential, successor.time, successor.lane, &action);
        self.log_group = Some(group);
    }
}
