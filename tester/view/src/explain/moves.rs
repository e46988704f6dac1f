//! Finds the RPCs that may have moved a key between groups, for the report of a sharded service
//! whose history is not linearizable. A wrong answer there often goes back to such a *move*.
//!
//! The trace does not say which RPCs move data, or which shard a key is in. So the candidates are
//! all updates of *operators*: clients other than clerks, and servers that call the service of
//! another group to pull data. They are narrowed down by searching their texts for the key:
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

use std::collections::BTreeSet;

use super::Draft;
use super::Weight::Essential;
use super::contradiction::SEARCH_DEPTH;
use super::draft::MAX_STEPS_WITH_MOVES;
use crate::text::{first_quoted, numeric_fields};
use crate::time::Nanos;
use crate::timeline::{Call, Lane, Operation};

/// The number of moves that are shown from before the first operation in the report.
const EARLIER_MOVES: usize = 2;
/// Moves leave room for two more steps: the failure, and the remark that some are left out.
const RESERVED_STEPS: usize = 2;

impl<'a> Draft<'a> {
    /// Adds as many moves of the illegal operation's key as fit, and says so if one from `since` on
    /// is left out.
    pub(super) fn add_moves(&mut self, illegal: &Operation, since: Nanos) {
        let moves = self.ranked_moves(illegal, since);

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

    /// The last few moves before `since` and all later ones, with the most important at the end.
    fn ranked_moves(&self, illegal: &Operation, since: Nanos) -> Vec<&'a Call> {
        let calls = self.executed_operator_calls();
        let mut moves = calls.clone();
        let mut keyless_calls = Vec::new();
        if let Some(key) = self.quoted_key(illegal)
            && self.are_keys_visible(&moves, illegal)
        {
            moves.retain(|call| self.request_and_reply(call).contains(&key));
            keyless_calls = self.keyless_calls_related_to(&moves, &calls);
        }

        let earlier = moves.partition_point(|call| call.sent < since);
        moves.drain(..earlier.saturating_sub(EARLIER_MOVES));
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

    /// The updates of operators that a leader has handled, without their retries.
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

    /// Whether the texts of these calls contain any recently used key. If not, the service probably
    /// does not print its keys, and a call without the key in its text may still have moved it.
    fn are_keys_visible(&self, calls: &[&Call], illegal: &Operation) -> bool {
        let all_texts: String = calls.iter().map(|call| self.request_and_reply(call)).collect();
        let recent = self.timeline.operations.iter().rev().take(SEARCH_DEPTH).chain([illegal]);
        recent
            .filter_map(|operation| self.quoted_key(operation))
            .any(|key| all_texts.contains(&key))
    }

    fn request_and_reply(&self, call: &Call) -> String {
        format!("{}{}", self.timeline.request_text(call), self.timeline.reply_text(call))
    }

    /// The probable key of an operation, in quotes as the text of a message would have it.
    fn quoted_key(&self, operation: &Operation) -> Option<String> {
        let texts = &self.timeline.texts;
        match operation.first_string {
            Some(already_escaped) => Some(format!("\"{}\"", &texts[already_escaped])),
            None => operation.key.map(|key| format!("{:?}", &texts[key])),
        }
    }
}

/// The `tx` of `tx: 7`. It is empty for a number without a name.
fn field_name(field: &str) -> String {
    field.split_once(':').map_or("", |(name, _value)| name).to_owned()
}
