//! Chooses which RPCs of controllers appear in a *story*, the numbered steps of a failure report.
//!
//! A *controller* here is any client that the test has given a label, such as `controller`,
//! `operator 1` or `worker`. Its calls belong to no recorded operation. A check can select them by
//! a *field* of their requests, which here means a name together with its value. Otherwise the
//! latest ones are shown. For the field `shard: 1`:
//!
//! ```text
//! mover sends G1.S0 (leader) Freeze {shard: 1}; the reply is {keys: 3}
//! from here on, G2 is sent no request with `shard: 1`
//! ```

use std::collections::{BTreeMap, BTreeSet};

use super::Weight::{Background, Essential, Helpful};
use super::clients::RECENT_REQUESTS;
use super::draft::MAX_STEPS_WITH_MOVES;
use super::{Draft, Remark, Step, Topic, Weight};
use crate::text::{has_field, mask_strings};
use crate::time::{Nanos, RUN_START};
use crate::timeline::{Call, Lane, MethodId};

/// The maximum number of steps in a story of two controllers, each with a few reads and writes.
const MAX_STEPS_OF_RACE: usize = 14;

impl<'a> Draft<'a> {
    /// The calls that controllers have sent from `since` to the failure.
    fn controller_calls(&self, since: Nanos) -> Vec<&'a Call> {
        let recent = self.calls().filter(|call| call.sent >= since);
        recent.filter(|call| self.timeline.has_label(call.from)).collect()
    }

    fn request_has_field(&self, call: &Call, field: &str) -> bool {
        has_field(self.timeline.request_text(call), field)
    }

    /// Whether a controller has ever sent a request with `field`.
    pub(super) fn is_field_in_use(&self, field: &str) -> bool {
        self.controller_calls(RUN_START).iter().any(|call| self.request_has_field(call, field))
    }

    /// Whether a controller has ever sent a request that has the name of `field` with some number.
    pub(super) fn is_name_of_field_in_use(&self, field: &str) -> bool {
        let name = field.trim_end_matches(char::is_numeric);
        self.controller_calls(RUN_START).iter().any(|call| {
            let structure = mask_strings(self.timeline.request_text(call));
            structure.split_once(name).is_some_and(|(_, value)| value.starts_with(char::is_numeric))
        })
    }

    /// For each method, adds the last request with `field` that a controller has sent since the
    /// story began. Requests that got a reply are preferred.
    pub(super) fn add_calls_with_field(&mut self, field: &str) {
        let mut calls = self.controller_calls(self.start());
        calls.retain(|call| self.request_has_field(call, field));

        self.max_steps = MAX_STEPS_WITH_MOVES;
        for call in last_call_by_method(&calls).into_values() {
            // A group should answer a repeated request as it has answered the first one, so show
            // both if the replies differ.
            if call.is_answered()
                && let Some(original) = self.original_of(call)
                && original.from == call.from
                && original.reply != call.reply
            {
                self.add_call(Helpful, original);
            }
            self.add_call_with(Helpful, call, Remark::Original);
        }
    }

    /// Adds a step for each group that [expects](Topic::ExpectedCall) a request with `field` and
    /// got none.
    pub(super) fn add_missing_calls(&mut self, field: &str) {
        let timeline = self.timeline;
        for topic in &self.evidence.topics {
            let Topic::ExpectedCall { since, server } = topic else { continue };
            let Some(group) = timeline.group_of(timeline.lanes.find(server)) else { continue };
            let Ok(calls) = timeline.sent_during(*since..=self.end) else { continue };

            let mut to_group =
                calls.iter().filter(|call| timeline.group_of(call.to) == Some(group));
            if !to_group.any(|call| self.request_has_field(call, field)) {
                let text = format!("from here on, G{group} is sent no request with `{field}`");
                self.propose(Essential, Step::new(*since, vec![server.clone()], text));
                self.max_steps = MAX_STEPS_WITH_MOVES;
            }
        }
    }

    /// The node that the check has named with [`Topic::RaceAt`].
    pub(super) fn node_of_race(&self) -> Option<Lane> {
        self.evidence.topics.iter().find_map(|topic| match topic {
            Topic::RaceAt(node) => self.timeline.lanes.find(node),
            _ => None,
        })
    }

    /// Adds the updates that controllers have sent to `store` during the story, each with the read
    /// before it. A controller that acts in a step but sends no update shows its last reads.
    pub(super) fn add_race_at(&mut self, store: Lane) {
        let timeline = self.timeline;
        let mut calls_by_controller: BTreeMap<Option<Lane>, Vec<&Call>> = BTreeMap::new();
        for call in self.controller_calls(self.start()) {
            if call.to == Some(store) && (timeline.method(call).is_update || call.is_answered()) {
                calls_by_controller.entry(call.from).or_default().push(call);
            }
        }

        self.max_steps = MAX_STEPS_OF_RACE;
        for (controller, mut calls) in calls_by_controller {
            calls.dedup_by(|next, call| next.has_same_request(call) && next.has_same_result(call));
            if calls.iter().any(|call| timeline.method(call).is_update) {
                self.add_updates_with_reads(&calls);
            } else if self.steps().any(|step| step.actor(timeline) == controller) {
                self.add_last_reads(&calls);
            }
        }
    }

    /// Adds the latest updates among the `calls` of one controller, each with the call before it.
    fn add_updates_with_reads(&mut self, calls: &[&Call]) {
        for (position, call) in calls.iter().enumerate().rev().take(MAX_STEPS_OF_RACE) {
            if !self.timeline.method(call).is_update {
                continue;
            }
            self.add_call(Essential, call);
            if let Some(previous) = calls[..position].last() {
                self.add_call(Helpful, previous);
            }
        }
    }

    /// Adds the last requests other than Gets that controllers have sent from `since` on. If any of
    /// them went to the check's `subjects`, the others are left out. Returns their receivers.
    pub(super) fn add_controller_updates(
        &mut self,
        weight: Weight,
        since: Nanos,
        subjects: &[Lane],
    ) -> Vec<Lane> {
        let mut updates = self.controller_calls(since);
        updates.retain(|call| self.timeline.method(call).is_update);

        let is_to_subject = |call: &&Call| call.to.is_some_and(|lane| subjects.contains(&lane));
        if updates.iter().any(is_to_subject) {
            updates.retain(is_to_subject);
        }
        self.add_last_requests(weight, &updates, RECENT_REQUESTS)
    }

    /// For each controller that acts in a step, adds its last update during the story, or else its
    /// last Gets.
    pub(super) fn add_last_requests_of_controllers(&mut self) {
        let timeline = self.timeline;
        let calls = self.controller_calls(self.start());
        let actors: BTreeSet<Lane> = self.steps().filter_map(|step| step.actor(timeline)).collect();

        for actor in actors {
            let own: Vec<&Call> =
                calls.iter().copied().filter(|call| call.from == Some(actor)).collect();
            match own.iter().rfind(|call| timeline.method(call).is_update) {
                Some(update) => self.add_last_update(update),
                None => self.add_last_reads(&own),
            }
        }
    }

    /// Adds a controller's last update. If the controller keeps repeating it, the first attempt and
    /// a count take its place.
    fn add_last_update(&mut self, last: &'a Call) {
        let first = self.first_of_series(last);
        if first.sent < last.sent && !self.is_shown(first) {
            self.withdraw(last);
            self.add_call_with(Essential, first, Remark::Repeats);
        } else if !self.is_shown(last) {
            self.add_call(Helpful, last);
        }
    }

    /// Adds the last two different `reads` that got a reply, or the last one if none did.
    fn add_last_reads(&mut self, reads: &[&Call]) {
        let mut answered = reads.iter().filter(|read| read.is_answered());
        let Some(last) = answered.clone().next_back().or(reads.last()) else { return };

        self.add_call(Helpful, last);
        if let Some(different) = answered.rfind(|read| !read.has_same_request(last)) {
            self.add_call(Background, different);
        }
    }
}

/// The last answered call of each method, or its last call if none was answered.
fn last_call_by_method<'c>(calls: &[&'c Call]) -> BTreeMap<MethodId, &'c Call> {
    let mut chosen_by_method = BTreeMap::new();
    for &call in calls {
        let chosen = chosen_by_method.entry(call.method).or_insert(call);
        if call.is_answered() || !chosen.is_answered() {
            *chosen = call;
        }
    }
    chosen_by_method
}
