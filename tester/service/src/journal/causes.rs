//! Finds the requests that have led to a wrong or unchanging answer, which is a [`Symptom`].
//!
//! The journal has each group's snapshots before and after every request that changed its state.
//! *Replaying* the symptom's request on both shows whether that change has affected its answer. For
//! the symptom `Get(k) → WrongGroup`:
//!
//! ```text
//! request               Get(k) before it   Get(k) after it
//! G1: Put(j, 1)         5                  5
//! G1: Freeze(shard 3)   5                  WrongGroup        selected
//! G2: Put(m, 2)         WrongGroup         WrongGroup
//! ```
//!
//! A mistake is often a call that has failed or was never made, here perhaps the Install at G2. So
//! the calls that operators have made around such a change are selected too. An *operator* is any
//! caller but a client. Calls are identified by their indexes, and are sorted by time.

use std::any::{Any, TypeId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use rsm::internal::witness::{Question, Value};

use super::Machines;
use super::call::{Call, Effect, GroupId, Seconds, abridged};

/// The most changes of one answer that are worth showing.
pub(super) const MAX_CHANGES: usize = 8;
/// The number of operators' latest changes that are shown with the calls around them.
const CHANGES_WITH_CONTEXT: usize = 3;
/// How many calls before or after another one count as its context.
const CONTEXT_CALLS: usize = 3;
/// The most injected timeouts and delayed copies that are shown from between the changes.
const MAX_DISTURBED_CALLS: usize = 8;

/// A call whose answer needs an explanation.
pub(super) struct Symptom {
    pub(super) call: usize,
    /// How many of the last changes of that answer to select.
    pub(super) max_changes: usize,
}

/// The calls to show, each with a note for every answer that it has changed.
pub(super) type Selection = BTreeMap<usize, BTreeSet<String>>;

type Period = RangeInclusive<Seconds>;

/// Selects the calls that explain these symptoms. It executes the service's code on the `machines`.
pub(super) fn find(calls: &[Call], machines: Machines, symptoms: &[Symptom]) -> Selection {
    let mut search = Search { calls, machines, selection: Selection::new() };

    let mut periods_of_change = Vec::new();
    for symptom in symptoms {
        let until_answered = 0.0..=calls[symptom.call].ended;
        periods_of_change.push(search.select_changes(symptom, until_answered));
    }
    search.select_context();

    // A client may have been sent to its group by a controller, whose answer has changed meanwhile.
    for (symptom, period) in symptoms.iter().zip(periods_of_change) {
        if let Some(period) = period
            && let Some(query) = search.routing_query_before(symptom.call)
        {
            search.select_changes(&Symptom { call: query, max_changes: MAX_CHANGES }, period);
        }
    }
    search.selection
}

/// The state of [`find`].
struct Search<'a> {
    calls: &'a [Call],
    machines: Machines,
    selection: Selection,
}

/// What a group would have answered to a replayed request, on either side of a change.
struct Answers {
    before: Value,
    after: Value,
}

impl Search<'_> {
    /// Selects the last requests of a `period` that have changed the symptom's answer in any group,
    /// and in any case the last one in the group that was asked. Returns the time that they span,
    /// or `None` if there are none.
    fn select_changes(&mut self, symptom: &Symptom, period: Period) -> Option<Period> {
        let asked = &self.calls[symptom.call];
        if !self.can_reproduce(asked) {
            return None;
        }

        // Go back in time, so that the latest changes are found first.
        let mut changes: Vec<&Call> = Vec::new();
        for (index, call) in self.calls.iter().enumerate().rev() {
            let is_needed_for_asked_group =
                call.group == asked.group && changes.iter().all(|later| later.group != asked.group);
            let is_wanted = changes.len() < symptom.max_changes || is_needed_for_asked_group;
            if !is_wanted || !period.contains(&call.time) {
                continue;
            }

            if let Some(note) = self.describe_new_answer(call, &asked.request) {
                self.selection.entry(index).or_default().insert(note);
                changes.push(call);
            }
        }

        let earliest = changes.last()?;
        let latest = changes.first()?;
        Some(earliest.time..=latest.time)
    }

    /// Says how the group of `call` answers `request` after that call; `None` if as before it.
    fn describe_new_answer(&mut self, call: &Call, request: &Question) -> Option<String> {
        let Answers { before, after } = self.replay_around(call, request)?;
        if before == after {
            return None;
        }
        let request = abridged(&request.value);
        Some(format!("G{} would now answer {request} with {}", call.group, abridged(&after)))
    }

    /// Whether the snapshots from the time of a call give the answer that its caller got. If not,
    /// that answer depends on something else, and replaying would only mislead.
    fn can_reproduce(&mut self, asked: &Call) -> bool {
        let Some(answer) = asked.answer() else { return false };
        let changes =
            self.calls.iter().filter(|call| call.group == asked.group && call.has_changed_state());
        let Some(previous) = changes.clone().rfind(|change| change.time < asked.time) else {
            return true; // the group was still in its initial state
        };

        let concurrent = changes.filter(|change| (asked.time..=asked.ended).contains(&change.time));
        [previous]
            .into_iter()
            .chain(concurrent)
            .filter_map(|change| self.replay_around(change, &asked.request))
            .any(|replayed| replayed.before == *answer || replayed.after == *answer)
    }

    /// Executes `request` on the snapshots before and after a call. `None` if the call has changed
    /// nothing, or if its group runs another service than the one that the request is for.
    fn replay_around(&mut self, call: &Call, request: &Question) -> Option<Answers> {
        let Effect::Change(snapshots) = &call.effect else { return None };
        let machine = self.machines.get_mut(&call.group)?.as_mut();

        let before = (request.ask)(machine, &snapshots.before, &request.value.bytes);
        let after = (request.ask)(machine, &snapshots.after, &request.value.bytes);
        Some(Answers { before: before?, after: after? })
    }

    /// Selects what else the operators have done around those changes that are theirs.
    fn select_context(&mut self) {
        let calls = self.calls;
        let changes: Vec<usize> = self
            .selection
            .keys()
            .copied()
            .filter(|&index| !calls[index].is_from_client())
            .collect();

        for &change in changes.iter().rev().take(CHANGES_WITH_CONTEXT) {
            self.select(neighbours_in_task(calls, change, (0..change).rev()));
            self.select(neighbours_in_task(calls, change, change + 1..calls.len()));
        }
        if let (Some(&first), Some(&last)) = (changes.first(), changes.last()) {
            self.select_calls_about_same_shard(first, last);
        }
    }

    /// Selects calls of operators that probably concern the shard of the `last_change`: those that
    /// a flaky clerk has disturbed since the `first_change`, and the next that have had an effect.
    fn select_calls_about_same_shard(&mut self, first_change: usize, last_change: usize) {
        let calls = self.calls;
        let shard = calls[last_change].first_field();
        let is_related =
            |&index: &usize| !calls[index].is_from_client() && calls[index].first_field() == shard;

        let earlier = (first_change..last_change).rev().filter(is_related);
        self.select(earlier.filter(|&index| calls[index].is_disturbed()).take(MAX_DISTURBED_CALLS));

        let later = (last_change + 1..calls.len()).filter(is_related);
        self.select(later.clone().filter(|&index| calls[index].is_disturbed()).take(CONTEXT_CALLS));
        self.select(later.filter(|&index| calls[index].has_changed_state()).take(CONTEXT_CALLS));
    }

    /// Adds calls to the selection. Those that are in it already keep their notes.
    fn select(&mut self, indexes: impl Iterator<Item = usize>) {
        for index in indexes {
            self.selection.entry(index).or_default();
        }
    }

    /// A query to another service, such as a controller, that a client has made just before a call.
    fn routing_query_before(&self, index: usize) -> Option<usize> {
        let asked = &self.calls[index];
        if !asked.is_from_client() {
            return None;
        }
        neighbours_in_task(self.calls, index, (0..index).rev()).find(|&earlier| {
            let call = &self.calls[earlier];
            let is_query = call.id.is_none();
            is_query && self.service_of(call.group) != self.service_of(asked.group)
        })
    }

    /// Identifies the service of a group by the type of its state machine.
    fn service_of(&self, group: GroupId) -> Option<TypeId> {
        let machine: &dyn Any = self.machines.get(&group)?.as_ref();
        Some(machine.type_id())
    }
}

/// The first few `candidates` that the task of the call at `index` has made.
fn neighbours_in_task(
    calls: &[Call],
    index: usize,
    candidates: impl Iterator<Item = usize>,
) -> impl Iterator<Item = usize> {
    let task = calls[index].task;
    candidates.filter(move |&other| calls[other].task == task).take(CONTEXT_CALLS)
}
