//! Finds the RPCs that may have moved a key between groups, for the report of a sharded service
//! whose history is not linearizable, or whose clerk waits for ever. Either often goes back to such
//! a *move*.
//!
//! The trace does not say which RPCs move data, or which shard a key is in. So the candidates are
//! all updates of *operators*: clients other than clerks, and servers that call another group of
//! their own accord. They are narrowed down by searching their texts for the key:
//!
//! ```text
//! operator to G1: Move {"j"}       left out
//! operator to G2: Move {"k"}       a step of the report
//! clerk 0: get(k) returns old      the illegal operation
//! ```
//!
//! A call that names no key, such as a commit message, is a step too, unless its first number shows
//! that it is about the shard or the transaction of other keys:
//!
//! ```text
//! operator to G1: Prepare {tx: 7, key: "k"}     a step
//! operator to G1: Commit {tx: 7}                a step
//! operator to G1: Commit {tx: 8}                left out
//! ```

use std::collections::{BTreeMap, BTreeSet};

use super::Weight::Essential;
use super::clients::RECENT_REQUESTS;
use super::contradiction::SEARCH_DEPTH;
use super::draft::MAX_STEPS_WITH_MOVES;
use super::{Draft, Remark};
use crate::text::{first_quoted, numeric_fields};
use crate::time::Nanos;
use crate::timeline::{Call, Lane, Operation, Outcome, TaskId, TextId};

/// The number of moves that are shown from before the first operation in the report.
const EARLIER_MOVES: usize = 2;
/// The number of moves that are shown for a clerk that waits.
const MOVES_BEFORE_WAIT: usize = 5;
/// Moves leave room for two more steps: the failure, and the remark that some are left out.
const RESERVED_STEPS: usize = 2;
/// How the text of a message says that it leaves out elements, as in `[1, 2, 3, …, 9 in all]`.
const ELISION: &str = " in all";

/// What all attempts of one request to one group have in common.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Request {
    /// The text begins with the name of the method.
    Known { group: Option<u64>, text: TextId },
    /// Its retries cannot be recognised.
    WithoutText { call: u64 },
}

impl<'a> Draft<'a> {
    /// Adds as many moves of the keys of these operations as fit, and says so if one from `since`
    /// on is left out.
    pub(super) fn add_moves(&mut self, operations: &[&Operation], since: Nanos) {
        let keys: Vec<String> =
            operations.iter().filter_map(|operation| self.quoted_key(operation)).collect();
        let moves = self.ranked_moves(&keys, since, EARLIER_MOVES);

        let free_steps = MAX_STEPS_WITH_MOVES.saturating_sub(self.proposals.len() + RESERVED_STEPS);
        let (omitted, shown) = moves.split_at(moves.len().saturating_sub(free_steps));
        self.max_steps = MAX_STEPS_WITH_MOVES;
        self.add_calls_of_moves(shown);

        if let Some(last_omitted) = omitted.iter().map(|call| call.sent).max()
            && last_omitted >= since
        {
            let text = "the story has no room for the other requests of operators up to here";
            self.propose(Essential, self.timeline.step(last_omitted, &[], text.to_owned()));
        }
    }

    /// Adds the last moves of the key for which an operation waits, with these `repeated` requests.
    pub(super) fn add_moves_before_wait(&mut self, operation: &Operation, repeated: &[&Call]) {
        let timeline = self.timeline;
        let keys: Vec<String> = repeated
            .iter()
            .filter_map(|call| first_quoted(timeline.request_text(call)))
            .filter(|key| !key.is_empty())
            .map(|key| format!("\"{key}\""))
            .chain(self.quoted_key(operation))
            .collect();

        let moves = self.ranked_moves(&keys, self.end, MOVES_BEFORE_WAIT);
        self.add_calls_of_moves(&moves[moves.len().saturating_sub(MOVES_BEFORE_WAIT)..]);
    }

    /// Adds the last requests that servers have sent to other groups from `since` on, because a run
    /// may be waiting for a move that never ends. Returns their receivers.
    pub(super) fn add_last_moves_of_servers(&mut self, since: Nanos) -> Vec<Lane> {
        let mut calls = self.operator_calls();
        calls.retain(|call| call.sent >= since && self.timeline.is_between_groups(call));
        self.add_last_requests(Essential, &calls, RECENT_REQUESTS)
    }

    /// Adds these calls. If one gets another reply than the same request did before, the reason may
    /// be that its receiver has lost some state in between, so that is added too.
    fn add_calls_of_moves(&mut self, moves: &[&Call]) {
        for call in moves {
            self.max_steps = MAX_STEPS_WITH_MOVES;
            self.add_call_with(Essential, call, Remark::Original);

            let earlier = moves.iter().find(|old| {
                let is_same = self.request_of(old) == self.request_of(call);
                is_same && old.sent < call.sent && old.reply != call.reply
            });
            if let Some((earlier, receiver)) = earlier.zip(call.to) {
                self.add_recovery(Essential, receiver, earlier.sent);
            }
        }
    }

    /// The moves of these `keys` from `since` on, and a few earlier ones. The most important are at
    /// the end.
    fn ranked_moves(&self, keys: &[String], since: Nanos, max_earlier: usize) -> Vec<&'a Call> {
        let calls = self.distinct_operator_calls();
        let mut moves = calls.clone();
        let mut keyless_calls = Vec::new();
        if !keys.is_empty() && self.are_keys_visible(&calls, keys) {
            moves = self.calls_about(keys, &calls);
            keyless_calls = self.keyless_calls_related_to(&moves, &calls);
        }

        let earlier = moves.partition_point(|call| call.sent < since);
        moves.drain(..earlier.saturating_sub(max_earlier));
        let start = moves.first().map_or(since, |first| first.sent.min(since));
        moves.extend(keyless_calls.into_iter().filter(|call| call.sent >= start));

        // Prefer the latest, and above all the copies of requests that the test has delayed. Those
        // come from a client without a label such as `operator 1`.
        moves.sort_by_key(|call| {
            let may_be_delayed_copy = !self.timeline.has_label(call.from);
            (may_be_delayed_copy, call.sent)
        });
        moves
    }

    /// The `calls` that name one of the `keys`, or else those whose shortened texts may hide it.
    fn calls_about(&self, keys: &[String], calls: &[&'a Call]) -> Vec<&'a Call> {
        let containing = |parts: &[String]| -> Vec<&'a Call> {
            let has_part = |call: &&Call| {
                let text = self.request_and_reply(call);
                parts.iter().any(|part| text.contains(part))
            };
            calls.iter().copied().filter(has_part).collect()
        };

        let naming = containing(keys);
        if naming.is_empty() { containing(&[ELISION.to_owned()]) } else { naming }
    }

    /// Those of all `calls` that name no key, and that may belong to the `moves` of one key.
    fn keyless_calls_related_to(&self, moves: &[&Call], calls: &[&'a Call]) -> Vec<&'a Call> {
        let (mut keyless_calls, calls_with_keys): (Vec<&Call>, Vec<&Call>) =
            calls.iter().partition(|call| first_quoted(&self.request_and_reply(call)).is_none());

        let fields_of = |call: &&Call| numeric_fields(self.timeline.request_text(call));
        let fields_of_moves: BTreeSet<String> = moves.iter().flat_map(fields_of).collect();
        let comparable_names: BTreeSet<String> =
            calls_with_keys.iter().flat_map(fields_of).map(|field| field_name(&field)).collect();

        keyless_calls.retain(|call| {
            fields_of(call).first().is_none_or(|subject| {
                fields_of_moves.contains(subject)
                    || !comparable_names.contains(&field_name(subject))
            })
        });
        keyless_calls
    }

    /// The updates of operators, without their retries. A request that a leader has handled is kept
    /// with the last call for each of its replies, and any other with its last attempt.
    fn distinct_operator_calls(&self) -> Vec<&'a Call> {
        let calls = self.operator_calls();
        let executed = calls.iter().filter(|call| self.is_executed(call));
        let mut seen_requests: BTreeSet<Request> =
            executed.map(|call| self.request_of(call)).collect();
        let mut seen_replies = BTreeSet::new();
        let mut next_of_sender: BTreeMap<Option<Lane>, &Call> = BTreeMap::new();

        let mut distinct = Vec::new();
        for &call in calls.iter().rev() {
            let request = self.request_of(call);
            let next = next_of_sender.get(&call.from).copied();
            let is_repeated = next.is_some_and(|next| self.request_of(next) == request);
            // A failed attempt, such as one during an election, does not interrupt the polling.
            if self.is_executed(call) || !is_repeated {
                next_of_sender.insert(call.from, call);
            }

            // An operator that polls acts only on the last reply.
            let is_poll = call.is_answered()
                && is_repeated
                && next.is_some_and(|next| self.is_executed(next));

            let is_new = if self.is_executed(call) {
                !is_poll && seen_replies.insert((call.from, request, call.reply))
            } else {
                call.outcome != Outcome::Pending && seen_requests.insert(request)
            };
            if is_new {
                distinct.push(call);
            }
        }
        distinct.reverse();
        distinct
    }

    /// Whether a leader has handled a call by the end of the story.
    fn is_executed(&self, call: &Call) -> bool {
        !call.is_futile && call.is_handled_by(self.end) && self.timeline.has_reached_leader(call)
    }

    fn request_of(&self, call: &Call) -> Request {
        match call.request {
            Some(text) => Request::Known { group: self.timeline.group_of(call.to), text },
            None => Request::WithoutText { call: call.number },
        }
    }

    /// All updates that operators have sent to Raft servers.
    fn operator_calls(&self) -> Vec<&'a Call> {
        let timeline = self.timeline;
        let clerks: BTreeSet<Lane> =
            timeline.lanes.ids().filter(|&lane| timeline.is_client_of_clerk(lane)).collect();
        // What these tasks send is a part of a clerk's operation, which they forward.
        let handlers_of_clerks: BTreeSet<TaskId> = self
            .calls()
            .filter(|call| call.from.is_some_and(|sender| clerks.contains(&sender)))
            .filter_map(|call| call.handled.map(|_| call.handler_task))
            .collect();
        let is_from_operator = |call: &&Call| match call.from {
            Some(sender) if timeline.is_server(sender) => {
                let calls_service =
                    timeline.method(call).is_service_call || timeline.is_between_groups(call);
                calls_service && !handlers_of_clerks.contains(&call.sender_task)
            }
            Some(sender) => !clerks.contains(&sender),
            None => false,
        };

        let raft_groups = timeline.raft_groups();
        self.calls()
            .filter(is_from_operator)
            .filter(|call| timeline.method(call).is_update)
            .filter(|call| timeline.group_of(call.to).is_some_and(|to| raft_groups.contains(&to)))
            .collect()
    }

    /// Whether the texts of these calls contain one of the `keys`, or any recently used key. If
    /// not, the service probably does not print its keys, and a call without the key in its text
    /// may still have moved it.
    fn are_keys_visible(&self, calls: &[&Call], keys: &[String]) -> bool {
        let all_texts: String = calls.iter().map(|call| self.request_and_reply(call)).collect();
        let recent = self.timeline.operations.iter().rev().take(SEARCH_DEPTH);
        recent
            .filter_map(|operation| self.quoted_key(operation))
            .chain(keys.iter().cloned())
            .any(|key| all_texts.contains(&key))
    }

    fn request_and_reply(&self, call: &Call) -> String {
        format!("{}{}", self.timeline.request_text(call), self.timeline.reply_text(call))
    }

    /// The probable key of an operation, in quotes as the text of a message would have it. An empty
    /// string is more likely the start of a range, and would match unrelated messages.
    fn quoted_key(&self, operation: &Operation) -> Option<String> {
        let texts = &self.timeline.texts;
        match operation.first_string.filter(|&string| !texts[string].is_empty()) {
            Some(already_escaped) => Some(format!("\"{}\"", &texts[already_escaped])),
            None => operation.key.map(|key| format!("{:?}", &texts[key])),
        }
    }
}

/// The `tx` of `tx: 7`. It is empty for a number without a name.
fn field_name(field: &str) -> String {
    field.split_once(':').map_or("", |(name, _value)| name).to_owned()
}
