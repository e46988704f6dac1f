//! The operations of clerks, and the RPCs that belong to each.
//!
//! A *clerk* is a caller in a history, and a *client* is a node of the network. A clerk may have a
//! client for each group, and several clerks may share one. No event links an RPC to its operation,
//! so the link is inferred from the client, the task and the time:
//!
//! ```text
//! 1.0  task 9: clerk 0 calls put(k, v)
//! 1.0  task 9: client-3 sends call 41    ──▶   clerk 0 uses client-3, and
//! 1.5  task 9: client-3 sends call 42          its put consists of calls 41 and 42
//! 1.6  task 9: clerk 0 returns ok
//! ```

use std::collections::{BTreeMap, BTreeSet};

use super::{Call, Lane, TaskId, TextId, Timeline};
use crate::Run;
use crate::history::Op;
use crate::text::first_quoted;
use crate::time::Nanos;

/// A history moves its time stamps by up to this much, so that no two are equal.
pub(crate) const MAX_TIME_SHIFT: Nanos = 100;

/// The number of a clerk in the history.
pub(super) type ClerkId = i64;

/// One call of a clerk, such as a Put with all its retries.
///
/// It comes either from the trace or from a history file, and these record its end differently:
///
/// | the clerk | `returned` | `ended` | `has_given_up` |
/// |---|---|---|---|
/// | still waits | `None` | `None` | no |
/// | has an answer | the time | the time | no |
/// | has given up | the time in a trace, `None` in a history | the time | yes |
#[derive(Default)]
pub(crate) struct Operation {
    pub(super) clerk: ClerkId,
    /// The lane of the clerk.
    pub(crate) lane: Lane,
    pub(crate) request: TextId,
    pub(crate) answer: TextId,
    /// `None` unless the operation comes from a key/value history.
    pub(crate) key: Option<TextId>,
    /// The first quoted string in the request. In other services, that is probably a key.
    pub(crate) first_string: Option<TextId>,

    pub(crate) called: Nanos,
    /// When the clerk returned. A history has this time only if there was an answer.
    pub(crate) returned: Option<Nanos>,
    /// When the call ended, with or without an answer, if that is known.
    pub(crate) ended: Option<Nanos>,

    /// The operation may change a value.
    pub(crate) is_write: bool,
    /// The answer is an error.
    pub(crate) has_failed: bool,
    /// The call has ended without an answer.
    pub(crate) has_given_up: bool,
    /// It is one of the operations that make the history not linearizable.
    pub(crate) is_contradictory: bool,
}

impl Operation {
    /// When the clerk returned with an answer; `None` if it still waits or has given up.
    pub(crate) fn answered_at(&self) -> Option<Nanos> {
        if self.has_given_up { None } else { self.returned }
    }

    /// Whether two operations may concern the same key.
    pub(crate) fn may_share_key(&self, other: &Operation) -> bool {
        match (self.key, other.key) {
            (None, None) => self.first_string == other.first_string,
            (own_key, other_key) => own_key == other_key,
        }
    }
}

/// Which clerks call through which clients.
#[derive(Default)]
pub(super) struct Clerks {
    /// The client in whose lane each clerk is shown.
    pub(super) lanes: BTreeMap<ClerkId, Lane>,
    /// The clerks that have been seen to call through each client.
    pub(super) users: BTreeMap<Lane, BTreeSet<ClientUser>>,
    /// The clerks whose client is unknown, by the lanes that they have got instead.
    without_client: BTreeMap<Lane, ClerkId>,
}

/// A clerk, and the task in which it has called through a client.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClientUser {
    pub(super) clerk: ClerkId,
    pub(super) task: TaskId,
}

impl Timeline {
    /// An operation that has only its clerk, its request and its start so far.
    pub(super) fn new_operation(
        &mut self,
        clerk: ClerkId,
        request: &str,
        called: Nanos,
    ) -> Operation {
        let first_string = first_quoted(request).map(|string| self.texts.intern(string));
        let request = self.texts.intern(request);
        Operation { clerk, request, first_string, called, ..Operation::default() }
    }

    /// Replaces the operations from the trace with those from the histories of `run`.
    pub(super) fn replace_operations(&mut self, run: &Run) {
        let mut abandoned = std::mem::take(&mut self.operations);
        abandoned.retain(|operation| operation.has_given_up);

        for (position, op) in run.ops.iter().enumerate() {
            let ended = op.returned.or_else(|| time_of_giving_up(op, &abandoned));
            let operation = Operation {
                lane: self.ensure_clerk_lane(op.client),
                answer: self.texts.intern(&op.answer()),
                key: op.is_key_value().then(|| self.texts.intern(&op.key)),
                returned: op.returned,
                ended,
                is_write: op.is_write(),
                has_failed: op.has_failed(),
                has_given_up: op.returned.is_none() && ended.is_some(),
                is_contradictory: run.marked.contains(&position),
                ..self.new_operation(op.client, &op.request(), op.call)
            };
            self.operations.push(operation);
        }
    }

    /// Returns the lane of a clerk's client. If that is unknown, the clerk gets a lane of its own.
    pub(super) fn ensure_clerk_lane(&mut self, clerk: ClerkId) -> Lane {
        if let Some(&lane) = self.clerks.lanes.get(&clerk) {
            return lane;
        }
        let lane = self.lanes.intern(&format!("clerk {clerk}"));
        self.clerks.without_client.insert(lane, clerk);
        lane
    }

    /// The clerk that has this lane to itself because its client is unknown, if any.
    pub(crate) fn clerk_without_client(&self, lane: Lane) -> Option<ClerkId> {
        self.clerks.without_client.get(&lane).copied()
    }

    /// Whether a client carries the calls of a clerk whose operations are recorded.
    pub(crate) fn is_client_of_clerk(&self, client: Lane) -> bool {
        self.clerks.users.contains_key(&client)
            || self.clerks.lanes.values().any(|&lane| lane == client)
    }

    /// Whether a call comes from the clerk of an operation, at whatever time.
    pub(crate) fn is_from_clerk(&self, call: &Call, operation: &Operation) -> bool {
        let is_own_client = call.from == Some(operation.lane);
        let Some(users) = call.from.and_then(|client| self.clerks.users.get(&client)) else {
            return is_own_client;
        };

        // Clerks that share a client are told apart by their tasks.
        if users.iter().any(|user| user.task == call.sender_task) {
            users.contains(&ClientUser { clerk: operation.clerk, task: call.sender_task })
        } else {
            // The clerk may have spawned a task for this call.
            is_own_client || users.iter().all(|user| user.clerk == operation.clerk)
        }
    }

    /// The calls of an operation that the trace has, in the order in which they were sent.
    pub(crate) fn calls_of(&self, operation: &Operation) -> Vec<&Call> {
        // The trace may lack the end of an operation without an answer.
        let end = operation.ended.or_else(|| self.next_start(operation)).unwrap_or(Nanos::MAX);

        // A history's times may be slightly late, so move both bounds back. That includes the first
        // call of this operation, and excludes the first call of the clerk's next one.
        let calls = self.calls_until(end.saturating_sub(MAX_TIME_SHIFT + 1));
        let first = calls.partition_point(|call| call.sent + MAX_TIME_SHIFT < operation.called);
        calls[first..].iter().filter(|call| self.is_from_clerk(call, operation)).collect()
    }

    /// When the clerk of an operation began its next one.
    fn next_start(&self, operation: &Operation) -> Option<Nanos> {
        let own = self.operations.iter().filter(|other| other.clerk == operation.clerk);
        own.map(|other| other.called).find(|&called| called > operation.called)
    }

    /// The call whose reply has ended an operation. It always has a receiver.
    pub(crate) fn deciding_call(&self, operation: &Operation) -> Option<&Call> {
        self.calls_of(operation)
            .into_iter()
            .filter(|call| call.is_answered() && call.ended <= operation.returned)
            // A clerk of lab 5 may query the configuration store, which has a label, afterwards.
            .rfind(|call| !self.has_label(call.to))
            .filter(|call| call.to.is_some())
    }
}

/// When the operation `op` of a history has ended without an answer. A history does not say that,
/// but the trace may have the same operation among those that were `abandoned`.
fn time_of_giving_up(op: &Op, abandoned: &[Operation]) -> Option<Nanos> {
    let mut of_clerk = abandoned.iter().filter(|traced| traced.clerk == op.client);
    of_clerk
        .find(|traced| (traced.called..=traced.called + MAX_TIME_SHIFT).contains(&op.call))?
        .ended
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_differ_after_an_escaped_quote_are_told_apart() {
        let mut timeline = Timeline::default();
        let [write, same_key, other_key] =
            [r#"Put("a\"b", "v")"#, r#"Get("a\"b")"#, r#"Get("a\"c")"#]
                .map(|request| timeline.new_operation(0, request, 0));

        assert!(write.may_share_key(&same_key));
        assert!(!write.may_share_key(&other_key));
    }
}
